# Alerts on Syncline's metrics. What to do is in docs/, at the anchor that each one names.
#
#   rule_files: [syncline.rules.yml]
#   scrape_configs:
#     - job_name: syncline
#       static_configs: [{targets: ["a.example:8079", "b.example:8079"]}]     # admin_listen
#       scheme: https                                                          # with TLS
#       authorization: {credentials_file: /etc/prometheus/syncline-token}      # with tokens: the scope *:read
groups:
  - name: syncline
    rules:
      - alert: SynclineNodeDown
        expr: up{job="syncline"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "See why it ended: its last line and its exit code say so. 4 waits for a decision, and a restart changes nothing."
          runbook: docs/runbook.md#a-node-is-down
      - alert: SynclineNoWriter
        expr: sum by (job, database) (syncline_role{role="writer"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has no writer"
          description: "Writes fail, reads go on. Start the writer again, or make a reader the writer with `syncline promote`."
          runbook: docs/runbook.md#the-writer-is-dead
      - alert: SynclineTakesNoWrites
        expr: syncline_health{grade="read-only"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} cannot acknowledge writes"
          description: "Reads go on. `syncline status` there names the cause and the next step."
          runbook: docs/operating.md#health
      - alert: SynclineNeedsDecision
        expr: syncline_state{state="restored"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is {{ $labels.state }}"
          description: "It waits for a person. `syncline status` says what for, and which command decides it."
          runbook: docs/runbook.md#a-decision-is-needed
      - alert: SynclineHistoryDisputed
        expr: syncline_history_disputed == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has conflicting histories"
          description: "`syncline status` names the other node. Choose a side with `syncline resolve`."
          runbook: docs/leader.md#conflicting-histories
      - alert: SynclineDegraded
        expr: syncline_degraded == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} acknowledges writes without its followers"
          description: "New writes may be on the leader's disk alone. Start the followers."
          runbook: docs/runbook.md#a-follower-does-not-confirm
      - alert: SynclineFollowerStalled
        expr: changes(syncline_follower_confirmed_version[5m]) == 0 unless syncline_follower_lag_commits == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.follower }} does not confirm writes to {{ $labels.database }}"
          description: "While it is down, replacing a dead leader needs --accept-loss. Restart or remove it."
          runbook: docs/runbook.md#a-follower-does-not-confirm
      - alert: SynclineDigestMismatch
        expr: increase(syncline_digest_mismatch_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} differed from its source"
          description: "A reader heals by itself, a writer waits for `syncline verify --adopt` or `--repair`. Find out what changed the rows."
          runbook: docs/runbook.md#a-digest-mismatch
      - alert: SynclineSourceDamaged
        expr: syncline_state{state="source-damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The rows of {{ $labels.database }} are not those of its digest, says {{ $labels.instance }}"
          description: "Another program wrote to the database, or the storage is corrupt. `syncline verify` at the writer says which rows; adopt or repair them. At a mirror, `syncline status` says what is wrong with the application's file."
          runbook: docs/runbook.md#external-writes
      - alert: SynclineNotProvedEqual
        expr: |
          (time() - (syncline_verified_timestamp_seconds > 0
            or syncline_verified_timestamp_seconds + on (job, instance) group_left () process_start_time_seconds) > 3600)
          and on (job, instance, database) (syncline_role{role="reader"} == 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} was not proved equal for {{ $value | humanizeDuration }}"
          description: "Its recounts do not succeed, or `full_every` is longer than this alert allows. Look at its state and its log."
          runbook: docs/runbook.md#not-proved-equal-for-long
      - alert: SynclineReaderBehind
        expr: syncline_lag_seconds > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} may be {{ $value | humanizeDuration }} old"
          description: "Readers serve what they have. See whether the backing database answers and whether the node keeps up."
          runbook: docs/runbook.md#a-reader-is-behind
      - alert: SynclineReaderLost
        expr: increase(syncline_readers_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The log of {{ $labels.database }} no longer reaches back to a reader"
          description: "The reader copies everything. Raise log.keep_size or log.keep_for if readers may stay away so long."
          runbook: docs/runbook.md#a-reader-copies-everything
      - alert: SynclineFullCopies
        expr: increase(syncline_heal_total{rung="full"}[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} is copied again and again"
          description: "Its log line before each copy says why: a mismatch, or a log that does not reach back far enough."
          runbook: docs/runbook.md#a-reader-copies-everything
      - alert: SynclineHeld
        expr: syncline_held > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} things of {{ $labels.database }} are held on {{ $labels.instance }}"
          description: "Something was undone and kept. `syncline held list` shows it; replay or discard each of them."
          runbook: docs/runbook.md#something-is-held
      - alert: SynclineBackingUnreachable
        expr: syncline_backing_reachable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the backing database of {{ $labels.database }}"
          description: "A reader serves what it has, a writer refuses writes; both go on by themselves. See why it is away."
          runbook: docs/runbook.md#the-backing-database-is-unreachable
      - alert: SynclineDiskFull
        expr: syncline_state{state="disk-full"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} on {{ $labels.instance }} has no space left"
          description: "A writer refuses writes, a reader gets staler; reads go on. Make space: both go on by themselves."
          runbook: docs/runbook.md#the-disk-is-nearly-full
      - alert: SynclineDiskNearlyFull
        expr: syncline_disk_free_bytes / syncline_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.place }} of {{ $labels.database }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          description: "Make space, or let the log keep less (log.keep_size, log.keep_for)."
          runbook: docs/runbook.md#the-disk-is-nearly-full
      - alert: SynclineSlowSync
        expr: |
          histogram_quantile(0.99, sum by (job, instance, database, le) (
            rate(syncline_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Commits of {{ $labels.database }} on {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "The disk, or the backing database, is slow to make writes durable. Each write waits for that."
          runbook: docs/runbook.md#writes-are-slow
      - alert: SynclineLongTransaction
        expr: syncline_transaction_oldest_seconds > 300
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.kind }} transaction of {{ $labels.database }} on {{ $labels.instance }} is open for {{ $value | humanizeDuration }}"
          description: "While it reads, the write-ahead log cannot be begun anew and grows. Find the client that keeps it."
          runbook: docs/runbook.md#writes-are-slow
      - alert: SynclineInternalError
        expr: increase(syncline_http_refused_total{code="INTERNAL"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request to {{ $labels.instance }} met a bug"
          description: "The node goes on. The log has the panic; please report it."
          runbook: docs/runbook.md#requests-fail
      - alert: SynclineFilesNearlyOut
        expr: process_open_fds{job="syncline"} / process_max_fds{job="syncline"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly no file descriptors left"
          description: "Raise LimitNOFILE (or ulimit -n), or find out who holds so many connections."
          runbook: docs/runbook.md#requests-fail
  - name: syncline-cluster
    rules:
      - alert: SynclineClusterNoLeader
        expr: max by (job, database) (syncline_cluster_leader_up) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} has no confirmed leader"
          description: "Writes are refused. `syncline cluster status` says which members it waits for."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterManagerAway
        expr: max by (job) (syncline_cluster_manager_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster's manager has no majority"
          description: "Leaders go on, but none can be replaced or restarted. Start the voters that are down."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterVoterDown
        expr: min by (job, voter) (syncline_cluster_voter_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The voter {{ $labels.voter }} does not answer"
          description: "The next failure may stop writes. Start it, or remove it if it is gone for good."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclineClusterFlapping
        expr: max by (job, database) (changes(syncline_cluster_epoch[15m])) > 8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} keeps changing its epoch"
          description: "Nodes stall or lose each other for longer than cluster.lease. Find the cause, or raise the lease."
          runbook: docs/runbook.md#a-cluster-needs-attention
      - alert: SynclinePlacedUnavailable
        expr: min by (job) (syncline_placed_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} placed databases have no leader, or could get none"
          description: "They refuse requests. `syncline cluster status` names them, and the nodes that they wait for."
          runbook: docs/databases.md#watching-thousands
      - alert: SynclinePlacedLackingCopies
        expr: min by (job) (syncline_placed_lacking_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} placed databases have fewer copies than promised"
          description: "`syncline cluster status` names them. If the number does not fall, add a node."
          runbook: docs/databases.md#placement
      - alert: SynclinePlacedCopiesUnwell
        expr: syncline_placed_copies_unwell > 0 or syncline_placed_held > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Copies of placed databases on {{ $labels.instance }} need attention"
          description: "`syncline status` there names them, with each cause and the next step."
          runbook: docs/databases.md#watching-thousands
      - alert: SynclineBackupBehind
        expr: syncline_backup_age_seconds > 300 or syncline_backup_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.database }} is behind, or fails"
          description: "The leader keeps its log for it, up to log.keep_size. `syncline status` there has the cause."
          runbook: docs/backups.md#watch-it
      - alert: SynclineMirrorBehind
        expr: syncline_mirror_lag_seconds > 60 or (syncline_mirror_wal_bytes unless syncline_mirror_lag_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The mirror of {{ $labels.database }} is behind the application's file"
          description: "The application goes on, but its commits reach no copy and no backup. `syncline status` there has the cause."
          runbook: docs/mirror.md#when-the-mirror-stops
      - alert: SynclineMirrorWalLarge
        expr: syncline_mirror_wal_bytes > 1073741824
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The application's WAL of {{ $labels.database }} is larger than 1 GiB"
          description: "The mirror runs no checkpoints. See whether the application has turned its own off, or keeps a transaction open."
          runbook: docs/mirror.md#beside-the-application
      - alert: SynclineQueueDown
        expr: syncline_queue_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.database }} cannot use its queue"
          description: "Writes go on, but do not reach the other sites. `syncline status` has the cause."
          runbook: docs/relay.md#when-the-queue-fails
      - alert: SynclineDestinationBehind
        expr: syncline_destination_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A destination of {{ $labels.database }} is behind"
          description: "The leader keeps its log for it, up to log.keep_size. Check the destination and its link."
          runbook: docs/relay.md#watching-and-sizing
      - alert: SynclineWritersDiffer
        expr: syncline_writers_differing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The writers of {{ $labels.database }} differ"
          description: "They have not repaired it by themselves. `syncline status` has the next step."
          runbook: docs/writers.md#coming-and-going
      - alert: SynclineTransactionStuck
        expr: syncline_prepared_seconds > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.database }} waits for a spanning transaction"
          description: "It takes no writes until the deciding database is back, or an operator ends the transaction."
          runbook: docs/locks.md#ending-one-by-hand
      - alert: SynclineCertificateExpiresSoon
        expr: syncline_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate in tls.{{ $labels.file }} of {{ $labels.instance }} expires within 14 days"
          description: "Renew it. If the file is new already, the node's log says why it cannot be used."
          runbook: docs/security.md#renewing-secrets
      - alert: SynclineCertificateExpires
        expr: syncline_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A certificate in tls.{{ $labels.file }} of {{ $labels.instance }} expires within 2 days, or has expired"
          description: "Clients and other nodes refuse new connections once it has. Renew it; no restart is needed."
          runbook: docs/security.md#renewing-secrets
