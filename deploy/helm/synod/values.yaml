# docs/kubernetes.md explains these values.

# Number of brokers. Decommission brokers before you lower it.
replicas: 3

# Number of brokers that form the cluster, 1 or 3; all others join them. 0: keep the number of the
# installed release; in a new one, 3 if there are that many replicas.
initialBrokers: 0

image:
  repository: synod
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Broker settings, such as `num_partitions: 6` or `topic_defaults: {retention.ms: 86400000}`.
config: {}

# Each broker's volume claim. Kubernetes does not let an upgrade change these.
storage:
  size: 20Gi
  # Empty: the default storage class.
  className: ""

# A broker derives its own limits and its number of shards from the container's limits.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

rack:
  # Where a broker finds its rack:
  #   pod   in the label that Kubernetes 1.35 and later copies from the node to the pod
  #   node  in the node's label, which an init container reads; creates a ClusterRole
  #   auto  pod if that works for this Kubernetes version and label, otherwise node
  #   none  brokers have no rack
  source: auto
  label: topology.kubernetes.io/zone

# TLS for clients. In the names of the secret's keys, {id} stands for the broker id.
tls:
  secretName: ""
  certificate: tls.crt
  key: tls.key
  # Empty if the secret has no CA certificate.
  ca: ca.crt

# SASL on all listeners, and ACLs. The secret's key "password" has that of the super user "admin".
admin:
  secretName: ""

# The HTTP port inherits `tls`, unless config.open_ports names it. true: it has TLS even then.
http:
  tls: false

# The KV store on port 2379 of both Services.
kv:
  enabled: false

# mTLS between brokers. The certificate of broker N needs the DNS name node-N.synod.internal.
peerTls:
  secretName: ""
  certificate: tls.crt
  key: tls.key
  ca: ca.crt

# The store for backups and tiered topics; see docs/object-store.md.
objectStore:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://ACCOUNT/CONTAINER/PREFIX
  url: ""
  endpointUrl: ""
  region: ""
  # A secret whose key "credentials" has the credentials file. It may change while brokers run.
  secretName: ""
  # Instead of a secret: environment or instance, for a workload identity.
  credentialsSource: ""

backup:
  # Time between scheduled backups, such as 1h.
  interval: ""
  retention: ""
  # The backup from which a new installation is restored.
  restore: ""

# For example, the cloud role of a workload identity.
serviceAccountAnnotations: {}

# A second listener, named EXTERNAL, for clients outside Kubernetes. It needs authentication.
external:
  # HOST:PORT of broker 0, 1, 2 and so on. Each address gets a Service with that port.
  addresses: []
  # LoadBalancer, NodePort, or ClusterIP behind a proxy of your own.
  type: LoadBalancer
  # Annotations of each Service. {id} and {host} stand for the broker's id and host.
  annotations: {}

clusterDomain: cluster.local
# "[::]" for pods with IPv6 addresses.
listenHost: 0.0.0.0

# Added to the broker's container and pod, for example for files with secrets.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

podAnnotations: {}
podLabels: {}
# The defaults satisfy the "restricted" Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise every pod start makes all data files accessible to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Pods are spread over racks and nodes. With DoNotSchedule, a pod waits if that is impossible.
whenUnsatisfiable: ScheduleAnyway
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
