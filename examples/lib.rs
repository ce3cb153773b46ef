//! Examples of quorate. Run one with `cargo run --example NAME`; `examples/README.md` lists them.

/// Compiles and runs the programs in the manual.
#[cfg(all(doctest, feature = "axum", feature = "sim", feature = "smol", feature = "tempfile"))]
mod manual {
    #[doc = include_str!("../README.md")]
    struct Readme;
    #[doc = include_str!("../PACKAGE.md")]
    struct Package;
    #[doc = include_str!("../docs/start/first-service.md")]
    struct FirstService;
    #[doc = include_str!("../docs/guide/client.md")]
    struct Client;
    #[doc = include_str!("../docs/guide/configuration.md")]
    struct Configuration;
    #[doc = include_str!("../docs/guide/jobs.md")]
    struct Jobs;
    #[doc = include_str!("../docs/guide/locks.md")]
    struct Locks;
    #[doc = include_str!("../docs/guide/machines.md")]
    struct Machines;
    #[doc = include_str!("../docs/guide/queues.md")]
    struct Queues;
    #[doc = include_str!("../docs/guide/remote-workers.md")]
    struct RemoteWorkers;
    #[doc = include_str!("../docs/guide/service.md")]
    struct Service;
    #[doc = include_str!("../docs/guide/session-expiry.md")]
    struct SessionExpiry;
    #[doc = include_str!("../docs/guide/shards.md")]
    struct Shards;
    #[doc = include_str!("../docs/extend/pure-parts.md")]
    struct PureParts;
    #[doc = include_str!("../docs/extend/storage.md")]
    struct Storage;
    #[doc = include_str!("../docs/extend/transport.md")]
    struct Transport;
    #[doc = include_str!("../docs/extend/without-tokio.md")]
    struct WithoutTokio;
    #[doc = include_str!("../docs/test/pure-parts.md")]
    struct TestingPureParts;
    #[doc = include_str!("../docs/test/your-service.md")]
    struct TestingYourService;
    #[doc = include_str!("../docs/operate/backup.md")]
    struct Backup;
    #[doc = include_str!("../docs/operate/deployment.md")]
    struct Deployment;
    #[doc = include_str!("../docs/operate/monitoring.md")]
    struct Monitoring;
    #[doc = include_str!("../docs/operate/replicas.md")]
    struct Replicas;
    #[doc = include_str!("../examples/replicated_log/README.md")]
    struct ReplicatedLog;
}
