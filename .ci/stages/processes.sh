# Stages with real processes, beside other people's clients and servers.

# kazoo with three servers whose leader is killed or partitioned; membership changes; a service behind HAProxy; clients that stay through an election
stage_interop() {
    need_programs
    deployment_tests kazoo
    deployment_tests partitioned_reader
    deployment_tests members_by_commands
    deployment_tests members_by_files
    need_debian_program haproxy haproxy
    deployment_tests behind_haproxy
    deployment_tests elections
}

# run_clients PROGRAM: runs the clients in Rust with the servers that this program starts.
run_clients() {
    step cargo run --manifest-path tests/consistency/Cargo.toml --bin clients --locked -- --program "$1"
}

# three ZooKeeper clients in Rust, with three servers whose leader is killed; kazoo's own tests; both again with two settings reversed
stage_clients() {
    need_programs
    run_clients target/debug/quorate
    SETTINGS='keepClientsDuringElection=false answerBeforeLocalSync=true' run_clients tests/deployments/with_settings.sh
    local kazoo_python=
    ! has_python || need_kazoo_python
    deployment_tests kazoo_suite --kazoo-python "$kazoo_python"
}

# beside ZooKeeper, its Java client and Curator: random requests, import, mirror, `reconfig`, a lock, log-ins with a real KDC, and certificates
stage_zookeeper() {
    need_programs
    need_java
    need_debian_program openssl openssl
    need_debian_program ip iproute2
    need_debian_program krb5kdc krb5-kdc
    need_debian_program kadmin.local krb5-admin-server
    local name
    for name in differential import mirror reconfig_clients shared_lock logins key_stores installations protections certificate_forms; do
        deployment_tests $name
    done
}

# one round of real faults, with a linearizability checker; replicas whose addresses change, and a rollout; remote workers behind HAProxy
stage_processes() {
    [ "$(uname)" = Linux ] || { skip 'real processes (need Linux)'; return; }
    need_programs
    need_tool probe
    need_debian_program ip iproute2
    need_debian_program nft nftables
    with_clippy cargo test --manifest-path tests/consistency/Cargo.toml --locked
    may_skip 'real faults (need namespaces, iproute2 and nftables)' \
        with_clippy scripts/processes.sh --program target/debug/quorate --seconds 1
    deployment_tests replicas
    need_debian_program haproxy haproxy
    deployment_tests remote_workers
}

# services as real processes: hosts that are busy or hang, rollouts behind a load balancer, renewals, a joint stop, a gRPC control plane, and a host's own crypto provider
stage_services() {
    need_programs
    need_tool busy_service
    deployment_tests busy_hosts
    need_debian_program haproxy haproxy
    need_tool steady_service
    deployment_tests rollout
    deployment_tests forwarding
    need_tool tls_service
    deployment_tests service_life
    need_tool guide_service
    need_debian_program ip iproute2
    deployment_tests guide_rollout
    deployment_tests guide_service
    need_tool control_plane
    deployment_tests control_plane
    step cargo test -p quorate --features http-no-provider,rustls/ring --locked --test provider
}
