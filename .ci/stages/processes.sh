# Stages with real processes, beside other people's clients and servers.

# kazoo with three servers whose leader is killed, and with a shared lock; a service behind HAProxy; clients that stay through an election
stage_interop() {
    need_programs
    has_python || { skip 'kazoo with three servers (needs python3 with pip and venv)'; return; }
    need_python
    step "$python" tests/system/test_kazoo.py --program target/debug/quorate
    step "$python" tests/system/test_shared_lock.py --program target/debug/quorate --with-lock target/debug/examples/with_lock
    need_debian_program haproxy haproxy
    system_tests behind_haproxy
    system_tests elections
}

# run_clients PROGRAM: runs other people's clients with the servers that this program starts.
run_clients() {
    step cargo run --manifest-path tests/interop/rust-clients/Cargo.toml --target-dir target/rust-clients --locked -- --program "$1"
    ! has_python || step env QUORATE="$PWD/$1" tests/system/kazoo_suite.sh
}

# three ZooKeeper clients in Rust, with three servers whose leader is killed; kazoo's own tests; both again with two settings reversed
stage_clients() {
    need_programs
    has_python || skip "kazoo's own tests (need python3 with pip and venv)"
    run_clients target/debug/quorate
    SETTINGS='keepClientsDuringElection=false answerBeforeLocalSync=true' run_clients tests/system/with_settings.sh
}

# the same random requests to ZooKeeper and to the program; an import of its data; a mirror of a running ensemble; its `reconfig`
stage_zookeeper() {
    need_debian_program javac default-jdk-headless
    need_debian_program /etc/zookeeper/conf zookeeper
    need_debian_program /usr/share/java/curator-recipes.jar libcurator-recipes-java
    if ! has_python || ! command -v javac >/dev/null || [ ! -e /etc/zookeeper/conf ] || [ ! -e /usr/share/java/curator-recipes.jar ]; then
        skip 'the comparison with ZooKeeper, and the move from it (need python3, Java, ZooKeeper and Curator)'
        return
    fi
    need_programs
    need_python
    step env QUORATE="$PWD/target/debug/quorate" tests/system/differential.sh
    step "$python" tests/system/test_import.py --program target/debug/quorate --nodes 20000
    step "$python" tests/system/test_mirror.py --program target/debug/quorate
    step "$python" tests/system/test_reconfig_clients.py --program target/debug/quorate
}

# changes of the members while clients write: by commands, and by edited files
stage_members() {
    command -v python3 >/dev/null || { skip 'changes of the members (need python3)'; return; }
    need_programs
    step python3 tests/system/test_members_by_commands.py --program target/debug/quorate
    step python3 tests/system/test_members_by_files.py --program target/debug/quorate
}

# log-ins of ZooKeeper's Java client, with a real KDC; stores of OpenSSL and keytool
stage_security() {
    has_python || { skip 'log-ins (need python3 with pip and venv)'; return; }
    need_programs
    need_python
    need_debian_program openssl openssl
    need_debian_program javac default-jdk-headless
    need_debian_program /usr/share/java/zookeeper.jar libzookeeper-java
    need_debian_program krb5kdc krb5-kdc
    need_debian_program kadmin.local krb5-admin-server
    may_skip 'log-ins (need Java, its ZooKeeper client and a KDC)' "$python" tests/system/test_logins.py target/debug/quorate
}

# the program beside ZooKeeper with the same settings; many forms of certificates; a reader that is cut off
stage_protections() {
    has_python || { skip 'the comparison of protections (needs python3 with pip and venv)'; return; }
    need_programs
    need_python
    need_debian_program openssl openssl
    need_debian_program javac default-jdk-headless
    need_debian_program /usr/share/java/zookeeper.jar libzookeeper-java
    need_debian_program ip iproute2
    need_debian_program krb5kdc krb5-kdc
    need_debian_program kadmin.local krb5-admin-server
    may_skip 'common installations (need Java, ZooKeeper and a KDC)' "$python" tests/system/test_installations.py target/debug/quorate
    may_skip 'the comparison with ZooKeeper (needs Java and ZooKeeper)' "$python" tests/system/test_protections.py target/debug/quorate
    may_skip 'the forms of certificates (need Java and namespaces)' "$python" tests/system/test_certificate_forms.py target/debug/quorate
    step "$python" tests/system/test_partitioned_reader.py target/debug/quorate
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
