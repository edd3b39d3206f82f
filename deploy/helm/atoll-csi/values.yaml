# See docs/how-to/kubernetes.md. Install the chart once in a cluster, in a namespace of its own.

# No image is published. Build deploy/kubernetes/Containerfile, and push it to your registry.
image:
  repository: registry.example/atoll-csi
  tag: "1"
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A secret with the keys token and endpoint, and for a private authority, authority.pem.
existingSecret: atoll
kubeletDir: /var/lib/kubelet

# Each may also have default, parameters, mountOptions and reclaimPolicy.
storageClasses:
  - name: atoll
# The name of a VolumeSnapshotClass to create. It needs Kubernetes' snapshot controller.
snapshotClass: ""

controller:
  replicas: 2 # so that one is left to detach the volumes of a dead node
  nodeSelector: {}
  tolerations: []
  resources: {requests: {cpu: 50m, memory: 128Mi}}

sidecars:
  registry: registry.example/sig-storage # Kubernetes' registry, or your mirror of it
  tags: {provisioner: v5.2.0, attacher: v4.8.1, resizer: v1.13.2, snapshotter: v8.2.0}
  resources: {requests: {cpu: 10m, memory: 32Mi}}

node:
  # These two also apply to the connector.
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{operator: Exists}]
  resources: {requests: {cpu: 50m, memory: 128Mi}}

connector:
  # Mounts outlive this pod only on nodes whose kernel has NBD. If all have, use RollingUpdate.
  updateStrategy: OnDelete
  # Use ClusterFirstWithHostNet if only the cluster's DNS knows the names of Atoll's nodes.
  dnsPolicy: ""
  # Set no limits: writeback waits for this container, so it must not be throttled or killed.
  resources: {requests: {cpu: 500m, memory: 256Mi}}
