# Lets cert-manager make the authority and the administrator's identity of a new cluster. Leave the
# generators of these two secrets out of your overlay: docs/kubernetes.md tells more.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - certificates.yaml
