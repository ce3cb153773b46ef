# The number of servers. Change it with `helm upgrade`, not with `kubectl scale`: the servers' list must change with it.
replicas: 3

# Allows a shrink to half of the servers or fewer. The ensemble survives that only because a hook removes the others first.
allowLargeShrink: false

# How long that hook may take. It receives all data. Give `helm upgrade` a longer --timeout than this.
shrinkSeconds: 240

# Pods that start while this is set run no server. Use them to restore a backup, or to take over ZooKeeper's data.
paused: false

# Set this once the ensemble has run. Then the servers wait for a restore if all volumes are lost, and do not start empty.
founded: false

# `docker build .` builds the image. Push it to a registry of yours.
image: quorate:latest
imagePullPolicy: ""
imagePullSecrets: []

# A secret with tls.crt, tls.key and ca.crt, for TLS between the servers. The certificate must be for
# *.RELEASE-peers.NAMESPACE.svc.CLUSTER_DOMAIN. Without it, only a NetworkPolicy keeps others from the port between the servers.
peerTlsSecret: ""

# A secret whose files appear in /secrets, for settings such as java.security.auth.login.config.
filesSecret: ""

# Closes the port 2181. Clients then use settings.secureClientPort.
tlsOnly: false

# Further keys of zoo.cfg. A value cannot have spaces.
settings:
  tickTime: 500
  initLimit: 40
  syncLimit: 5
  maxSessionTimeout: 40000

storage:
  size: 10Gi
  className: ""

clusterDomain: cluster.local
resources: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}

# By default, the pods are spread over the zones as far as that is possible.
topologySpreadConstraints: []

# Items of `env`, `volumes` and `volumeMounts` in a pod.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
