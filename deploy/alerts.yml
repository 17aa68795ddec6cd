groups:
  - name: synod
    rules:
      - alert: SynodDown
        expr: up{job="synod"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not respond"
      - alert: SynodMajorityLost
        expr: synod_majority_lost == 1
        for: 15s
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of the brokers: nothing can be written"
      - alert: SynodRestarting
        expr: changes(process_start_time_seconds{job="synod"}[15m]) > 2
        annotations:
          summary: "{{ $labels.instance }} has started more than twice in 15 minutes"
      - alert: SynodSlowDisk
        expr: >
          histogram_quantile(0.99, sum by (instance, le)
          (rate(synod_sync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        annotations:
          summary: "1 % of syncs on {{ $labels.instance }} take more than 100 ms"
      - alert: SynodDiskFull
        expr: synod_impaired_replicas{cause="shortage"} > 0
        for: 1m
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are out of disk space or file descriptors"
      - alert: SynodDamaged
        expr: synod_impaired_replicas{cause="damaged"} > 0
        for: 15m
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are corrupt and not repaired"
      - alert: SynodClientsHeldBack
        expr: synod_request_memory_used_bytes / synod_request_memory_limit_bytes > 0.9
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has no memory left for requests and reads slowly"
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
          summary: "Readers of committed records of {{ $labels.topic }}-{{ $labels.partition }} wait for a transaction that does not end"
      - alert: SynodDescriptorsRunningOut
        expr: process_open_fds{job="synod"} / process_max_fds{job="synod"} > 0.4
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its files open; from 50 % on it refuses connections"
      - alert: SynodDiskFillingUp
        expr: synod_disk_free_bytes / synod_disk_size_bytes < 0.1
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
      - alert: SynodAppendsRefused
        expr: sum by (instance, topic) (rate(synod_topic_refused_appends_total[5m])) > 0
        annotations:
          summary: "{{ $labels.instance }} is out of space for records of {{ $labels.topic }}"
      - alert: SynodMemoryLimitReached
        expr: increase(synod_memory_rejections_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} rejects new state at its limit memory.{{ $labels.budget }}"
      - alert: SynodMetricsOmitted
        expr: synod_metrics_omitted > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} leaves {{ $value }} {{ $labels.kind }} out of its metrics; raise memory.metrics"
      - alert: SynodClockOff
        expr: abs(synod_time_seconds - timestamp(synod_time_seconds)) > 2
        for: 5m
        annotations:
          summary: "The clock of {{ $labels.instance }} and that of Prometheus differ by {{ $value }} s"
      - alert: SynodSecurityFileRefused
        expr: synod_security_files_refused > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot use a new certificate, key or token, and keeps the old one; see its log"
      - alert: SynodCertificateExpires
        expr: (synod_certificate_expiry_timestamp_seconds > 0) - time() < 7 * 86400
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within a week"
