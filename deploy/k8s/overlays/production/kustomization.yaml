# For real clusters: masters on nodes of their own, spread over zones, watched by Prometheus.
# Copy this folder, name your registry, your storage class and your sizes.
#
#   kubectl apply -k deploy/k8s/overlays/production
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

namespace: vivat

resources:
  - namespace.yaml
  - ../../base

components:
  - ../../components/backup
  - ../../components/monitoring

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

images:
  - name: vivat-master
    newName: registry.example.org/vivat-master
    newTag: 0.8.0
  - name: vivat-worker
    newName: registry.example.org/vivat-worker
    newTag: 0.8.0
  - name: vivat-cli
    newName: registry.example.org/vivat-cli
    newTag: 0.8.0
  # Names backups and deletes old ones.
  - name: busybox
    newTag: "1.37"

patches:
  # Two masters on one node would fail together.
  - target:
      kind: StatefulSet
      name: vivat-master
    patch: |-
      - op: replace
        path: /spec/template/spec/affinity/podAntiAffinity
        value:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: vivat
                  app.kubernetes.io/component: master
      - op: add
        path: /spec/template/spec/topologySpreadConstraints
        value:
          - maxSkew: 1
            topologyKey: topology.kubernetes.io/zone
            whenUnsatisfiable: ScheduleAnyway
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: vivat
                app.kubernetes.io/component: master
      - op: replace
        path: /spec/template/spec/containers/0/resources
        value:
          requests: {cpu: "2", memory: 2Gi}
          limits: {memory: 2Gi}
  - target:
      kind: StatefulSet
      name: vivat-worker
    patch: |-
      - op: replace
        path: /spec/replicas
        value: 5
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 500Gi
