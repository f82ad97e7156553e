# Gives workers the secrets that jobs name with --secret. Each key NAME.toml of the Kubernetes secret
# vivat-secrets is one: docs/kubernetes.md has the commands.
#
# This is not in the base, because a worker with secrets does not start on a node where it cannot
# confine commands.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

patches:
  # The whole folder is mounted, because Kubernetes never updates a file of a subPath.
  - target:
      kind: StatefulSet
      name: vivat-worker
    patch: |-
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value: {name: VIVAT_WORKER_SECRETS, value: /secrets}
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value: {name: secrets, mountPath: /secrets, readOnly: true}
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: secrets
          secret: {secretName: vivat-secrets, defaultMode: 0440, optional: true}
