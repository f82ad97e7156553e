# What clusters differ in. With these values the chart makes the same objects as deploy/k8s/base.

images:
  # What stands before the names of the images, such as registry.example.org/
  prefix: ""
  # Their tag. Without one it is `latest`.
  tag: ""

# Labels for the objects, such as the `release` by which kube-prometheus-stack selects them.
labels: {}

relay:
  # LoadBalancer gives clients outside of Kubernetes an address without a port-forward.
  serviceType: ClusterIP

# The storage class of all volumes. Without one it is that of the Kubernetes cluster.
storageClass: ""

masters:
  # The volume of each master.
  storage: 10Gi
  # The memory limit of each master.
  memory: 1Gi
  # Their flags --level-max and --client-priority-max.
  levelMax: null
  clientPriorityMax: null

workers:
  # vivat-worker-python also runs scripts.
  image: vivat-worker
  # An upgrade keeps the size of a set that was scaled, unless it changes this value.
  replicas: 3
  # The volume of each worker.
  storage: 50Gi
  # How many attempts run at once on each worker, and its cores.
  slots: 2
  # MiB for sort buffers, over all slots, and for each command of a job. From these and `slots`
  # follows the memory limit of the container.
  memoryMiB: 1024
  commandMemoryMiB: 512
  # With `keep`, jobs cannot use the role of a worker's pod or node for object stores.
  ownCredentials: share

# The secrets with what `vivat cluster init` made: authority.pem, admin.pem and the password with
# which workers join. With the component cert-manager, only the password is needed.
secrets:
  authority: vivat-authority
  admin: vivat-admin
  party: vivat-party
  # For the component secrets: it has a key NAME.toml for each secret that jobs may name.
  jobs: vivat-secrets

# More parts, from deploy/k8s/components: autoscaling, backup, cert-manager, ingress, monitoring,
# secrets. Import the dashboard by hand.
components: []

# For the component autoscaling: the fewest and the most workers. The volumes of the fewest must hold
# all datasets with their copies.
autoscaling:
  minReplicas: 3
  maxReplicas: 20

# For the component ingress: the name under which browsers find the page, and the cluster issuer of
# cert-manager that certifies it.
ingress:
  host: vivat.example.org
  issuer: letsencrypt
  # Without one it is the default class of the Kubernetes cluster.
  className: ""
