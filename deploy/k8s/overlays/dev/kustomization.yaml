# For kind, or any cluster of one node: small, and with a first job that counts words.
# docs/kubernetes.md has the commands.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

namespace: vivat

resources:
  - namespace.yaml
  - ../../base
  - word-count.yaml

# Made once, and kept out of the repository:
#   vivat cluster init --dir SECRETS --party-password SECRETS/password --life 8760h
# where SECRETS is secrets/ in this folder.
secretGenerator:
  - name: vivat-authority
    files: [secrets/authority.pem]
  - name: vivat-admin
    files: [secrets/admin.pem]
  - name: vivat-party
    files: [secrets/password]

configMapGenerator:
  - name: words
    files: [words.txt]
  - name: vivat-worker
    behavior: replace
    files: [worker.toml]

images:
  - name: vivat-master
    newTag: latest
  - name: vivat-worker
    newTag: latest
  - name: vivat-cli
    newTag: latest

patches:
  - target:
      kind: StatefulSet
    patch: |-
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 1Gi
  - target:
      kind: StatefulSet
      name: vivat-master
    patch: |-
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value:
          requests: {cpu: 50m, memory: 128Mi}
          limits: {memory: 512Mi}
  - target:
      kind: StatefulSet
      name: vivat-worker
    patch: |-
      - op: replace
        path: /spec/replicas
        value: 2
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value:
          requests: {cpu: 50m, memory: 128Mi}
          limits: {memory: 1Gi}
