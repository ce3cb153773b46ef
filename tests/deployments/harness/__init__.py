"""What the system tests share. A test starts everything through the fixture `sandbox`, which cleans up after it.

    sandbox             processes, mounts and threads; waiting; skips
    ports               free ports
    namespaces          the isolation of the whole run, and a network with several hosts
    servers             servers of the binary
    membership          servers whose members change, and clients that write meanwhile

    wire                ZooKeeper's client protocol, byte by byte
    kazoo_clients       kazoo's client
    contenders          processes that share a recipe
    java                ZooKeeper's server, its Java client and Curator
    migration           a ZooKeeper with nodes and sessions of all kinds
    kerberos            a KDC
    certificates        a CA

    overload            three servers to overload
    load                clients that write as fast as they can
    expensive_requests  the requests that cost a server most
    bystanders          clients that measure how long their writes wait

    browser             Chromium
    web                 HTTP requests, steady load and HAProxy
    connection_pool     an HTTP client that never retries
    deployments         three servers with the settings of the chart or of deploy/embedded.yaml
    recording           their metrics, and the alert rules
    replica_network     the example `replicas` on hosts whose addresses change
    pods                containers without a container runtime
    kubernetes          a real control plane with a simulated kubelet
"""
