# The page for people: kubectl -n vivat port-forward service/vivat-ui 8443:443, then
# https://127.0.0.1:8443. `kubectl -n vivat logs deployment/vivat-ui` has the password. For a team,
# mount a secret and set VIVAT_UI_PASSWORD_FILE and VIVAT_UI_CERTIFICATE.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivat-ui
  labels: &labels
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: ui
spec:
  replicas: 1
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vivat
        app.kubernetes.io/component: ui
        vivat-client: "true"
    spec:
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
        - name: ui
          image: vivat-cli
          imagePullPolicy: IfNotPresent
          args: [ui, --listen, "0.0.0.0:8443"]
          env:
            - name: VIVAT_CLUSTER
              value: vivat:7070
            - name: VIVAT_IDENTITY
              value: /admin/admin.pem
            # For commands that are run in this pod.
            - name: TMPDIR
              value: /work
          ports:
            - name: https
              containerPort: 8443
          readinessProbe:
            tcpSocket:
              port: https
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          resources:
            requests:
              cpu: 20m
              memory: 32Mi
            limits:
              memory: 256Mi
          volumeMounts:
            - name: admin
              mountPath: /admin
              readOnly: true
            - name: work
              mountPath: /work
      volumes:
        - name: work
          emptyDir: {}
        - name: admin
          secret:
            secretName: vivat-admin
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  name: vivat-ui
  labels:
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: ui
spec:
  selector:
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: ui
  ports:
    - name: https
      port: 443
      targetPort: https
