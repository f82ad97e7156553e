# The one address for clients outside of Kubernetes. Their connections stay encrypted from end to
# end, and members check their identities.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivat-relay
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: vivat
      app.kubernetes.io/component: relay
  template:
    metadata:
      labels:
        app.kubernetes.io/name: vivat
        app.kubernetes.io/component: relay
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
      initContainers:
        # Tells a new cluster the password with which workers join. A Job could not get another
        # image in an upgrade.
        - name: party
          image: vivat-cli
          imagePullPolicy: IfNotPresent
          args: [cluster, party, set, --initial, --password-file, /party/password]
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
            - name: admin
              mountPath: /admin
              readOnly: true
            - name: party
              mountPath: /party
              readOnly: true
      containers:
        - name: relay
          image: vivat-cli
          imagePullPolicy: IfNotPresent
          args: [relay, --listen, "0.0.0.0:7090"]
          env:
            - name: VIVAT_CLUSTER
              value: vivat:7070
            - name: VIVAT_IDENTITY
              value: /admin/admin.pem
          ports:
            - name: relay
              containerPort: 7090
          readinessProbe:
            tcpSocket:
              port: relay
            periodSeconds: 2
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
            - name: admin
              mountPath: /admin
              readOnly: true
      volumes:
        - name: admin
          secret:
            secretName: vivat-admin
            defaultMode: 0440
        - name: party
          secret:
            secretName: vivat-party
            defaultMode: 0440
---
apiVersion: v1
kind: Service
metadata:
  name: vivat-relay
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: vivat
    app.kubernetes.io/component: relay
  ports:
    - name: relay
      port: 7090
      targetPort: relay
