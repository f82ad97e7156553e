# The volume is in the same Kubernetes cluster as the masters. Copy its files to another place, too.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-vivat-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 5Gi
---
# Holds the volume, so that it is bound at once and backups can be read with `kubectl exec`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivat-backups
spec:
  strategy:
    type: Recreate
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: vivat
      app.kubernetes.io/component: backups
  template:
    metadata:
      labels: *labels
    spec:
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: backups
          image: busybox:1.37
          imagePullPolicy: IfNotPresent
          workingDir: /backups
          command: [sleep, "2147483647"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 1m
              memory: 8Mi
            limits:
              memory: 256Mi
          volumeMounts:
            - name: backups
              mountPath: /backups
              readOnly: true
      volumes:
        - name: backups
          persistentVolumeClaim:
            claimName: data-vivat-backup
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: vivat-backup
spec:
  schedule: "17 3 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      backoffLimit: 5
      activeDeadlineSeconds: 3600
      template:
        metadata:
          labels:
            vivat-client: "true"
        spec:
          restartPolicy: Never
          # The volume can be mounted on only one node.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels:
                      app.kubernetes.io/name: vivat
                      app.kubernetes.io/component: backups
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile:
              type: RuntimeDefault
          initContainers:
            - name: save
              image: vivat-cli
              imagePullPolicy: IfNotPresent
              # The file stays. So a new, empty cluster fails here, and displaces no good backup.
              args: [cluster, snapshot, save, /backups/latest]
              env:
                - name: VIVAT_CLUSTER
                  value: vivat:7070
                - name: VIVAT_IDENTITY
                  value: /admin/admin.pem
              securityContext: &closed
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources: &small
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 256Mi
              volumeMounts:
                - name: admin
                  mountPath: /admin
                  readOnly: true
                - name: backups
                  mountPath: /backups
          containers:
            # Runs only after a backup was saved. Its log lists all backups.
            - name: keep
              image: busybox:1.37
              imagePullPolicy: IfNotPresent
              workingDir: /backups
              env:
                # How many backups are kept.
                - name: KEEP
                  value: "14"
              command: [/bin/sh, -ec]
              args:
                - |
                  cp latest new
                  sync new
                  mv new "state-$(date -u +%Y-%m-%dT%H%M%SZ).vivat"
                  ls -r | grep '^state-' | tail -n "+$((KEEP + 1))" | xargs -r rm
                  ls -l
              securityContext: *closed
              resources: *small
              volumeMounts:
                - name: backups
                  mountPath: /backups
          volumes:
            - name: admin
              secret:
                secretName: vivat-admin
                defaultMode: 0440
            - name: backups
              persistentVolumeClaim:
                claimName: data-vivat-backup
---
# Never runs by itself. It is the template of the job that restores master 0 from a backup:
#   kubectl -n vivat create job restore --from=cronjob/vivat-restore
apiVersion: batch/v1
kind: CronJob
metadata:
  name: vivat-restore
spec:
  schedule: "0 0 1 1 *"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 3600
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile:
              type: RuntimeDefault
          initContainers:
            # Waits until a backup is sent to it, because the volume of backups may be in another
            # zone. Keeps what the former master wrote, under another name.
            - name: receive
              image: busybox:1.37
              imagePullPolicy: IfNotPresent
              workingDir: /var/lib/vivat
              command: [/bin/sh, -ec]
              args:
                - |
                  until [ -s sent ]; do sleep 1; done
                  mv sent state.vivat
                  [ ! -e master ] || mv master "master-$(date -u +%Y-%m-%dT%H%M%SZ)"
              securityContext: &closed
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources: &small
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 1Gi
              volumeMounts:
                - name: data
                  mountPath: /var/lib/vivat
          containers:
            - name: restore
              image: vivat-cli
              imagePullPolicy: IfNotPresent
              args:
                - cluster
                - snapshot
                - restore
                - /var/lib/vivat/state.vivat
                - --dir=/var/lib/vivat/master
                - --id=0=vivat-master-0.vivat-masters:7071
              securityContext: *closed
              resources: *small
              volumeMounts:
                - name: data
                  mountPath: /var/lib/vivat
          volumes:
            - name: data
              persistentVolumeClaim:
                claimName: data-vivat-master-0
