# Stages with real processes, beside other people's clients and servers.

# kazoo with three servers whose leader is killed or partitioned; membership changes; a service behind HAProxy; clients that stay through an election
stage_interop() {
    need_programs
    system_tests kazoo
    system_tests partitioned_reader
    system_tests members_by_commands
    system_tests members_by_files
    need_debian_program haproxy haproxy
    system_tests behind_haproxy
    system_tests elections
}

# run_clients PROGRAM: runs the clients in Rust with the servers that this program starts.
run_clients() {
    step cargo run --manifest-path tests/interop/rust-clients/Cargo.toml --target-dir target/rust-clients --locked -- --program "$1"
}

# three ZooKeeper clients in Rust, with three servers whose leader is killed; kazoo's own tests; both again with two settings reversed
stage_clients() {
    need_programs
    run_clients target/debug/quorate
    SETTINGS='keepClientsDuringElection=false answerBeforeLocalSync=true' run_clients tests/system/with_settings.sh
    local kazoo_python=
    ! has_python || need_kazoo_python
    system_tests kazoo_suite --kazoo-python "$kazoo_python"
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
        system_tests $name
    done
}

# one round of real faults, with a linearizability checker; replicas whose addresses change, and a rollout; remote workers behind HAProxy
stage_processes() {
    [ "$(uname)" = Linux ] || { skip 'real processes (need Linux)'; return; }
    need_programs
    need_tool probe
    need_debian_program ip iproute2
    need_debian_program nft nftables
    with_clippy cargo test --manifest-path tests/processes/Cargo.toml --target-dir target/rust-clients --locked
    may_skip 'real faults (need namespaces, iproute2 and nftables)' \
        with_clippy scripts/processes.sh --program target/debug/quorate --seconds 1
    system_tests replicas
    need_debian_program haproxy haproxy
    system_tests remote_workers
}

# services as real processes: hosts that are busy or hang, rollouts behind a load balancer, renewals, a joint stop, a gRPC control plane, and a host's own crypto provider
stage_services() {
    need_programs
    need_tool busy_service
    system_tests busy_hosts
    need_debian_program haproxy haproxy
    need_tool steady_service
    system_tests rollout
    system_tests forwarding
    need_tool tls_service
    system_tests service_life
    need_tool guide_service
    need_debian_program ip iproute2
    system_tests guide_rollout
    system_tests guide_service
    need_tool control_plane
    system_tests control_plane
    step cargo test -p quorate --features http-no-provider,rustls/ring --locked --test provider
}
