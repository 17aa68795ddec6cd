# A test for promtool: of two queues, mirrors or brokers, only `failing` raises alerts.
rule_files: [../../../deploy/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'synod_queue_oldest_seconds{consumergroup="failing"}', values: 3000+60x20}
      - {series: 'synod_queue_oldest_seconds{consumergroup="healthy"}', values: 5x20}
      - {series: 'synod_queue_dead_total{consumergroup="failing"}', values: 0+1x20}
      - {series: 'synod_queue_dead_total{consumergroup="healthy"}', values: 7x20}
      - {series: 'synod_queue_expired_total{consumergroup="failing"}', values: 0+1x20}
      - {series: 'synod_queue_expired_total{consumergroup="healthy"}', values: 7x20}
      - {series: 'synod_queue_blocked_partitions{consumergroup="failing"}', values: 1x20}
      - {series: 'synod_queue_blocked_partitions{consumergroup="healthy"}', values: 0x20}
    promql_expr_test:
      - expr: count by (consumergroup) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{consumergroup="failing"}', value: 4}]
  - interval: 1m
    input_series:
      - {series: 'synod_mirror_lag_seconds{mirror="failing"}', values: 0+60x20}
      - {series: 'synod_mirror_lag_seconds{mirror="healthy"}', values: 0x20}
      - {series: 'synod_mirror_stopped_partitions{mirror="failing"}', values: 1x20}
      - {series: 'synod_mirror_stopped_partitions{mirror="healthy"}', values: 0x20}
      - {series: 'synod_mirror_problems{mirror="failing"}', values: 0x20}
      - {series: 'synod_mirror_problems{mirror="healthy"}', values: 0x20}
      - {series: 'synod_mirror_source_written_topics{mirror="failing"}', values: 1x20}
      - {series: 'synod_mirror_source_written_topics{mirror="healthy"}', values: 0x20}
    promql_expr_test:
      - expr: count by (mirror) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{mirror="failing"}', value: 3}]
  - interval: 1m
    input_series:
      - {series: 'synod_backup_retrying{job="failing"}', values: 1x70}
      - {series: 'synod_backup_retrying{job="healthy"}', values: 0x69 1}
      - {series: 'synod_object_store_problems{job="failing"}', values: 1x70}
      - {series: 'synod_object_store_problems{job="healthy"}', values: 0x70}
      - {series: 'synod_retention_paused{job="failing"}', values: 1x70}
      - {series: 'synod_retention_paused{job="healthy"}', values: 0x50 1x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="failing"}', value: 3}]
  - interval: 1m
    input_series:
      - {series: 'synod_disk_stalled{instance="failing"}', values: 1x20}
      - {series: 'synod_disk_stalled{instance="healthy"}', values: 0x20}
      - {series: 'synod_disk_full{instance="failing"}', values: 1x20}
      - {series: 'synod_disk_full{instance="healthy"}', values: 0x20}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{instance="failing"}', value: 2}]
  - interval: 1m
    input_series:
      - {series: 'synod_object_store_missing{job="failing"}', values: 1x2}
      - {series: 'synod_object_store_missing{job="healthy"}', values: 0x2}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{labels: '{job="failing"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'synod_tiered_upload_lag_seconds{job="failing"}', values: 1000+60x20}
      - {series: 'synod_tiered_upload_lag_seconds{job="healthy"}', values: 600x20}
      - {series: 'synod_object_store_errors_total{job="failing"}', values: 0+60x20}
      - {series: 'synod_object_store_errors_total{job="healthy"}', values: 9x20}
      - {series: 'synod_backup_last_timestamp_seconds{job="failing"}', values: 0x20}
      - {series: 'synod_backup_last_timestamp_seconds{job="healthy"}', values: 0+60x20}
      - {series: 'synod_backup_interval_seconds{job="failing"}', values: 60x20}
      - {series: 'synod_backup_interval_seconds{job="healthy"}', values: 60x20}
      - {series: 'synod_backup_failed{job="failing"}', values: 1x20}
      - {series: 'synod_backup_failed{job="healthy"}', values: 0x20}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="failing"}', value: 4}]
