image:
  # Build the image from packaging/Containerfile and push it to your registry.
  repository: ringlog
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Pod N is broker N. Decommission a broker before you remove its pod.
replicas: 3
# How many pods create the cluster. It cannot change after the installation: further pods join these.
initialVoters: 3
clusterDomain: cluster.local

# `helm upgrade` refuses to stop a second broker. To override that once, set the revision that the error names.
skipChecksAtRevision: 0

# Broker settings, such as `num.partitions: 6`. They override the chart's own.
# Quote numbers of 16 digits or more, which Helm may round.
# `${env:NAME}` reads a variable of extraEnv, POD_NAME or NODE_ID.
config: {}

interbroker:
  # A Secret whose key `secret` holds at least 16 characters. If empty, the chart generates one.
  # Set it if you apply the output of `helm template`, as Argo CD does, because each rendering generates a new secret.
  existingSecret: ""
  tls:
    # A Secret that enables mutual TLS between brokers. Its CA must sign nothing else.
    existingSecret: ""
    # A PEM file with the private key and the certificate chain.
    keystoreKey: tls-combined.pem
    caKey: ca.crt

tls:
  # A Secret with the keys `tls.crt` and `tls.key` that enables TLS for clients. They are read at startup.
  existingSecret: ""
  # Instead of those keys, one PEM file with the private key and the chain. It is reloaded when the Secret changes.
  keystoreKey: ""

sasl:
  # A Secret that enables SCRAM and ACLs. Its key `password` is the super user's password in a new cluster.
  existingSecret: ""
  superUser: admin

# If clients must authenticate, a NetworkPolicy closes the admin port, which reveals topic and group names to anyone.
networkPolicy:
  # The policy opens the client ports to everyone. Policies add up, so disable it if your own policies restrict those.
  enabled: true
  # The peers that may reach the admin port, as in a policy's `from`. If empty, these are the pods of any namespace whose
  # label app.kubernetes.io/name is prometheus or prometheus-agent.
  adminFrom: []

persistence:
  # If you raise it later, `helm upgrade` prints the commands that expand the volumes.
  size: 100Gi
  # Empty selects the default class. Use block storage, not NFS.
  storageClass: ""

# The broker derives its thread count and buffer sizes from the limits.
resources:
  limits:
    cpu: 2
    memory: 2Gi

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 100
  runAsGroup: 101
  fsGroup: 101
  fsGroupChangePolicy: OnRootMismatch
  # Most default profiles deny io_uring, and the broker then uses epoll. See docs/kubernetes.md.
  seccompProfile:
    type: RuntimeDefault

# Must cover copying the journal backlog at shutdown: up to 2 GiB, or journal.backlog_bytes if that is set.
terminationGracePeriodSeconds: 120

# Needs the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  # How Prometheus verifies the admin port if `config` sets admin.ssl.keystore.location.
  tlsConfig: {}

# An existing ServiceAccount, such as one whose IAM role grants access to the bucket of tiered storage.
serviceAccountName: ""

podAnnotations: {}
nodeSelector: {}
tolerations: []
# If empty, the pods prefer separate nodes.
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
