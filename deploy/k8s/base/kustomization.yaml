# A cluster: three masters and three workers. Overlays set the namespace and add three secrets,
# which `vivat cluster init` makes: vivat-authority, vivat-admin and vivat-party.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization

resources:
  - masters.yaml
  - workers.yaml
  - network.yaml
  - relay.yaml
  - ui.yaml

# A change of these files restarts the pods that read them, one by one.
configMapGenerator:
  - name: vivat-master
    files: [master.toml]
  - name: vivat-worker
    files: [worker.toml]
