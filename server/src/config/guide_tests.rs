//! Every key and Java property of the administrator's guide of ZooKeeper 3.9, by what quorate does with it.

use super::java::JavaFlags;
use super::{Parsed, Properties, keys};

/// These are read.
const SUPPORTED: &str = "\
    4lw.commands.whitelist admin.commandURL admin.enableServer admin.forceHttps admin.needClientAuth admin.portUnification \
    admin.serverAddress admin.serverPort allowSaslFailedClients audit.enable authProvider.1 autopurge.purgeInterval \
    autopurge.snapRetainCount client.portUnification clientPort clientPortAddress clientPortListenBacklog commitLogCount dataDir \
    dataLogDir db.autocreate DigestAuthenticationProvider.digestAlg DigestAuthenticationProvider.superDigest electionAlg \
    enforce.auth.enabled enforce.auth.schemes enforceQuota ensembleAuthName extendedTypesEnabled group.1 initLimit jute.maxbuffer \
    kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal maxClientCnxns maxCnxns maxSessionTimeout \
    metricsProvider.className metricsProvider.exportJvmInfo metricsProvider.httpHost metricsProvider.httpPort minSessionTimeout \
    preAllocSize quorumListenOnAllIPs readonlymode.enabled reconfigEnabled secureClientPort server.1 sessionRequireClientSASLAuth \
    skipACL snapCount snapSizeLimitInKb ssl.ciphersuites ssl.clientAuth ssl.enabledProtocols ssl.keyStore.location \
    ssl.keyStore.password ssl.keyStore.passwordPath ssl.keyStore.type ssl.quorum.clientAuth ssl.quorum.keyStore.location \
    ssl.quorum.keyStore.password ssl.quorum.keyStore.passwordPath ssl.quorum.keyStore.type ssl.quorum.trustStore.location \
    ssl.quorum.trustStore.password ssl.quorum.trustStore.passwordPath ssl.quorum.trustStore.type ssl.trustStore.location \
    ssl.trustStore.password ssl.trustStore.passwordPath ssl.trustStore.type sslQuorum standaloneEnabled superUser superUser.1 \
    syncLimit tickTime weight.1 X509AuthenticationProvider.superUser znode.container.checkIntervalMs";

/// These ask for a protection that quorate does not have.
const REFUSED: &str = "\
    DigestAuthenticationProvider.enabled fips-mode ssl.authProvider ssl.clientHostnameVerification ssl.context.supplier.class ssl.crl \
    ssl.ocsp ssl.quorum.context.supplier.class ssl.quorum.crl ssl.quorum.ocsp";

/// These cause a warning with the reason.
const IGNORED: &str = "\
    admin.idleTimeout admin.rateLimiterIntervalInMS admin.restore.enabled admin.snapshot.enabled advancedFlowControlEnabled \
    audit.impl.class bitHashCacheSize client.certReload clientTcpKeepAlive cnxTimeout commitProcessor.maxCommitBatchSize \
    commitProcessor.maxReadBatchSize commitProcessor.numWorkerThreads connection_throttle_decrease_ratio \
    connection_throttle_drop_decrease connection_throttle_drop_increase connection_throttle_fill_count connection_throttle_fill_time \
    connection_throttle_freeze_time connection_throttle_global_session_weight connection_throttle_local_session_weight \
    connection_throttle_renew_session_weight connection_throttle_tokens connection_throttle_weight_enabled connectionDecreaseRatio \
    connectionDropDecrease connectionDropIncrease connectionFreezeTime connectionMaxTokens connectionTokenFillCount \
    connectionTokenFillTime connectToLearnerMasterLimit datadir.autocreate digest.enabled electionPortBindRetry emulate353TTLNodes \
    enableEagerACLCheck fastleader.maxNotificationInterval fastleader.minNotificationInterval flushDelay \
    follower.skipLearnerRequestToNextProcessor forceSync forward_learner_requests_to_commit_processor_disabled \
    fsync.warningthresholdms globalOutstandingLimit IPAuthenticationProvider.usexforwardedfor jute.maxbuffer.extrasize \
    kerberos.canonicalizeHostNames largeRequestMaxBytes largeRequestThreshold leader.closeSocketAsync leader.maxConcurrentDiffSyncs \
    leader.maxConcurrentSnapSyncs leader.maxTimeToWaitForEpoch leaderServes learner.asyncSending learner.closeSocketAsync \
    localSessionsEnabled localSessionsUpgradingEnabled maxBatchSize maxConcurrentDiffSyncs maxConcurrentSnapSyncs \
    maxGetChildrenResponseCacheSize maxInProcessingDeadWatchers maxResponseCacheSize maxTimeToWaitForEpoch maxWriteQueuePollTime \
    messageTracker.BufferSize messageTracker.Enabled metricsProvider.maxQueueSize metricsProvider.numWorkerThreads \
    metricsProvider.workerShutdownTimeoutMs multiAddress.enabled multiAddress.reachabilityCheckEnabled \
    multiAddress.reachabilityCheckTimeoutMs netty.advancedFlowControl.enabled netty.server.earlyDropSecureConnectionHandshakes \
    netty.server.outstandingHandshake.limit nio.numSelectorThreads nio.numWorkerThreads observer.election.DelayMs \
    observer.reconnectDelayMs observer.syncEnabled observerMasterPort outstandingHandshake.limit portUnification quorumCnxnTimeoutMs \
    request_stale_connection_check request_stale_latency_check request_throttle_drop_stale request_throttle_max_requests \
    request_throttle_stall_time request_throttler.shutdownTimeout requestStaleConnectionCheck requestStaleLatencyCheck \
    requestThrottleDropStale requestThrottleLimit requestThrottleStallTime serializeLastProcessedZxid.enabled serverCnxnFactory \
    snapshot.compression.method snapshot.trust.empty ssl.allowReverseDnsLookup ssl.handshakeDetectionTimeoutMillis \
    ssl.hostnameVerification ssl.protocol ssl.quorum.allowReverseDnsLookup ssl.quorum.ciphersuites \
    ssl.quorum.clientHostnameVerification ssl.quorum.enabledProtocols ssl.quorum.handshakeDetectionTimeoutMillis \
    ssl.quorum.hostnameVerification ssl.quorum.protocol ssl.sslProvider sslQuorumReloadCertFiles syncEnabled tcpKeepAlive \
    throttled_op_wait_time throttledOpWaitTime txnLogSizeLimitInKb watcherCleanIntervalInSeconds watcherCleanThreadsNum \
    watcherCleanThreshold watchManagerName znode.container.maxNeverUsedIntervalMs znode.container.maxPerMinute";

/// Returns the problems and the warnings that name `key`.
fn messages(key: &str, value: &str) -> (Vec<String>, Vec<String>) {
    let text = format!("dataDir=/data\nclientPort=2181\n{key}={value}\n");
    let parsed = Parsed::new("zoo.cfg", &Properties::parse("zoo.cfg", &text), None, &JavaFlags::default());
    let is_about_key = |text: &String| text.contains(key);
    let problems = parsed.problems.iter().map(ToString::to_string).filter(is_about_key).collect();
    (problems, parsed.warnings.iter().map(ToString::to_string).filter(is_about_key).collect())
}

#[test]
fn no_key_of_the_guide_is_unknown() {
    for key in SUPPORTED.split(' ') {
        let (_, warnings) = messages(key, keys::example(key.trim_end_matches('1')).unwrap());
        assert!(!warnings.iter().any(|text| text.contains("unknown")), "{warnings:?}");
    }
    for key in REFUSED.split(' ') {
        assert_eq!(messages(key, "mine").0.len(), 1, "{key}");
    }
    for key in IGNORED.split(' ') {
        let (problems, warnings) = messages(key, "1");
        let has_reason = warnings.iter().any(|text| text.contains("has no effect: "));
        assert!(problems.is_empty() && has_reason, "{key}: {problems:?} {warnings:?}");
    }
}
