# Stages that keep the measuring tools working.

# the benchmarks of the outer workspace compile; short runs show that benchmarks work, but their figures mean nothing
stage_benches() {
    # These drive a peer by hand. A change of the peer can break them.
    step cargo test --features http --locked --bench pause --bench scale --bench steps
    step cargo test --features http --locked --bench starts -- 200
    long_tests --bench simulation
    need_tool fleet
    step target/debug/fleet 10
    [ "$(uname)" = Linux ] || { skip 'the benchmarks with real servers (need Linux)'; return; }
    step cargo test --features http --locked --bench embedded --bench remote_clients --bench shards
    need_programs
    # hiqlite links SQLite.
    need_debian_program /usr/include/sqlite3.h libsqlite3-dev
    # One build for all, so that they share their dependencies.
    with_clippy cargo build --manifest-path outer/Cargo.toml --package '*-bench' --locked
    local built=outer/target/debug
    step $built/ensemble-bench --program target/debug/quorate --systems quorate --rounds 1 --seconds 0.2 --warm-up 0 \
        --keys 2000 --clients 3 --rate 500 --plot outer/target/smoke.svg \
        --workloads one-write,set,set-1k,get,mix,p99,slow,far,create,ycsb-a,ycsb-b,ycsb-c,restart
    step $built/ensemble-bench large --program target/debug/quorate --nodes 2000 --observers 1 --watchers 600
    step $built/features-bench --systems remote,embedded --callers 3 --rounds 1 --seconds 0.02 --nodes 100 --program target/debug/quorate
    need_debian_program pg_ctlcluster postgresql
    local systems=postgresql,quorate
    has pg_ctlcluster || { skip "the queue's comparison with PostgreSQL (needs its server)"; systems=quorate; }
    step $built/queue-bench --systems $systems --beside again=$built/queue-bench --handlers 3 --depth 100 --rounds 1
    need_debian_program nft nftables
    may_skip 'the benchmark of outages (needs namespaces and nftables)' python3 benches/outages/run.py --program target/debug/quorate \
        --systems quorate --rounds 1
}

# short runs of the tools that measure overload and backups; they show that the tools work, but their figures mean nothing
stage_load_tools() {
    need_debian_program openssl openssl
    need_programs
    deployment_tests admin_page_cost
    deployment_tests backup_cost
    deployment_tests overload
    deployment_tests expensive_requests
}
