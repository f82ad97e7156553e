# Adds workers while tasks wait for slots: docs/kubernetes.md says what it needs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - autoscaler.yaml
