# See broker/docs/kubernetes.md. Objects are named after the release.
image: corelog:0.1.6
imagePullSecrets: []
# Before it lowers this number, `helm upgrade` moves the last brokers' replicas to the others.
# 0 stops all brokers and moves nothing, so return from 0 to the earlier number.
replicas: 3
clusterDomain: cluster.local

# A Secret with the key `cluster-secret`, by which the brokers know each other. Default: the release's name.
clusterSecretName: ""

tls:
  # A Secret that enables TLS, for clients and between brokers. The certificate must name the host
  # that clients bootstrap from, and *.RELEASE-nodes.NAMESPACE.svc.cluster.local. Renewals need no restart.
  # Without `users`, clients log in by certificates: set `super.users` in `settings`.
  secretName: ""
  # The Secret's keys. With cert-manager's output format CombinedPEM: tls-combined.pem and ca.crt.
  keystore: broker.pem
  truststore: ca.pem

users:
  # A Secret that enables SASL and ACLs. Its key `users.toml` lists the users of a new cluster.
  secretName: ""

admin:
  # With `tls` or `users`, `mirror` and lowering `replicas` need a Secret whose key `client.properties` logs in
  # an administrator. Its other keys are files in /etc/corelog/admin. The truststore is that of `tls`.
  secretName: ""

# For the two Jobs of each upgrade, which must reach Kubernetes' API and the brokers' port 9190.
# By default they ask Istio and Linkerd for no sidecar.
hooks:
  podAnnotations: {}
  podLabels: {}

objectStore:
  # A Secret whose key `store.properties` has the endpoint and keys for the setting
  # `remote.log.storage.url`. Its other keys are files in /etc/corelog/store. New keys need no restart.
  secretName: ""

# Runs `corelog mirror run`, which copies another cluster into this one: see broker/docs/mirroring.md.
mirror:
  # The other cluster's bootstrap servers, in Kafka's protocol.
  source: ""
  # A Secret whose key `client.properties` logs in there. Its other keys are files in /etc/corelog/source.
  secretName: ""
  # More options, such as ["--topic=^orders"].
  args: []
  resources:
    requests: {cpu: 200m}
    limits: {memory: 256Mi}

# A Service for each pod, for clients outside Kubernetes. These log in like all other clients, so
# without `tls` or `users`, whoever reaches the Services may do everything.
external:
  # LoadBalancer or NodePort.
  type: ""
  # What each broker advertises, such as kafka-{id}.example.com. {id} stands for the broker's id.
  # With NodePort, the default is the address of the pod's node.
  host: ""
  # Defaults: {kafka: 9092, native: 9190} for LoadBalancer, and {kafka: 30092, native: 31190} for
  # NodePort, where each broker adds its id.
  ports: {}
  # These may contain {id} too.
  annotations: {}
  loadBalancerSourceRanges: []

# For the Prometheus Operator. The scrape's `job` is corelog, as alerts.yml expects.
serviceMonitor:
  enabled: false
  labels: {}
  # Scrapes sums instead of about 170 series for each shard. For brokers with many cores.
  sumShards: false

# The brokers' account, as for a cloud's workload identity. A created one is named after the release by default.
serviceAccount:
  create: false
  name: ""
  annotations: {}

# Spreads the pods over zones, and makes its zone each broker's rack. Needs Kubernetes 1.35.
racksByZone: false

# RuntimeDefault forbids io_uring, so the brokers use epoll. With seccomp.json installed on the nodes
# as /var/lib/kubelet/seccomp/corelog.json: {type: Localhost, localhostProfile: corelog.json}
# The container runtime's usual LimitMEMLOCK of 8 MiB is enough for io_uring.
seccompProfile:
  type: RuntimeDefault

# Broker settings, such as `log.retention.hours: 24`. They are visible in the pod's arguments.
# Quote a number of more than 15 digits, which Helm would round.
settings: {}
# As in a container's spec. A variable such as CORELOG_SSL_KEY_PASSWORD takes a setting from a Secret.
env: []
envFrom: []
volumes: []
volumeMounts: []

# The broker fits its shards and buffers to the limits.
resources:
  limits: {cpu: "2", memory: 2Gi}
storage:
  # Kubernetes refuses to change this in place: see "Growing a volume" in the guide.
  size: 20Gi
  className: ""
nodeSelector: {}
tolerations: []
# These three apply only to the brokers' pods.
affinity: {}
podAnnotations: {}
podLabels: {}
