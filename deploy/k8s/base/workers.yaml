# The workers: each has its own disk, on which finished maps and blocks of datasets survive a
# restart.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: vivat-worker
  labels: &labels
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: worker
spec:
  replicas: 3
  serviceName: vivat-workers
  podManagementPolicy: Parallel
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # When it is asked to end, it hands over what jobs still need, because the next pod may be
      # slow to start.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *labels
      containers:
        - name: worker
          image: vivat-worker
          imagePullPolicy: IfNotPresent
          env:
            - name: VIVAT_WORKER_LEAVE_WITHIN
              value: 45s
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # After a restart, the pod's name leads to its former address for up to half a minute.
            # Masters would take its segments for lost meanwhile.
            - name: VIVAT_WORKER_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: VIVAT_CONFIG
              value: /etc/vivat/worker.toml
            # At its first start it gets an identity, which stays on its disk.
            - name: VIVAT_WORKER_JOIN
              value: vivat:7070
            - name: VIVAT_WORKER_JOIN_WITHIN
              value: 10m
            - name: VIVAT_WORKER_PARTY_PASSWORD_FILE
              value: /party/password
            - name: VIVAT_WORKER_ID
              value: $(POD_NAME)
            # All workers are ours, so URLs of jobs may lead into the cluster's network.
            - name: VIVAT_WORKER_URL_NETWORKS
              value: any
          ports:
            - name: data
              containerPort: 7080
            - name: metrics
              containerPort: 7082
          # Only a closed port restarts a worker. A restart would not mend other workers or the
          # masters, so these two probes must not run `vivat health`.
          startupProbe:
            tcpSocket: &live
              port: data
            periodSeconds: 2
            failureThreshold: 330
          livenessProbe:
            tcpSocket: *live
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A worker is ready if it is registered with a leader, and its disk works and is not full.
          readinessProbe:
            exec:
              command: [/vivat, health]
            periodSeconds: 10
            timeoutSeconds: 5
          # For the worker and for the commands that it runs: worker.toml has the sum.
          resources:
            requests:
              cpu: "2"
              memory: 3328Mi
            limits:
              cpu: "2"
              memory: 3328Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/vivat
            - name: config
              mountPath: /etc/vivat
              readOnly: true
            - name: party
              mountPath: /party
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: vivat-worker
        - name: party
          secret:
            secretName: vivat-party
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 50Gi
---
# The set needs a Service, and Prometheus finds the workers by it.
apiVersion: v1
kind: Service
metadata:
  name: vivat-workers
  labels:
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: worker
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: worker
  ports:
    - name: data
      port: 7080
      targetPort: data
    - name: metrics
      port: 7082
      targetPort: metrics
---
# Each block is on two workers, so one worker may be away at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: vivat-worker
spec:
  maxUnavailable: 1
  # A worker that is not ready runs nothing, and its blocks stay on its volume. Without this line it
  # would keep its node from being drained.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: vivat
      app.kubernetes.io/component: worker
