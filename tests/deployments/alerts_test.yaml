# For `promtool test rules`: a healthy server raises no alert, and one with every fault raises them all. These series are made up,
# to reach the edges of the thresholds. test_alerts.py tests the rules with the metrics of real servers.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1+0x3000}
      - {series: 'serving{job="quorate"}', values: 1+0x3000}
      - {series: 'synced_followers{job="quorate"}', values: 2+0x3000}
      - {series: 'quorum_size{job="quorate"}', values: 3+0x3000}
      - {series: 'other_ensemble_servers{job="quorate"}', values: 0+0x3000}
      - {series: 'problems{job="quorate"}', values: 0+0x3000}
      - {series: 'rollout_problems{job="quorate"}', values: 0+0x3000}
      - {series: 'configured_members_differ{job="quorate"}', values: 0+0x3000}
      - {series: 'looking_count{job="quorate"}', values: 1+0x3000}
      - {series: 'learner_lag{job="quorate",server="2"}', values: 20+0x3000}
      - {series: 'fsynctime_sum{job="quorate"}', values: 0+200x3000}
      - {series: 'fsynctime_count{job="quorate"}', values: 0+100x3000}
      - {series: 'free_disk_bytes{job="quorate"}', values: 5e9+0x3000}
      - {series: 'snapshot_error_count{job="quorate"}', values: 1+0x3000}
      - {series: 'connection_rejected{job="quorate"}', values: 7+0x3000}
      - {series: 'certificate_expiry{job="quorate"}', values: 0+0x3000}
      - {series: 'last_backup{job="quorate"}', values: 0+0x3000}
      - {series: 'backup_due{job="quorate"}', values: 0+0x3000}
      - {series: 'backup_failures{job="quorate"}', values: 0+0x3000}
      # ZooKeeper has some of the same metrics.
      - {series: 'up{job="zookeeper"}', values: 1+0x3000}
      - {series: 'looking_count{job="zookeeper"}', values: 0+60x3000}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 49h, exp_samples: []}
  - interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 0+0x3000}
      - {series: 'serving{job="quorate"}', values: 0+0x3000}
      - {series: 'synced_followers{job="quorate"}', values: 1+0x3000}
      - {series: 'quorum_size{job="quorate"}', values: 3+0x3000}
      - {series: 'other_ensemble_servers{job="quorate"}', values: 1+0x3000}
      - {series: 'problems{job="quorate"}', values: 2+0x3000}
      - {series: 'rollout_problems{job="quorate"}', values: 1+0x3000}
      - {series: 'configured_members_differ{job="quorate"}', values: 1+0x3000}
      - {series: 'looking_count{job="quorate"}', values: 0+60x3000}
      - {series: 'learner_lag{job="quorate",server="2"}', values: 50000+0x3000}
      - {series: 'fsynctime_sum{job="quorate"}', values: 0+50000x3000}
      - {series: 'fsynctime_count{job="quorate"}', values: 0+100x3000}
      - {series: 'free_disk_bytes{job="quorate"}', values: 1e8+0x3000}
      - {series: 'snapshot_error_count{job="quorate"}', values: 0+1x3000}
      - {series: 'connection_rejected{job="quorate"}', values: 0+1x3000}
      - {series: 'certificate_expiry{job="quorate"}', values: 500000+0x3000}
      - {series: 'last_backup{job="quorate"}', values: 1+0x3000}
      - {series: 'backup_due{job="quorate"}', values: 1+0x3000}
      - {series: 'backup_failures{job="quorate"}', values: 1+0x3000}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 49h
        exp_samples:
          - {labels: '{alertname="QuorateNoQuorum"}', value: 1}
          - {labels: '{alertname="QuorateServerDown"}', value: 1}
          - {labels: '{alertname="QuorateServerNotServing"}', value: 1}
          - {labels: '{alertname="QuorateVoterMissing"}', value: 1}
          - {labels: '{alertname="QuorateTwoEnsembles"}', value: 1}
          - {labels: '{alertname="QuorateOperatorNeeded"}', value: 1}
          - {labels: '{alertname="QuorateRolloutUnfinished"}', value: 1}
          - {labels: '{alertname="QuorateMembersDiffer"}', value: 1}
          - {labels: '{alertname="QuorateElectionsRepeat"}', value: 1}
          - {labels: '{alertname="QuorateLearnerLags"}', value: 1}
          - {labels: '{alertname="QuorateDiskSlow"}', value: 1}
          - {labels: '{alertname="QuorateDiskAlmostFull"}', value: 1}
          - {labels: '{alertname="QuorateSnapshotsFail"}', value: 1}
          - {labels: '{alertname="QuorateConnectionsRejected"}', value: 1}
          - {labels: '{alertname="QuorateCertificateExpires"}', value: 1}
          - {labels: '{alertname="QuorateBackupOld"}', value: 1}
          - {labels: '{alertname="QuorateBackupOverdue"}', value: 1}
          - {labels: '{alertname="QuorateBackupFails"}', value: 1}
  - name: ensembles in one job for all pods, of which one is healthy, one down, one without a quorum, and one gone
    interval: 1m
    input_series:
      - {series: 'up{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="healthy",pod="0"}', values: 0x30}
      - {series: 'up{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="healthy",pod="1"}', values: 1x30}
      - {series: 'serving{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="healthy",pod="1"}', values: 1x30}
      - {series: 'up{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="down"}', values: 0x30}
      - {series: 'up{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="alone"}', values: 1x30}
      - {series: 'serving{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="alone"}', values: 0x30}
      - {series: 'up{job="pods",app_kubernetes_io_name="quorate",app_kubernetes_io_instance="gone"}', values: 1x5 stale}
    promql_expr_test:
      - expr: count by (alertname, app_kubernetes_io_instance) (ALERTS{severity="critical",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateNoQuorum",app_kubernetes_io_instance="down"}', value: 1}
          - {labels: '{alertname="QuorateNoQuorum",app_kubernetes_io_instance="alone"}', value: 1}
          - {labels: '{alertname="QuorateNoServers",app_kubernetes_io_instance="gone"}', value: 1}
  - name: no target matches the rules
    interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="QuorateNoServers"}', value: 1}]
  - name: the threshold for a disk is 1 GB, unless the disk is known to have at most 2 GiB
    interval: 1m
    input_series:
      - {series: 'up{job="quorate",pod="small"}', values: 1x10}
      - {series: 'free_disk_bytes{job="quorate",pod="small"}', values: 215000000x10}
      - {series: 'total_disk_bytes{job="quorate",pod="small"}', values: 2147483648x10}
      - {series: 'up{job="quorate",pod="small and full"}', values: 1x10}
      - {series: 'free_disk_bytes{job="quorate",pod="small and full"}', values: 214000000x10}
      - {series: 'total_disk_bytes{job="quorate",pod="small and full"}', values: 2147483648x10}
      - {series: 'up{job="quorate",pod="large"}', values: 1x10}
      - {series: 'free_disk_bytes{job="quorate",pod="large"}', values: 999000000x10}
      - {series: 'total_disk_bytes{job="quorate",pod="large"}', values: 2147483649x10}
      - {series: 'up{job="quorate",pod="unknown size"}', values: 1x10}
      - {series: 'free_disk_bytes{job="quorate",pod="unknown size"}', values: 999000000x10}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="QuorateDiskAlmostFull",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{pod="small and full"}', value: 1}
          - {labels: '{pod="large"}', value: 1}
          - {labels: '{pod="unknown size"}', value: 1}
  - name: the problems of a slow rollout are a warning, but any further problem is critical
    interval: 1m
    input_series:
      - {series: 'up{job="quorate",pod="rollout"}', values: 1x30}
      - {series: 'serving{job="quorate",pod="rollout"}', values: 1x30}
      - {series: 'problems{job="quorate",pod="rollout"}', values: 2x30}
      - {series: 'rollout_problems{job="quorate",pod="rollout"}', values: 2x30}
      - {series: 'machines_waiting{job="quorate",pod="rollout"}', values: 1x30}
      - {series: 'up{job="quorate",pod="diverged"}', values: 1x30}
      - {series: 'problems{job="quorate",pod="diverged"}', values: 2x30}
      - {series: 'rollout_problems{job="quorate",pod="diverged"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, severity, pod) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateRolloutUnfinished",severity="warning",pod="rollout"}', value: 1}
          - {labels: '{alertname="QuorateRolloutUnfinished",severity="warning",pod="diverged"}', value: 1}
          - {labels: '{alertname="QuorateOperatorNeeded",severity="critical",pod="diverged"}', value: 1}
  - name: a learner that is being synchronised does not lag
    interval: 1m
    input_series:
      - {series: 'up{job="quorate"}', values: 1x30}
      - {series: 'learner_lag{job="quorate",server="2"}', values: 50000x30}
      - {series: 'pending_syncs{job="quorate"}', values: 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="QuorateLearnerLags"}', eval_time: 20m, exp_samples: []}
