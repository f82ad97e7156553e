# Saves the masters' state every night: docs/kubernetes.md says how to restore it.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - backups.yaml
