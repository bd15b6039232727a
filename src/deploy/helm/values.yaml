# Number of members, 1 to 15. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

# imageRegistry, imagePullSecrets, storageClass and defaultStorageClass. Other entries are left to other charts.
global: {}

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {}

image:
  # The release notes name the published image. The default is an image that you have loaded into the cluster.
  repository: keelson
  # Default: the chart's appVersion.
  tag: ""
  # Takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

tls:
  enabled: true
  # Require client certificates for gRPC. The console and REST then move to service.httpPort, and use passwords.
  clientCertAuth: false
  # Additional names for the server certificate that the chart or cert-manager issues.
  extraDnsNames: []
  extraIpAddresses: []
  # Existing Secrets with tls.crt, tls.key and ca.crt, used instead of issuing a certificate.
  existingSecret: ""
  peerExistingSecret: ""
  certManager:
    enabled: false
    # Issuer of the server certificate, e.g. {kind: ClusterIssuer, name: internal}. Default: a CA for this release.
    issuerRef: {}
    duration: 2160h

auth:
  # Changing this to false later does not disable authentication in the cluster, but deletes the users that were listed here.
  enabled: true
  # Default: a random password.
  rootPassword: ""
  # A Secret with the root password, under the key existingSecretKey.
  existingSecret: ""
  existingSecretKey: root-password
  # - name: web
  #   permissions: [{prefix: web/, access: readwrite}]
  roles: []
  # Each user gets a random password, unless password, existingSecret or noPassword is set. Removing a user deletes it.
  # - name: web
  #   roles: [web]
  users: []
  # Identity providers, as in the file for `keelson apply`. existingSecret names a Secret with the key client-secret.
  # - name: corp
  #   url: https://login.example.com
  #   audience: keelson
  #   clientId: keelson
  #   existingSecret: keelson-corp
  #   rules: [{group: web-team, user: web}]
  issuers: []

# Prefixes in which a range delete requires confirmation.
protectedPrefixes: []

# - prefix: web/
#   bytes: 500MB
# - user: web
#   requestsPerSecond: 200
quotas: []

# Set this to false for Argo CD and `helm template`. The chart then uses the Secrets that you have created from it in advance.
createSecrets: true

clusterSecret:
  # A Secret with the keys cluster-secret and admin-token, each of at least 32 characters. Default: generated.
  existingSecret: ""

# Encryption at rest. Set either existingSecret or kmsEndpoint.
encryption:
  # A Secret with the key master-key, from `keelson keygen`. The chart never generates one: you must keep a copy.
  existingSecret: ""
  # The socket of a Kubernetes KMS v2 plugin in extraContainers, e.g. unix:///run/kms/kms.sock.
  kmsEndpoint: ""
  # The previous key during a key rotation. If no new key is set, encryption is disabled.
  oldExistingSecret: ""
  oldKmsEndpoint: ""

backup:
  # Backup destinations: s3://bucket/prefix, or a directory under /backups. An empty list configures no backups.
  to: []
  schedule: 1h
  keep: last=3,hourly=24,daily=7,weekly=4
  # How often the log is archived, or off.
  logInterval: 1m
  maxAge: auto
  # age public keys for backup encryption, required with encryption at rest. [none] disables encryption; an empty list keeps the current setting.
  recipients: []
  # A ReadWriteMany claim, mounted at /backups.
  existingClaim: ""
  # If all volumes are empty and a destination contains a backup, wait for restoreFrom instead of starting empty.
  preventEmptyStart: true

# The backup destination to restore from if all volumes are empty. It has no effect on a cluster with data.
restoreFrom: ""
# Only needed if the destination has unrelated series, or to restore an earlier point.
restorePoint:
  series: ""
  toRevision: ""
  backup: ""
# A Secret with the key identity, for restoring encrypted backups. Set the name in advance; the Secret must exist only during a restore.
restoreIdentitySecret: ""

# Makes a new cluster a read-only copy of another. The three Secrets may be the same one. Pods also start without them.
standby:
  # Client URLs of the source, e.g. [https://etcd-1:2379, https://etcd-2:2379]. Removing them does not promote the standby.
  endpoints: []
  # A Secret with the source's CA under the key ca.crt. Default: the system's CAs.
  caSecret: ""
  # A Secret with a client certificate for the source, under the keys tls.crt and tls.key.
  certSecret: ""
  # A user with the root role on the source. Not needed if the certificate names one.
  user: ""
  # A Secret with that user's password under the key password.
  passwordSecret: ""

s3:
  endpoint: ""
  region: ""
  addressingStyle: auto
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# Leader priority of each pod by ordinal, e.g. [10, 10, 0]. The highest is preferred as leader. Default: 0.
leaderPriority: []

# Keeps the feature level from rising above this, so that an upgrade can be rolled back. 0 disables the hold.
holdFeatureLevel: 0

autoCompaction:
  mode: periodic
  # History to keep: a duration, or a number of revisions. "0" keeps everything.
  retention: "0"
# Database size limit, such as 8GB or a number of bytes. 0 means 2 GiB.
quotaBackendBytes: 0
logLevel: info

extraArgs: []
# An ETCD_ variable is an error if the chart sets the corresponding flag.
extraEnv: []
extraEnvFrom: []
extraContainers: []
extraInitContainers: []
extraVolumes: []
extraVolumeMounts: []

# Kubernetes does not allow changing these after installation.
persistence:
  # If disabled, the data is lost when a majority of the pods is replaced at the same time.
  enabled: true
  # Default: the default StorageClass. "-" selects volumes without a class.
  storageClass: ""
  size: 8Gi
  annotations: {}

# An init container that runs as root and gives the volumes to the member's user. For hostPath and NFS, which ignore fsGroup.
volumePermissions:
  enabled: false

resources:
  requests:
    cpu: 100m
    memory: 256Mi

service:
  type: ClusterIP
  port: 2379
  # Used only with tls.clientCertAuth.
  httpPort: 2382
  # Of the client port. Default: tls, or tcp without TLS.
  appProtocol: ""
  annotations: {}

serviceAccount:
  create: true
  name: ""
  # Use annotations to assign a cloud identity instead of S3 keys.
  annotations: {}

# Keeps members on different nodes: soft, hard or none. Ignored if affinity has podAntiAffinity.
podAntiAffinity: soft
affinity: {}
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
terminationGracePeriodSeconds: 30

# "enabled: false" removes a security context. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 2379
  runAsGroup: 2379
  fsGroup: 2379
  # "Always" would make the data directory accessible to the group at each start.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# Replaying the log or restoring a backup can take a long time, so the startup probe allows 24 hours.
startupProbe:
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 43200
livenessProbe:
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 12
readinessProbe:
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 3

# With fewer than three members, an eviction interrupts service.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may connect. An empty list allows all. Only members can reach the peer port.
  clientsFrom: []
  metricsFrom: []

# The Job that runs `keelson scale` before an upgrade or a rollback.
scaleHook:
  enabled: true
  podLabels: {}
  podAnnotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 64Mi

metrics:
  # serviceMonitor and prometheusRule require the Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
    # The alerts link to the manual in the console. The default works with `kubectl port-forward`.
    consoleUrl: https://127.0.0.1:2379
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"
