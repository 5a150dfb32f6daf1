# Prometheus rules for what a person must see to. What each metric means is in its help text at /metrics.
# `runbook` is the alert's entry in the manual, relative to the repository or to /usr/share/doc/corelog.
groups:
  - name: corelog
    rules:
      # Brokers, copiers and the console export their findings by kind, so a new kind needs no rule.
      - alert: CorelogFinding
        # The kinds that are left out have rules of their own below.
        expr: >-
          corelog_findings{impact!="notice",
          kind!~"starting|shard_silent|log_write_failed|partitions_unusable|corrupt_batches|quarantine|disk_full|object_store",
          kind!~"no_controller|offline|under_min_isr|under_replicated|clock|voter_away|cannot_lead"}
        for: 5m
        annotations:
          summary: >-
            {{ $labels.instance }} has found a problem of the kind {{ $labels.kind }}.
            `corelog cluster describe`, `corelog mirror status` or the console names its cause.
          runbook: '{{ $labels.runbook }}'
      - alert: CorelogClusterFinding
        # The other nodes report these too.
        expr: max by (job, kind, runbook) (corelog_findings{kind=~"voter_away|cannot_lead"})
        for: 5m
        annotations:
          summary: The cluster has a problem of the kind {{ $labels.kind }}. `corelog cluster describe` names the node.
          runbook: '{{ $labels.runbook }}'
      - alert: CorelogDown
        # `job` is what the scrape is called in prometheus.yml.
        expr: up{job="corelog"} == 0 or absent(up{job="corelog"})
        for: 2m
        annotations:
          summary: Nobody responds at /metrics. The broker's log says why it ended or does not start.
          runbook: broker/docs/faults.md#a-broker-is-down
      - alert: CorelogCopierDown
        expr: up{job="corelog-mirror"} == 0
        for: 2m
        annotations:
          summary: A copier does not respond at /metrics. Unless it runs, its mirrors get no records.
          runbook: broker/docs/faults.md#a-mirror-does-not-advance
      - alert: CorelogConsoleDown
        expr: up{job="corelog-console"} == 0
        for: 5m
        annotations:
          summary: The console does not run, cannot reach the cluster or lacks a right, so lagging groups and stalled mirrors raise no alert.
          runbook: broker/docs/monitoring.md#alerts
      - alert: CorelogDoesNotWrite
        expr: max by (instance) (corelog_log_directory_failed) > 0
        annotations:
          summary: A write or a sync failed. Nothing is written until the disk is mended and the broker restarted.
          runbook: broker/docs/faults.md#a-broker-has-failed
      - alert: CorelogShardSilent
        expr: min by (instance) (corelog_shard_up) == 0
        for: 5m
        annotations:
          summary: A shard does not respond, or the start takes long; /health says which.
          runbook: broker/docs/faults.md#a-broker-has-failed
      - alert: CorelogPartitionNotServed
        expr: sum by (instance) (corelog_partitions_unusable) > 0
        for: 5m
        annotations:
          summary: The files of a partition cannot be trusted or opened. The broker's log names the command that helps.
          runbook: broker/docs/faults.md#a-partition-is-not-served
      - alert: CorelogNoController
        expr: sum by (job) (corelog_controller_active) == 0
        for: 1m
        annotations:
          summary: Most voters do not run or do not reach each other, so the cluster cannot change. /health names them.
          runbook: broker/docs/lost_quorum.md#no-quorum
      - alert: CorelogPartitionsOffline
        expr: max by (job) (corelog_offline_partitions) > 0
        for: 1m
        annotations:
          summary: Partitions have no leader. `corelog cluster describe` names the brokers that hold them.
          runbook: broker/docs/faults.md#an-offline-partition
      - alert: CorelogPartitionsBelowMinimum
        expr: max by (job) (corelog_cluster_partitions{state="under_min_isr"}) > 0
        for: 1m
        annotations:
          summary: Too few replicas are in sync, so produces at acks=all are refused. `corelog cluster describe` names the brokers.
          runbook: broker/docs/faults.md#replicas-are-out-of-sync
      - alert: CorelogPartitionsUnderReplicated
        expr: max by (job) (corelog_cluster_partitions{state="under_replicated"}) > 0
        for: 15m
        annotations:
          summary: Replicas are away or behind, so one more failure may stop produces. `corelog cluster describe` names the brokers.
          runbook: broker/docs/faults.md#replicas-are-out-of-sync
      - alert: CorelogUncleanElection
        expr: sum by (job) (increase(corelog_elections_total{kind="unclean"}[1h])) > 0
        annotations:
          summary: A replica leads that may lack acknowledged records. Tell the owners of the topic.
          runbook: broker/docs/faults.md#records-were-lost
      - alert: CorelogRecordsInQuarantine
        expr: max by (instance) (corelog_quarantined_folders) > 0
        annotations:
          summary: A broker keeps what may be the last copy of acknowledged records. `corelog cluster describe` says what to do.
          runbook: broker/docs/corruption.md#quarantine
      - alert: CorelogCorruptionNotRepaired
        expr: sum by (instance) (corelog_corrupt_replicas) > 0
        for: 15m
        annotations:
          summary: A replica has corrupt batches that no other has replaced. The broker's log names the offsets and the remedy.
          runbook: broker/docs/corruption.md#corrupt-batches
      - alert: CorelogDiskCorruptsData
        expr: sum by (instance) (increase(corelog_segments_repaired_total[1d])) > 0
        annotations:
          summary: Corrupt batches were repaired from other replicas. Check this broker's disk.
          runbook: broker/docs/corruption.md#corrupt-batches
      - alert: CorelogScrubFallsBehind
        expr: max by (instance) (corelog_scrub_lag_seconds) > 86400
        annotations:
          summary: The disk has too little time to spare for the scrub, so corruption may stay unseen for longer.
          runbook: broker/docs/corruption.md#the-scrub
      - alert: CorelogUploadsFallBehind
        expr: max by (instance) (corelog_remote_lag_seconds) > 900
        annotations:
          summary: Records of tiered topics are not uploaded, so they stay on the disks. /health has the store's error.
          runbook: broker/docs/faults.md#the-object-store-fails
      - alert: CorelogObjectStoreFails
        expr: corelog_remote_failing_seconds > 900
        annotations:
          summary: This node's work in the object store keeps failing. /health has the store's error.
          runbook: broker/docs/faults.md#the-object-store-fails
      - alert: CorelogRemoteReadsFail
        expr: sum by (instance) (increase(corelog_remote_fetch_errors_total[5m])) > 0
        for: 10m
        annotations:
          summary: Consumers cannot read from the object store. The broker's log names the cause.
          runbook: broker/docs/faults.md#the-object-store-fails
      - alert: CorelogRemoteDeletionsFail
        expr: sum by (instance) (increase(corelog_remote_delete_errors_total[15m])) > 0
        for: 1h
        annotations:
          summary: Expired objects stay in the store. /health has the store's error.
          runbook: broker/docs/faults.md#the-object-store-fails
      - alert: CorelogWrongClock
        expr: abs(corelog_clock_offset_seconds) > 60
        for: 1m
        annotations:
          summary: This node's clock differs from the others. Check its time synchronization.
          runbook: broker/docs/faults.md#a-wrong-clock
      - alert: CorelogDiskFull
        expr: max by (instance) (corelog_disk_full) > 0
        annotations:
          summary: Produces are refused. Deleting topics or records makes room at once.
          runbook: broker/docs/full_disk.md#the-disk-is-full
      - alert: CorelogDiskFillsUp
        # New topics grow until their retention, and the line through six hours still falls long after that.
        expr: >-
          predict_linear(corelog_disk_free_bytes[6h], 24 * 3600) < 0
          and corelog_disk_free_bytes < corelog_disk_total_bytes / 2
        for: 1h
        annotations:
          summary: At this rate the disk is full within a day. Add room, or shorten the retention of the largest topics.
          runbook: broker/docs/full_disk.md#the-disk-is-filling-up
      - alert: CorelogTopicsOutgrowDisk
        expr: corelog_disk_full_in_seconds < 24 * 3600
        for: 15m
        annotations:
          summary: The disk of broker {{ $labels.broker }} is full in {{ $value | humanizeDuration }}, before retention ends the growth. Add room, or shorten the topics' retention.
          runbook: broker/docs/full_disk.md#the-disk-is-filling-up
          description: >-
            The topics that fill it:
            {{ range printf "sort_desc(corelog_disk_growth_bytes_per_second{instance='%s',broker='%s'})" $labels.instance $labels.broker | query }}
            {{ .Labels.topic }} ({{ .Value | humanize1024 }}B/s)
            {{ end }}
      - alert: CorelogTransactionCannotEnd
        expr: max by (instance) (corelog_transaction_ending_max_seconds) > 60
        annotations:
          summary: A partition does not take the marker of a transaction, whose producer waits. The broker's log names both.
          runbook: broker/docs/faults.md#open-transactions
      - alert: CorelogHangingTransactionAborted
        expr: sum by (instance) (increase(corelog_transactions_hanging_aborted_total[1h])) > 0
        annotations:
          summary: A transaction that no coordinator knew was aborted. Its records in other partitions may be committed.
          runbook: broker/docs/faults.md#open-transactions
      - alert: CorelogDeadLettersDropped
        expr: sum by (instance) (increase(corelog_share_dead_letters_dropped_total[1h])) > 0
        annotations:
          summary: A share group's topic for dead letters is missing or refuses them. The broker's log names the group and the offsets.
          runbook: broker/docs/faults.md#dead-letters-are-dropped
