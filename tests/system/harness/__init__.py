"""What the tests of deployments share. A test starts everything through the fixture `sandbox`, which cleans up after it.

    sandbox          processes, ports, mounts and threads; waiting; skips
    namespaces       the isolation of the whole run, and a network with several hosts
    servers          servers of the binary
    browser          Chromium
    web              HTTP requests, steady load and HAProxy
    connection_pool  an HTTP client that never retries
    certificates     a CA
    deployments      three servers with the settings of the chart or of deploy/embedded.yaml
    recording        their metrics, and the alert rules
    replica_network  the example `replicas` on hosts whose addresses change
    pods             containers without a container runtime
    kubernetes       a real control plane with a simulated kubelet
"""
