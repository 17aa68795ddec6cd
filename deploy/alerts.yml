groups:
  - name: synod
    rules:
      - alert: SynodDown
        expr: up{job="synod"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is down or cannot be scraped"
      - alert: SynodMajorityLost
        expr: synod_majority_lost == 1
        for: 15s
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of the brokers: it is cut off, or they are down and writes are unavailable"
      - alert: SynodRestarting
        expr: changes(process_start_time_seconds{job="synod"}[15m]) > 2
        annotations:
          summary: "{{ $labels.instance }} has restarted more than twice in 15 minutes"
      - alert: SynodSlowDisk
        expr: >
          histogram_quantile(0.99, sum by (instance, le)
          (rate(synod_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        annotations:
          summary: "1 % of syncs on {{ $labels.instance }} take more than 100 ms"
      - alert: SynodDiskStalled
        expr: synod_disk_stalled == 1
        for: 15s
        annotations:
          summary: "The disk of {{ $labels.instance }} does not respond"
      - alert: SynodDiskFull
        expr: synod_disk_full == 1 or on (instance) synod_impaired_replicas{cause="shortage"} > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is out of disk space or file descriptors"
      - alert: SynodDamaged
        expr: synod_impaired_replicas{cause="damaged"} > 0
        for: 15m
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are corrupt and have not been repaired"
      - alert: SynodDiverged
        expr: synod_impaired_replicas{cause="diverged"} > 0
        annotations:
          summary: "{{ $labels.instance }} has acknowledged records that other brokers have lost"
      - alert: SynodClientsHeldBack
        expr: synod_request_memory_used_bytes / synod_request_memory_limit_bytes > 0.9
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is near its request memory limit (limits.in_flight_size) and is slowing clients down"
      - alert: SynodPartitionWithoutLeader
        expr: max by (topic, partition) (kafka_topic_partition_leader) == -1
        for: 1m
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} has no leader"
      - alert: SynodUnderReplicated
        expr: max by (topic, partition) (kafka_topic_partition_under_replicated_partition) == 1
        for: 10m
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} is under-replicated"
      - alert: SynodTransactionHangs
        expr: >
          synod_partition_last_stable_offset < synod_partition_high_watermark
          and changes(synod_partition_last_stable_offset[5m]) == 0
        for: 20m
        annotations:
          summary: "A hanging transaction blocks read_committed consumers of {{ $labels.topic }}-{{ $labels.partition }}"
      - alert: SynodScheduleLate
        expr: synod_schedule_lateness_seconds > 60
        annotations:
          summary: "Due records of {{ $labels.topic }}-{{ $labels.partition }} have not been delivered for {{ $value | humanizeDuration }}"
      - alert: SynodMirrorLagging
        expr: max by (mirror) (synod_mirror_lag_seconds) > 60
        for: 5m
        annotations:
          summary: "The mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"
      - alert: SynodMirrorStopped
        expr: sum by (mirror) (synod_mirror_stopped_partitions + synod_mirror_problems) > 0
        for: 2m
        annotations:
          summary: "The mirror {{ $labels.mirror }} does not copy everything; run synod mirror status"
      - alert: SynodMirrorSourceWritten
        expr: max by (mirror) (synod_mirror_source_written_topics) > 0
        annotations:
          summary: "The source of {{ $labels.mirror }} has records that {{ $value }} promoted topics lack"
      - alert: SynodObjectStoreMissing
        expr: synod_object_store_missing == 1
        annotations:
          summary: "{{ $labels.instance }} cannot read or upload tiered records; set object_store.url"
      - alert: SynodUploadLagging
        expr: synod_tiered_upload_lag_seconds > 1800
        annotations:
          summary: "{{ $labels.instance }} has tiered records that have awaited their upload for {{ $value | humanizeDuration }}"
      - alert: SynodObjectStoreFailing
        expr: rate(synod_object_store_errors_total[2m]) > 0.1
        for: 10m
        annotations:
          summary: "Requests of {{ $labels.instance }} to the object store fail; see its log"
      - alert: SynodBackupOld
        expr: min by (job) (time() - synod_backup_last_timestamp_seconds > 2 * (synod_backup_interval_seconds > 0))
        for: 15m
        annotations:
          summary: "The last backup is older than two intervals; run synod backup status"
      - alert: SynodBackupFailed
        expr: max by (job) (synod_backup_failed) > 0
        annotations:
          summary: "The last backup or restore has failed; run synod backup status"
      - alert: SynodBackupStuck
        expr: max by (job) (synod_backup_retrying) > 0
        for: 2m
        annotations:
          summary: "The running backup or restore makes no progress; run synod backup status"
      - alert: SynodObjectStoreCorrupt
        expr: max by (job) (synod_object_store_problems) > 0
        annotations:
          summary: "A backup or a tiered topic is corrupt, the cleanup is blocked, or a copy of the cluster uses the store; run synod backup status"
      - alert: SynodRetentionPaused
        expr: max by (job) (synod_retention_paused) > 0
        for: 1h
        annotations:
          summary: "Retention is paused by a restore or repair, so the disks fill up; run synod backup resume-retention"
      - alert: SynodDescriptorsRunningOut
        expr: process_open_fds{job="synod"} / process_max_fds{job="synod"} > 0.4
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors; at 50 % it refuses new connections"
      - alert: SynodDiskFillingUp
        expr: synod_disk_free_bytes / synod_disk_size_bytes < 0.1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk space free"
      - alert: SynodAppendsRefused
        expr: sum by (instance, topic) (rate(synod_topic_refused_appends_total[5m])) > 0
        annotations:
          summary: "{{ $labels.instance }} is out of disk space, memory or file descriptors and rejects writes to {{ $labels.topic }}"
      - alert: SynodMemoryLimitReached
        expr: increase(synod_memory_rejections_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} has reached the limit memory.{{ $labels.budget }} and rejects new state"
      - alert: SynodMetricsOmitted
        expr: synod_metrics_omitted > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} omits {{ $value }} {{ $labels.kind }} from its metrics; raise memory.metrics"
      - alert: SynodClockOff
        expr: abs(synod_time_seconds - timestamp(synod_time_seconds)) > 2
        for: 5m
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the clock of Prometheus by {{ $value }} s"
      - alert: SynodClockDistrusted
        expr: abs(synod_clock_offset_seconds) > 2
        for: 1m
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped, or differs from the other brokers' clocks, by {{ $value }} s"
      - alert: SynodSecurityFileRefused
        expr: synod_security_files_refused > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot load a new certificate, key or token and keeps using the old one; see its log"
      - alert: SynodCertificateExpires
        expr: (synod_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within a week"
      - alert: SynodQueueStalled
        expr: synod_queue_oldest_seconds > 3600
        for: 5m
        annotations:
          summary: "The oldest unfinished record of queue {{ $labels.consumergroup }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
      - alert: SynodQueueDeadLetters
        expr: sum by (consumergroup, topic) (increase(synod_queue_dead_total[15m])) > 0
        annotations:
          summary: "Queue {{ $labels.consumergroup }} has given up on records of {{ $labels.topic }}"
      - alert: SynodQueueJobsExpired
        expr: sum by (consumergroup, topic) (increase(synod_queue_expired_total[15m])) > 0
        annotations:
          summary: "Records of {{ $labels.topic }} were deleted before queue {{ $labels.consumergroup }} finished them"
      - alert: SynodQueueDeadLettersBlocked
        expr: synod_queue_blocked_partitions > 0
        for: 1m
        annotations:
          summary: "Queue {{ $labels.consumergroup }} cannot write to its dead-letter topic; run synod queue describe"
