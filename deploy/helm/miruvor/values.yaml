# docs/operations/kubernetes.md explains how to install and operate the chart.

image:
  repository: "" # required: build deploy/docker/Dockerfile and push it to your registry
  tag: "" # the chart's appVersion if empty
  pullPolicy: IfNotPresent
  pullSecrets: [] # such as [{name: registry}]

# Fixed when the cluster is created.
shards: 16 # initial ones; docs/operations/stores.md shows how to split them
clusterDomain: cluster.local

# The mode of a new cluster; see docs/operations/durability.md#modes. To change that of an existing one,
# run miructl cluster durability, and then update or remove this value.
durability: "" # default if empty, or fast, disk
# The two settings that make up a mode. Set either these or durability.
raft:
  log: "" # memory if empty, or disk
wal:
  sync: "" # always if empty, or interval, never

# A new pod has a new IP address. It is not ready until DNS caches have dropped the old one.
dnsCacheSeconds: 30

# Whether two stores, or two placement drivers, must be apart: required or preferred.
antiAffinity:
  node: required
  zone: preferred

# Without existingSecret or issuerRef, the chart creates an authority and a certificate.
tls:
  existingSecret: "" # with the keys ca.crt, tls.crt and tls.key
  issuerRef: {} # of cert-manager, such as {kind: Issuer, name: miruvor}; the manual shows one whose CA lasts
  days: 730
  # Further names and addresses that clients connect to.
  dnsNames: []
  ipAddresses: []
  clientAuth: optional # require: clients also need a certificate

# Without existingSecret, the user admin gets a random password.
admin:
  existingSecret: "" # with the key password

# A job refuses an upgrade or rollback that would cause an outage. It is placed like a router.
# --no-hooks skips it once; this value is for tools without that flag.
preflight:
  enabled: true

# With a location, two pods run miructl backup follow --users, one of them as a spare. They are placed like routers.
backup:
  location: "" # s3://BUCKET/PREFIX
  existingSecret: "" # with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL or AWS_REGION; perhaps MIRUVOR_S3_ADDRESSING
  serviceAccountName: "" # an existing account that is bound to a role for the bucket, in place of the keys
  caSecret: "" # with the key ca.crt, if a private CA signs the certificate of the S3 server
  recipients: [] # public keys from miructl backup keygen; without one the files are not encrypted
  every: 10s
  keep: "" # extends the location's retention, which is 7d by default; only miructl backup retention shortens it
  flags: [] # further ones, such as --rate=50MiB
  memory: 512Mi

# With a location, a pod runs miructl standby follow. The cluster must be new, and not in the fast mode.
standby:
  location: "" # s3://BUCKET/PREFIX of the primary's continuous backup
  existingSecret: "" # as for backup
  serviceAccountName: "" # as for backup
  caSecret: "" # as for backup
  identitySecret: "" # with the secret key of an encrypted backup, under the name identity
  flags: []
  memory: 512Mi

# Routers also serve etcd's v3 API, on port 2379. That takes some of their memory for Redis commands: to keep it,
# raise router.memory by 40 %.
etcd:
  enabled: false
  namespace: etcd # for clients whose login selects none; create it with miructl namespace create NAME --etcd

service:
  type: ClusterIP
  annotations: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 7400
  runAsGroup: 7400
  fsGroup: 7400
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# In the sections below, cpu is a request. memory, in Mi or Gi, is request, limit and --memory.
# config holds further flags of the daemon, such as {log-format: json}. Each section also takes
# nodeSelector, nodeAffinity, tolerations, priorityClassName, podLabels and podAnnotations.
pd:
  replicas: 3 # 1, 3 or 5; fixed
  cpu: 100m
  memory: 512Mi
  storage: {size: 4Gi, className: ""}
  config: {}

store:
  replicas: 3
  cpu: 500m
  memory: 2Gi # includes the Raft log
  storage: {size: 20Gi, className: ""}
  stopWaitSeconds: 600 # how long a stopping pod waits for the other stores to catch up
  # If the volumes are directories of a larger disk, add "capacity: 20Gi". The chart does not pass storage.size,
  # because the volumes may have been enlarged since.
  config: {}

router:
  # replicas: 3 # if unset, helm upgrade keeps the present number, and Argo CD and helm template get 2
  cpu: 250m
  memory: 1Gi
  config: {}
