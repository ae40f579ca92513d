# Prometheus alerting rules for Ringlog. Each description gives the first troubleshooting step.
groups:
  - name: ringlog
    rules:
      - alert: RinglogDown
        expr: up{job="ringlog"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} is unreachable or still starting"
          description: "See /health on the admin endpoint, or the broker log with journalctl -u ringlog."
      - alert: RinglogOffline
        expr: max by (instance) (ringlog_offline) > 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} cannot write its journal and is rejecting produce requests"
          description: "See /health on the admin endpoint for the cause. Reads still work, and writes resume automatically when the disk is writable again."
      - alert: RinglogLogDirOffline
        expr: ringlog_log_dir_offline > 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "Log directory {{ $labels.log_dir }} of {{ $labels.instance }} has failed"
          description: "Its replicas are offline. See /health on the admin endpoint for the cause, then replace the disk."
      - alert: RinglogPartitionsOffline
        expr: sum by (instance) (ringlog_partitions_offline + ringlog_partitions_fenced) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} are offline or quarantined and reject writes"
          description: "A partition file cannot be written, or the journal is corrupt. See /health and /damage on the admin endpoint."
      - alert: RinglogPartitionsWithoutLeader
        expr: sum by (job) (ringlog_offline_partitions_count) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader and cannot be read or written"
          description: "Run ringlog cluster status to list the partitions and their replicas, then start the unreachable brokers."
      - alert: RinglogUncleanElection
        expr: sum by (job) (increase(ringlog_unclean_leader_elections_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Unclean leader election: acknowledged records may have been lost"
          description: "Search the broker logs for RECORDS ARE LOST to find the affected partitions and offsets."
      - alert: RinglogNobodyLeadsTheMetadata
        expr: sum by (job) (ringlog_active_controller_count) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No active controller: topic changes and leader elections are blocked"
          description: "The metadata quorum needs a majority of its voters. Run ringlog cluster status, then start the unreachable brokers."
      - alert: RinglogUnderReplicated
        expr: sum by (job) (ringlog_under_replicated_partitions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "A broker is unreachable or lagging. Run ringlog cluster status to list the partitions."
      - alert: RinglogProducersHeld
        # Names the brokers that cause the wait. If none is known, it names those whose producers wait.
        expr: |
          (
            max by (job, instance) (avg_over_time(ringlog_slow_broker[2m])) > 0.5
            and on (job) sum by (job, instance) (rate(ringlog_produce_held_seconds_total[2m])) > 0.5
          ) or (
            sum by (job, instance) (rate(ringlog_produce_held_seconds_total[2m])) > 0.5
            unless on (job) avg_over_time(ringlog_slow_broker[2m]) > 0.5
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} keeps producers waiting"
          description: "Run ringlog cluster status to see the cause. If the alert names every broker, the cluster is overloaded."
      - alert: RinglogDiskNearlyFull
        expr: min by (instance) (ringlog_disk_free_bytes) < 2 * max by (instance) (ringlog_disk_floor_bytes)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space"
          description: "Produce requests are rejected when free space falls below ringlog_disk_floor_bytes. Reduce retention.ms, or delete topics or records. No restart is needed."
      - alert: RinglogProducersRefused
        expr: max by (instance) (ringlog_disk_level) > 0
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} is rejecting produce requests because its disk is full"
          description: "Reduce retention.ms, or delete topics or records. No restart is needed."
      - alert: RinglogBacklogAtLimit
        expr: sum by (instance) (rate(ringlog_backlog_limit_hits_total[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is saturated and its journal backlog is at the limit"
          description: "Records are written twice, which slows producers. Add disk bandwidth or free space, or raise journal.backlog_bytes if it is set."
      - alert: RinglogUploadsBehind
        expr: max by (instance) (ringlog_tiering_upload_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Uploads from {{ $labels.instance }} to the bucket lag by {{ $value | humanizeDuration }}"
          description: "Tiered topics accumulate on the disk until they are uploaded. See the broker log for errors from the bucket, and watch the free disk space."
      - alert: RinglogBucketErrors
        expr: sum by (instance) (rate(ringlog_tiering_failed_requests_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Requests from {{ $labels.instance }} to the bucket keep failing"
          description: "Uploads, deletions and consumers of old records are delayed. See the broker log, and run ringlog doctor to check the bucket."
      - alert: RinglogBucketUnusable
        expr: max by (instance) (ringlog_tiering_store_unusable) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} has no bucket, or cannot read the cluster's marker in it"
          description: "It uploads nothing and keeps all local segments of tiered topics. Give every broker the same tiering.url, and see the broker log."
      - alert: RinglogRemoteObjectUnreadable
        expr: sum by (instance) (increase(ringlog_tiering_unreadable_objects_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.instance }} found a missing or corrupt object in the bucket"
          description: "Consumers cannot read past it. The broker log names the object: restore it, and check that no lifecycle rule deletes objects."
      - alert: RinglogRemoteDeletionBlocked
        expr: max by (job) (ringlog_tiering_deletion_blocked) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "No objects are deleted from the bucket, because a copy of the cluster has written to it"
          description: "The broker log names the claim object of the copy. Delete that object only if no other copy of the cluster runs."
      - alert: RinglogDamage
        expr: sum by (instance) (ringlog_damaged_ranges) > 0
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has quarantined {{ $value }} corrupt log ranges"
          description: "See /damage on the admin endpoint for the offsets. The disk may be failing: replace it, and restore the data from a replica or a backup."
      - alert: RinglogRecordsSetAside
        expr: sum by (instance) (ringlog_set_aside_entries) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has set aside records that may exist nowhere else"
          description: "Run ringlog log set-aside on its log directories. Export the records that you need with ringlog log export, then delete the listed directories."
      - alert: RinglogClockHeld
        expr: max by (instance) (ringlog_clock_held) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The wall clock of {{ $labels.instance }} jumped; time-based retention is ignoring the jump"
          description: "If the new time is correct, run ringlog clock accept. Otherwise correct the system clock."
      - alert: RinglogGroupBehind
        expr: max by (job, group, topic) (ringlog_group_topic_lag_seconds) > 300
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Consumer group {{ $labels.group }} lags by {{ $value | humanizeDuration }} on topic {{ $labels.topic }}"
          description: "Run ringlog group describe {{ $labels.group }} to see the lagging partitions and their consumers."
      - alert: RinglogMemoryShareFilling
        expr: ringlog_memory_used_bytes{share=~"groups|transactions"} / ringlog_memory_limit_bytes > 0.6
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.share }} of {{ $labels.instance }} use {{ $value | humanizePercentage }} of the memory that they can get"
          description: "From 75%, the applications that hold the most get no new groups or transactional IDs. Delete unused groups, reuse transactional IDs, or raise the broker's memory limit."
      - alert: RinglogSharedMemoryLow
        expr: ringlog_memory_borrowed_bytes >= 0.8 * ringlog_memory_shared_bytes
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has little memory left for new groups, producers and transactional IDs"
          description: "Find the largest share in ringlog_memory_used_bytes. If all are small, check the memory use of other processes."
      # Connections get the descriptors that are not reserved for the process, the cores and the segment files.
      - alert: RinglogFileDescriptorsLow
        expr: |
          sum without (core) (ringlog_connections) >= 0.8 * (
            process_max_fds - 24 - 40 * count without (core) (ringlog_connections)
            - clamp_max((process_max_fds - 24 - 40 * count without (core) (ringlog_connections)) / 2, 8192))
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has few file descriptors left for connections"
          description: "Close unused clients, or raise LimitNOFILE and restart the broker."
      - alert: RinglogProducerStateFilling
        expr: ringlog_producer_state_fill_ratio >= 0.8
        labels: { severity: warning }
        annotations:
          summary: "A partition or shard of {{ $labels.instance }} is close to its limit on stored producer state"
          description: "At the limit, new producers are refused. Reuse producers, or lower producer.id.expiration.ms."
      - alert: RinglogMemoryShareFull
        expr: increase(ringlog_memory_refusals_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} refuses new {{ $labels.share }} for lack of memory"
          description: "Delete unused groups, reuse producers and transactional IDs, or raise the broker's memory limit."
      - alert: RinglogProducersEvictedEarly
        expr: sum without (core) (increase(ringlog_producers_evicted_early_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} has a replica with more producers than a leader accepts"
          description: "This is harmless while it copies an old log. Otherwise check that all brokers have the same release, time and producer.id.expiration.ms."
      - alert: RinglogGroupLagIncomplete
        expr: ringlog_group_live_offsets_left_out > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.instance }} omits the lag of groups that have members"
          description: "RinglogGroupBehind cannot fire for them. Run ringlog group describe to see their lag, and add brokers to spread the groups."
