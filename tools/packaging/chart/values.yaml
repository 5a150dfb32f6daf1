# See broker/docs/containers.md. Objects are named after the release.
image: corelog:0.1.0
imagePullSecrets: []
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

# Spreads the pods over zones, and makes its zone each broker's rack. Needs Kubernetes 1.35.
racksByZone: false

# RuntimeDefault forbids io_uring, so the brokers use epoll. With seccomp.json installed on the nodes
# as /var/lib/kubelet/seccomp/corelog.json: {type: Localhost, localhostProfile: corelog.json}
seccompProfile:
  type: RuntimeDefault

# Broker settings, such as `log.retention.hours: 24`. They are visible in the pod's arguments.
settings: {}

# The broker fits its shards and buffers to the limits.
resources:
  limits: {cpu: "2", memory: 2Gi}
storage:
  size: 20Gi
  className: ""
nodeSelector: {}
tolerations: []
podAnnotations: {}
