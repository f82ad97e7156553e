# Adds and removes workers as jobs want slots: docs/kubernetes.md says what it needs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component

resources:
  - autoscaler.yaml

patches:
  # A pod that is scaled away does not come back, so it gets more time to finish and hand over.
  - patch: |-
      apiVersion: apps/v1
      kind: StatefulSet
      metadata:
        name: vivat-worker
      spec:
        template:
          spec:
            terminationGracePeriodSeconds: 615
            containers:
              - name: worker
                env:
                  - {name: VIVAT_WORKER_LEAVE_WITHIN, value: 600s}
