# See docs/how-to/helm.md.

# No image is published. Build one with `make image`, and push it to your registry.
image:
  repository: localhost/atoll
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The number of nodes: 1, or at least 3.
replicas: 1
# To lower `replicas`, first remove the nodes from the cluster, and then repeat the number here.
confirmScaleDownTo: 0
# Whether upgrades and evictions wait until the cluster has all its nodes and copies.
waitForCopies: true

# These cannot be changed after the installation.
fullnameOverride: ""
clusterDomain: cluster.local
persistence:
  disks: 1  # volumes per node
  size: 20Gi
  storageClass: ""  # empty for the default class

auth:
  accessKey: admin
  secretKey: ""  # generated if empty
  # A Secret to use instead, with the keys accessKey, secretKey and clusterSecret.
  existingSecret: ""

# Created or updated by each installation and upgrade, and never deleted.
buckets: []
#  - name: photos
#    versioning: true
#    objectLock: false
#    anonymous: download  # or none, upload, public
policies: {}
#  read-photos:
#    Version: "2012-10-17"
#    Statement: [{Effect: Allow, Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/*"}]
users: []
#  - name: gallery  # also the access key
#    policies: [read-photos]
#    existingSecret: gallery  # with the key secretKey; without it, a secret key is generated

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns on HTTPS.
  existingSecret: ""
  # Whether the setup job and Prometheus verify the certificate, with ca.crt, for NAME.NAMESPACE.svc.
  verify: true

service:
  type: ClusterIP
  annotations: {}

ingress:
  enabled: false
  className: ""
  annotations: {}
  host: ""  # for S3 and Swift
  consoleHost: ""  # empty to keep the console private
  tlsSecret: ""

metrics:
  # Whether /-/metrics accepts a token from other pods.
  enabled: false
  existingSecret: ""  # with the key metricsToken; without it, a token is generated
  # These two need the Prometheus Operator, which selects them by the labels.
  serviceMonitor: false
  rules: false
  labels: {}

# Any of docs/reference/config.md, by section: {s3: {region: eu-west-1}}
settings: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# `required` gives each pod its own topology domain. With `preferred`, several may fail together.
antiAffinity: required
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
podDisruptionBudget: true

# The number of workers follows the limits.
resources:
  requests: {cpu: 250m, memory: 512Mi}
  limits: {memory: 2Gi}
jobResources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 256Mi}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch  # otherwise each start would visit every file
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
