# Alerts on Syncline's metrics. `syncline help ALERT` prints the instructions to which an alert's `runbook` links.
#
#   rule_files: [syncline.rules.yml]
#   scrape_configs:
#     - job_name: syncline
#       static_configs: [{targets: ["a.example:8079", "b.example:8079"]}]     # admin_listen
#       scheme: https                                                          # with TLS
#       authorization: {credentials_file: /etc/prometheus/syncline-token}      # with tokens: the scope *:monitor
groups:
  - name: syncline
    rules:
      - alert: SynclineNodeDown
        expr: up{job="syncline"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
          description: "Check the node's last log line and exit code. Exit code 4 needs an operator's decision; a restart will not help. See `syncline help SynclineNodeDown`."
          runbook: docs/runbook.md#a-node-is-down
      - alert: SynclineNoWriter
        expr: sum by (job, database) (syncline_role{role="writer"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has no writer"
          description: "Writes fail, but reads continue. Restart the writer, or promote a reader with `syncline promote`. See `syncline help SynclineNoWriter`."
          runbook: docs/runbook.md#the-writer-is-dead
      - alert: SynclineTakesNoWrites
        expr: syncline_health{grade="read-only"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} cannot acknowledge writes"
          description: "Reads continue. Run `syncline status` on that node for the cause and the next step. See `syncline help SynclineTakesNoWrites`."
          runbook: docs/runbook.md#writes-are-refused
      - alert: SynclineNeedsDecision
        expr: syncline_state{state="restored"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is {{ $labels.state }}"
          description: "An operator must decide which data to keep. `syncline status` shows the command to run. See `syncline help SynclineNeedsDecision`."
          runbook: docs/runbook.md#a-decision-is-needed
      - alert: SynclineHistoryDisputed
        expr: syncline_history_disputed == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has conflicting histories"
          description: "`syncline status` names the other node. Choose the history to keep with `syncline resolve`. See `syncline help SynclineHistoryDisputed`."
          runbook: docs/runbook.md#histories-conflict
      - alert: SynclineDegraded
        expr: syncline_degraded == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} acknowledges writes without its followers"
          description: "New writes may exist only on the leader's disk. Start the followers. See `syncline help SynclineDegraded`."
          runbook: docs/runbook.md#a-follower-does-not-confirm
      - alert: SynclineFollowerStalled
        expr: changes(syncline_follower_confirmed_version[5m]) == 0 unless syncline_follower_lag_commits == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.follower }} is not confirming writes to {{ $labels.database }}"
          description: "Restart or remove the follower. Until then, replacing a failed leader requires --accept-loss. See `syncline help SynclineFollowerStalled`."
          runbook: docs/runbook.md#a-follower-does-not-confirm
      - alert: SynclineDigestMismatch
        expr: increase(syncline_digest_mismatch_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} differed from its source"
          description: "Find out what changed the rows. A reader repairs itself; a writer needs `syncline verify --adopt` or `--repair`. See `syncline help SynclineDigestMismatch`."
          runbook: docs/runbook.md#a-digest-mismatch
      - alert: SynclineSourceDamaged
        expr: syncline_state{state="source-damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that the rows of {{ $labels.database }} do not match the recorded digest"
          description: "Another program wrote to the database, or the storage is corrupt. Run `syncline verify` on the writer, then adopt or repair the changes. On a mirror, run `syncline status`. See `syncline help SynclineSourceDamaged`."
          runbook: docs/runbook.md#external-writes
      - alert: SynclineNotProvedEqual
        expr: |
          (time() - (syncline_verified_timestamp_seconds > 0
            or syncline_verified_timestamp_seconds + on (job, instance) group_left () process_start_time_seconds) > 3600)
          and on (job, instance, database) (syncline_role{role="reader"} == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} has not been verified for {{ $value | humanizeDuration }}"
          description: "Verification is failing, or `full_every` exceeds this alert's threshold. Check the node's status and log. See `syncline help SynclineNotProvedEqual`."
          runbook: docs/runbook.md#not-proved-equal-for-long
      - alert: SynclineReaderBehind
        expr: syncline_lag_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is up to {{ $value | humanizeDuration }} behind"
          description: "The reader may return stale data. Check the backing database and the load on the node. See `syncline help SynclineReaderBehind`."
          runbook: docs/runbook.md#a-reader-is-behind
      - alert: SynclineReaderLost
        expr: increase(syncline_readers_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.database }} no longer has the commits that a reader needs"
          description: "The reader must copy the whole database. To allow longer outages, raise log.keep_size or log.keep_for. See `syncline help SynclineReaderLost`."
          runbook: docs/runbook.md#a-reader-copies-everything
      - alert: SynclineFullCopies
        expr: increase(syncline_heal_total{rung="full"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is repeatedly copied in full"
          description: "The node logs the reason before each copy: a digest mismatch, or commits that are no longer retained. See `syncline help SynclineFullCopies`."
          runbook: docs/runbook.md#a-reader-copies-everything
      - alert: SynclineHeld
        expr: syncline_held > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} has changes held for review ({{ $value }})"
          description: "Changes were undone or could not be applied. Run `syncline held list`, then replay or discard each entry. See `syncline help SynclineHeld`."
          runbook: docs/runbook.md#something-is-held
      - alert: SynclineBackingUnreachable
        expr: syncline_backing_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the backing database of {{ $labels.database }}"
          description: "Readers may return stale data, and writes fail. Nodes recover automatically when the backing database returns. See `syncline help SynclineBackingUnreachable`."
          runbook: docs/runbook.md#the-backing-database-is-unreachable
      - alert: SynclineDiskFull
        expr: syncline_state{state="disk-full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is out of disk space"
          description: "Writes fail and readers fall behind, but reads continue. Free some space; the node recovers automatically. See `syncline help SynclineDiskFull`."
          runbook: docs/runbook.md#the-disk-is-nearly-full
      - alert: SynclineDiskNearlyFull
        expr: syncline_disk_free_bytes / syncline_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk for {{ $labels.place }} of {{ $labels.database }} on {{ $labels.instance }} is only {{ $value | humanizePercentage }} free"
          description: "Free some space, or reduce log retention (log.keep_size, log.keep_for). See `syncline help SynclineDiskNearlyFull`."
          runbook: docs/runbook.md#the-disk-is-nearly-full
      - alert: SynclineSlowSync
        expr: |
          histogram_quantile(0.99, sum by (job, instance, database, le) (
            rate(syncline_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits of {{ $labels.database }} on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Every write waits for durable storage. Check the latency of the disk or the backing database. See `syncline help SynclineSlowSync`."
          runbook: docs/runbook.md#writes-are-slow
      - alert: SynclineLongTransaction
        expr: syncline_transaction_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.kind }} transaction of {{ $labels.database }} on {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}"
          description: "The write-ahead log grows until the transaction ends. Find the client that keeps it open. See `syncline help SynclineLongTransaction`."
          runbook: docs/runbook.md#writes-are-slow
      - alert: SynclineInternalError
        expr: increase(syncline_http_refused_total{code="INTERNAL"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request to {{ $labels.instance }} failed with an internal error"
          description: "The node is still running. Please report this bug with the panic message from the node's log. See `syncline help SynclineInternalError`."
          runbook: docs/runbook.md#requests-fail
      - alert: SynclineFilesNearlyOut
        expr: process_open_fds{job="syncline"} / process_max_fds{job="syncline"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: "Raise LimitNOFILE (or ulimit -n), or find the client that keeps many connections open. See `syncline help SynclineFilesNearlyOut`."
          runbook: docs/runbook.md#requests-fail
  - name: syncline-cluster
    rules:
      - alert: SynclineClusterNoLeader
        expr: max by (job, database) (syncline_cluster_leader_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has no confirmed leader"
          description: "Writes are refused. `syncline cluster status` shows which members the database is waiting for. See `syncline help SynclineClusterNoLeader`."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterManagerAway
        expr: max by (job) (syncline_cluster_manager_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A majority of the cluster's voters is unavailable"
          description: "Current leaders keep working, but cannot be replaced or restarted. Start the voters that are down. See `syncline help SynclineClusterManagerAway`."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterVoterDown
        expr: min by (job, voter) (syncline_cluster_voter_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The voter {{ $labels.voter }} is unreachable"
          description: "Another failure may stop writes. Start the voter, or remove it if it is permanently lost. See `syncline help SynclineClusterVoterDown`."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterFlapping
        expr: max by (job, database) (changes(syncline_cluster_epoch[15m])) > 8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} keeps changing its epoch"
          description: "Nodes pause or lose contact for longer than cluster.lease. Find the cause, or raise the lease. See `syncline help SynclineClusterFlapping`."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclinePlacedUnavailable
        expr: min by (job) (syncline_placed_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Placed databases have no leader or cannot elect one ({{ $value }})"
          description: "These databases refuse requests. `syncline cluster status` lists them and the nodes they need. See `syncline help SynclinePlacedUnavailable`."
          runbook: docs/runbook.md#a-tenant-needs-attention
      - alert: SynclinePlacedLackingCopies
        expr: min by (job) (syncline_placed_lacking_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Placed databases have fewer copies than configured ({{ $value }})"
          description: "`syncline cluster status` lists the databases. If their number does not fall, add a node. See `syncline help SynclinePlacedLackingCopies`."
          runbook: docs/runbook.md#a-tenant-needs-attention
      - alert: SynclinePlacedCopiesUnwell
        expr: syncline_placed_copies_unwell > 0 or syncline_placed_held > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Copies of placed databases on {{ $labels.instance }} need attention"
          description: "Run `syncline status` on that node for the affected copies, the causes and the next steps. See `syncline help SynclinePlacedCopiesUnwell`."
          runbook: docs/runbook.md#a-tenant-needs-attention
      - alert: SynclineNodeNeedsAttention
        expr: syncline_node_findings > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The node {{ $labels.instance }} needs attention"
          description: "Run `syncline status` on that node, or `syncline cluster status` on any node, for the cause and the next step. See `syncline help SynclineNodeNeedsAttention`."
          runbook: docs/runbook.md#a-node-needs-attention
      - alert: SynclineBackupBehind
        expr: syncline_backup_age_seconds > 300 or syncline_backup_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.database }} is behind or failing"
          description: "The leader retains the missing commits, up to log.keep_size. Run `syncline status` on the leader for the cause. See `syncline help SynclineBackupBehind`."
          runbook: docs/runbook.md#the-backup-is-behind
      - alert: SynclineMirrorBehind
        expr: syncline_mirror_lag_seconds > 60 or (syncline_mirror_wal_bytes unless syncline_mirror_lag_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror of {{ $labels.database }} is behind the application's file"
          description: "The application's latest commits are not replicated or backed up. Run `syncline status` on the mirror. See `syncline help SynclineMirrorBehind`."
          runbook: docs/runbook.md#the-mirror-is-behind
      - alert: SynclineMirrorWalLarge
        expr: syncline_mirror_wal_bytes > 1073741824
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The application's WAL of {{ $labels.database }} is larger than 1 GiB"
          description: "The mirror runs no checkpoints. Check whether the application has disabled checkpoints or keeps a transaction open. See `syncline help SynclineMirrorWalLarge`."
          runbook: docs/runbook.md#the-mirror-is-behind
      - alert: SynclineApplicationDown
        expr: sum by (job, database) (syncline_application_running) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node runs the application of {{ $labels.database }}"
          description: "Its clients get no answers. Run `syncline cluster status`, or `syncline status` on a single machine. See `syncline help SynclineApplicationDown`."
          runbook: docs/runbook.md#the-application-fails
      - alert: SynclineApplicationNeedsAttention
        expr: syncline_application_findings > 0
        labels: {severity: warning}
        annotations:
          summary: "The application of {{ $labels.database }} needs attention on {{ $labels.instance }}"
          description: "Its command has failed, or a failover would change its file. Run `syncline status` on that node. See `syncline help SynclineApplicationNeedsAttention`."
          runbook: docs/runbook.md#the-application-fails
      - alert: SynclineQueueDown
        expr: syncline_queue_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} cannot use its queue"
          description: "Writes continue, but do not reach the other sites. `syncline status` shows the cause. See `syncline help SynclineQueueDown`."
          runbook: docs/runbook.md#the-queue-is-unreachable
      - alert: SynclineDestinationBehind
        expr: syncline_destination_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A destination of {{ $labels.database }} is behind"
          description: "The leader retains the missing commits, up to log.keep_size. Check the destination and its connection. See `syncline help SynclineDestinationBehind`."
          runbook: docs/runbook.md#a-datacenter-is-behind
      - alert: SynclineWritersDiffer
        expr: syncline_writers_differing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The writers of {{ $labels.database }} have different data"
          description: "Automatic repair has not removed the difference. `syncline status` shows the next step. See `syncline help SynclineWritersDiffer`."
          runbook: docs/runbook.md#writers-differ-or-have-expired
      - alert: SynclineWriterExpired
        expr: syncline_writers_expired > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A writer of {{ $labels.database }} has expired"
          description: "It may have writes that the others lack. `syncline status` names it. Reconnect it, or remove it. See `syncline help SynclineWriterExpired`."
          runbook: docs/runbook.md#writers-differ-or-have-expired
      - alert: SynclineTransactionStuck
        expr: syncline_prepared_seconds > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} is blocked by a prepared transaction"
          description: "Writes are blocked until the deciding database is available, or an operator ends the transaction. See `syncline help SynclineTransactionStuck`."
          runbook: docs/runbook.md#a-prepared-transaction-is-stuck
      - alert: SynclineSiteNeedsAttention
        expr: syncline_site_problem > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.site }} has the problem {{ $labels.problem }}"
          description: "The central database may lack rows of this site. `syncline sites` shows the reason. See `syncline help SynclineSiteNeedsAttention`."
          runbook: docs/runbook.md#a-site-needs-attention
      - alert: SynclineSitesUnknown
        expr: syncline_sites_up == 0 or (syncline_sites == 0 and max_over_time(syncline_sites[1d]) > 0)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The gateway {{ $labels.instance }} does not know the state of its sites"
          description: "The gateway cannot read its database, or the records of all sites have disappeared. See `syncline help SynclineSitesUnknown`."
          runbook: docs/runbook.md#a-site-needs-attention
      - alert: SynclineSyncStalled
        expr: increase(syncline_sync_rounds_total[5m]) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Sync {{ $labels.sync }} of {{ $labels.instance }} makes no progress"
          description: "The copy is falling behind, and the source may be retaining its log. The sync's output shows the cause. See `syncline help SynclineSyncStalled`."
          runbook: docs/runbook.md#a-sync-is-behind
      - alert: SynclineSyncBehind
        expr: syncline_sync_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Sync {{ $labels.sync }} of {{ $labels.instance }} is more than five minutes behind"
          description: "This is expected during a long first load or comparison. Otherwise, check the destination and the network. See `syncline help SynclineSyncBehind`."
          runbook: docs/runbook.md#a-sync-is-behind
      - alert: SynclineSyncRetainsLog
        expr: syncline_sync_retained_log_bytes / (syncline_sync_retained_log_limit_bytes > 0) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Sync {{ $labels.sync }} of {{ $labels.instance }} retains more than half of the log that it may"
          description: "Check the source's free disk space. At the limit, the log is given up and all rows are compared. See `syncline help SynclineSyncRetainsLog`."
          runbook: docs/runbook.md#a-sync-is-behind
      - alert: SynclineSyncIncomplete
        expr: syncline_sync_held_rows + syncline_sync_paused_tables > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Sync {{ $labels.sync }} of {{ $labels.instance }} has held rows or paused tables"
          description: "The copy lacks changes of the source. The sync's output names the rows and tables. See `syncline help SynclineSyncIncomplete`."
          runbook: docs/runbook.md#a-sync-is-behind
      - alert: SynclineSyncRepairedRows
        expr: increase(syncline_sync_repaired_rows_total[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Sync {{ $labels.sync }} of {{ $labels.instance }} has repaired rows that the log did not name"
          description: "Another program writes to the copy, or a session of the source bypasses the log. See `syncline help SynclineSyncRepairedRows`."
          runbook: docs/runbook.md#a-sync-is-behind
      - alert: SynclineCertificateExpiresSoon
        expr: syncline_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate in tls.{{ $labels.file }} of {{ $labels.instance }} expires within 14 days"
          description: "Renew the certificate. If you already have, the node's log says why the new file was rejected. See `syncline help SynclineCertificateExpiresSoon`."
          runbook: docs/runbook.md#a-certificate-expires
      - alert: SynclineCertificateExpires
        expr: syncline_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate in tls.{{ $labels.file }} of {{ $labels.instance }} expires within 2 days, or has expired"
          description: "New connections fail once the certificate has expired. Renew it; no restart is needed. See `syncline help SynclineCertificateExpires`."
          runbook: docs/runbook.md#a-certificate-expires
