# Unit tests of the alerts for held producers, memory and tiered storage, for `promtool test rules`.
rule_files: [../monitoring/alerts.yml]
tests:
  - name: producers that keep waiting raise an alert, and brief holds do not
    interval: 1m
    input_series:
      - series: ringlog_produce_held_seconds_total{job="ringlog",instance="a",core="0"}
        values: 0+20x10
      - series: ringlog_produce_held_seconds_total{job="ringlog",instance="a",core="1"}
        values: 0+20x10
      - series: ringlog_produce_held_seconds_total{job="ringlog",instance="b",core="0"}
        values: 0+2x10
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="RinglogProducersHeld",instance="a"}'
            value: 1
  - name: the alert names the slow broker instead of the leaders that wait for it, and only while producers wait
    interval: 1m
    input_series:
      - series: ringlog_produce_held_seconds_total{job="ringlog",instance="a",core="0"}
        values: 0+40x10
      - series: ringlog_produce_held_seconds_total{job="ringlog",instance="b",core="0"}
        values: 0+40x10
      - series: ringlog_slow_broker{job="ringlog",instance="a",core="0"}
        values: 0x10
      - series: ringlog_slow_broker{job="ringlog",instance="c",core="0"}
        values: 1x10
      - series: ringlog_slow_broker{job="other",instance="d",core="0"}
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="RinglogProducersHeld",instance="c"}'
            value: 1
  - name: memory alerts fire before refusals begin, and not for a full cache or evictable producers
    interval: 1m
    input_series:
      - series: ringlog_memory_used_bytes{job="ringlog",instance="a",share="transactions"}
        values: 0+10x7
      - series: ringlog_memory_limit_bytes{job="ringlog",instance="a",share="transactions"}
        values: 100x7
      - series: ringlog_memory_used_bytes{job="ringlog",instance="b",share="cache"}
        values: 100x7
      - series: ringlog_memory_limit_bytes{job="ringlog",instance="b",share="cache"}
        values: 100x7
      - series: ringlog_memory_used_bytes{job="ringlog",instance="c",share="producers"}
        values: 70x7
      - series: ringlog_memory_limit_bytes{job="ringlog",instance="c",share="producers"}
        values: 100x7
      - series: ringlog_producer_state_fill_ratio{job="ringlog",instance="c"}
        values: 0+0.12x7
      - series: ringlog_memory_borrowed_bytes{job="ringlog",instance="b"}
        values: 0+12x7
      - series: ringlog_memory_shared_bytes{job="ringlog",instance="b"}
        values: 100x7
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="RinglogMemoryShareFilling",instance="a"}', value: 1 }
          - { labels: '{alertname="RinglogSharedMemoryLow",instance="b"}', value: 1 }
          - { labels: '{alertname="RinglogProducerStateFilling",instance="c"}', value: 1 }
  - name: a growing upload lag fires until uploads catch up, and a steady small one does not
    interval: 1m
    input_series:
      - series: ringlog_tiering_upload_lag_seconds{job="ringlog",instance="a",core="0"}
        values: 0+60x15 0x5
      - series: ringlog_tiering_upload_lag_seconds{job="ringlog",instance="b",core="0"}
        values: 120x20
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: [{ labels: '{alertname="RinglogUploadsBehind",instance="a"}', value: 1 }]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: []
  - name: continuing request failures fire, and a short outage does not
    interval: 1m
    input_series:
      - series: ringlog_tiering_failed_requests_total{job="ringlog",instance="a",core="0"}
        values: 0+5x20
      - series: ringlog_tiering_failed_requests_total{job="ringlog",instance="b",core="0"}
        values: 0 0 50x18
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{ labels: '{alertname="RinglogBucketErrors",instance="a"}', value: 1 }]
  - name: a bucket that stays unusable fires, and the check at startup does not
    interval: 1m
    input_series:
      - series: ringlog_tiering_store_unusable{job="ringlog",instance="a",core="0"}
        values: 1x10
      - series: ringlog_tiering_store_unusable{job="ringlog",instance="b",core="0"}
        values: 1 0x9
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="RinglogBucketUnusable",instance="a"}', value: 1 }]
  - name: one unreadable object fires at once
    interval: 1m
    input_series:
      - series: ringlog_tiering_unreadable_objects_total{job="ringlog",instance="a",core="0"}
        values: 0 0 0 1x20
      - series: ringlog_tiering_unreadable_objects_total{job="ringlog",instance="b",core="0"}
        values: 0x23
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="RinglogRemoteObjectUnreadable",instance="a"}', value: 1 }]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []
  - name: blocked deletion keeps firing when another broker takes over
    interval: 1m
    input_series:
      - series: ringlog_tiering_deletion_blocked{job="ringlog",instance="a",core="0"}
        values: 1x6 0x5
      - series: ringlog_tiering_deletion_blocked{job="ringlog",instance="b",core="0"}
        values: 0x6 1x5
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="RinglogRemoteDeletionBlocked"}', value: 1 }]

  - name: the descriptor alert fires before connections are refused
    interval: 1m
    input_series:
      - { series: 'process_max_fds{job="ringlog",instance="a"}', values: 1024x7 }
      - { series: 'ringlog_connections{job="ringlog",instance="a",core="0"}', values: 0+30x7 }
      - { series: 'ringlog_connections{job="ringlog",instance="a",core="1"}', values: 0+30x7 }
      - { series: 'process_max_fds{job="ringlog",instance="b"}', values: 65536x7 }
      - { series: 'ringlog_connections{job="ringlog",instance="b",core="0"}', values: 40000x7 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{ labels: '{alertname="RinglogFileDescriptorsLow",instance="a"}', value: 1 }]
