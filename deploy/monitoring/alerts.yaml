# Alert rules for Prometheus. They expect `quorate` in the name of the job.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoQuorum
        expr: max by (namespace, job) (serving{job=~".*quorate.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No server of the ensemble serves clients."}
      - alert: QuorateServerDown
        expr: up{job=~".*quorate.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The server does not answer."}
      - alert: QuorateServerNotServing
        expr: serving{job=~".*quorate.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The server serves no clients. /health/ready says why."}
      - alert: QuorateVoterMissing
        expr: synced_followers{job=~".*quorate.*"} + 1 < quorum_size{job=~".*quorate.*"}
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "A voter is missing, so the ensemble tolerates fewer failures."}
      - alert: QuorateTwoEnsembles
        expr: other_ensemble_servers{job=~".*quorate.*"} > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A listed server has the data of another ensemble."}
      - alert: QuorateOperatorNeeded
        expr: problems{job=~".*quorate.*"} > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "The log of the server says what to do."}
      - alert: QuorateMembersDiffer
        expr: configured_members_differ{job=~".*quorate.*"} == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "The list of servers in the configuration differs from the members."}
      - alert: QuorateElectionsRepeat
        expr: increase(looking_count{job=~".*quorate.*"}[15m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Elections repeat."}
      - alert: QuorateLearnerLags
        expr: learner_lag{job=~".*quorate.*"} > 10000
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A server is far behind the leader."}
      - alert: QuorateDiskSlow
        expr: rate(fsynctime_sum{job=~".*quorate.*"}[5m]) / rate(fsynctime_count{job=~".*quorate.*"}[5m]) > 100
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The disk is slow, and so are writes."}
      - alert: QuorateDiskAlmostFull
        expr: free_disk_bytes{job=~".*quorate.*"} < 1e9
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Less than 1 GB is free on the disk."}
      - alert: QuorateSnapshotsFail
        expr: increase(snapshot_error_count{job=~".*quorate.*"}[30m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Snapshots cannot be saved, so the log is not purged."}
      - alert: QuorateConnectionsRejected
        expr: increase(connection_rejected{job=~".*quorate.*"}[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Clients reach a limit of connections."}
      - alert: QuorateCertificateExpires
        expr: (certificate_expiry{job=~".*quorate.*"} > 0) - time() < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within 14 days."}
      - alert: QuorateBackupOld
        expr: time() - (last_backup{job=~".*quorate.*"} > 0) > 2 * 86400
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The last scheduled backup is older than two days."}
