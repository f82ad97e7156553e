# The template of a first job, whose log is the result. It never runs by itself:
#   kubectl -n vivat create job word-count --from=cronjob/word-count
# It borrows the admin's identity. Give real jobs their own, as the CronJob of docs/delta.md has.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: word-count
spec:
  schedule: "0 0 1 1 *"
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            vivat-client: "true"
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
          containers:
            - name: vivat
              image: vivat-cli
              imagePullPolicy: IfNotPresent
              args: [run, word-count, /data/words.txt]
              env:
                - name: VIVAT_CLUSTER
                  value: vivat:7070
                - name: VIVAT_IDENTITY
                  value: /admin/admin.pem
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 256Mi
              volumeMounts:
                - name: words
                  mountPath: /data
                  readOnly: true
                - name: admin
                  mountPath: /admin
                  readOnly: true
                - name: work
                  mountPath: /work
          volumes:
            - name: words
              configMap:
                name: words
            - name: admin
              secret:
                secretName: vivat-admin
                defaultMode: 0440
            - name: work
              emptyDir: {}
