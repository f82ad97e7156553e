# Only members see metrics: docs/kubernetes.md makes the secret with an identity for Prometheus.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: vivat-master
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vivat
      app.kubernetes.io/component: master
  endpoints:
    - port: http
      path: /metrics
      interval: 15s
      scheme: https
      tlsConfig:
        # The name that all masters have.
        serverName: vivat
        ca:
          secret: {name: vivat-prometheus, key: ca.crt}
        cert:
          secret: {name: vivat-prometheus, key: tls.crt}
        keySecret: {name: vivat-prometheus, key: tls.key}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: vivat-worker
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: vivat
      app.kubernetes.io/component: worker
  endpoints:
    - port: metrics
      path: /metrics
      interval: 15s
      scheme: https
      tlsConfig:
        serverName: vivat
        ca:
          secret: {name: vivat-prometheus, key: ca.crt}
        cert:
          secret: {name: vivat-prometheus, key: tls.crt}
        keySecret: {name: vivat-prometheus, key: tls.key}
