# The number of servers. Change it with `helm upgrade`, not with `kubectl scale`: the servers' list must change with it.
replicas: 3

# Set this once the ensemble has run. Then servers that have lost their volumes can never found a new ensemble.
founded: false

# `deploy/build.sh` builds the image. Push it to a registry of yours.
image: quorate:latest
imagePullSecrets: []

# A secret with tls.crt, tls.key and ca.crt, for TLS between the servers. The certificate must be for
# *.RELEASE-peers.NAMESPACE.svc.CLUSTER_DOMAIN. Without it, only a NetworkPolicy keeps others from the port between the servers.
peerTlsSecret: ""

# A secret whose files appear in /secrets, for settings such as java.security.auth.login.config.
filesSecret: ""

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
