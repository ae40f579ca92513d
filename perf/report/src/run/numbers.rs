//! The paths of the numbers in `report.json` that are not inside a list. An SLO can limit any of them.

const LATENCY: &str = "count min mean max p50 p90 p99 p999 p9999";
const THROUGHPUT: &str = "records bytes wall_s records_per_s mb_per_s mib_per_s";

/// Each object's path, and the keys of its numbers.
const OBJECTS: &[(&str, &str)] = &[
    ("", "schema_version started_unix_ms duration_s warm_up_s compression_ratio"),
    (
        "broker",
        "cpu_seconds cpus_available journal_fill_wait_s journal_unfilled_bytes pid pool_bytes ready_ms rss_bytes_max \
         runnable_share",
    ),
    ("broker.backlog", "end_bytes limit_in_s recent_growth_bytes start_bytes"),
    ("broker.stages", "held_us throttled_requests window_s"),
    ("broker.stages.acks_per_flush", LATENCY),
    ("broker.stages.flush_bytes", LATENCY),
    ("broker.stages.sent_bytes", "copied sendmsg_zc spliced"),
    ("catch_up", THROUGHPUT),
    ("check", "acked corrupt duplicate expired foreign lost read redelivered reordered sent unchecked"),
    ("cluster", "brokers cpus replicas"),
    ("cluster.replication", "share"),
    ("cluster.replication.with.response_us", LATENCY),
    ("cluster.replication.with.throughput", THROUGHPUT),
    ("cluster.replication.without.response_us", LATENCY),
    ("cluster.replication.without.throughput", THROUGHPUT),
    ("consumer_groups", "commit_errors commits coordinator_changes rebalance_pauses"),
    ("consumer_groups.commit_us", LATENCY),
    ("consumer_groups.join_us", LATENCY),
    ("consumer_groups.lag_records", LATENCY),
    ("consumer_groups.rebalance_pause_us", LATENCY),
    ("consumer_lag", "end_records max_records start_records"),
    (
        "disk",
        "broker_read_bytes broker_written_bytes busy_share flush_us flushes queue_depth read_bytes read_us reads \
         window_s write_amplification write_us writes written_bytes",
    ),
    ("drain", "disk_read_ratio generator_busy_share read_share start_s time_s"),
    ("drain.produce_before_us", LATENCY),
    ("drain.produce_during_us", LATENCY),
    ("end_to_end_us", LATENCY),
    ("failover", "lost partitions pause_ms"),
    ("failover.killed", "after_s led node"),
    ("faults", "recovery_s"),
    ("faults.before", "length_s records_per_s records_read_per_s start_s"),
    ("faults.before.end_to_end_us", LATENCY),
    ("faults.before.response_us", LATENCY),
    ("faults.normal", "end_to_end_p99_us records_per_s records_read_per_s response_p99_us"),
    ("fetch_sessions", "full_fetches incremental_fetches resets"),
    ("fetch_us", LATENCY),
    ("floors", "client_core seconds server_core started_unix_ms"),
    ("generator", "clock_error_us"),
    (
        "load",
        "batch_bytes batch_records consumers groups keys linger_ms max_records_per_s partitions producers \
         record_bytes rtt_ms seed topics total_partitions",
    ),
    ("load.arrivals", "records_per_s"),
    ("machine", "cores logical_block_bytes memlock_bytes memory_bytes"),
    ("produce.response_us", LATENCY),
    ("produce.service_us", LATENCY),
    ("profile", "hertz"),
    ("remote.topic", "flush_messages flush_ms min_insync_replicas replication_factor"),
    ("topic", "flush_messages flush_ms min_insync_replicas replication_factor"),
    ("replicas", "partitions under_replicated_max"),
    ("setup", "created_ms led_ms touched_ms"),
    ("share_groups", "accepted delivered delivery_count_max redelivered released unconfirmed"),
    ("throttling.fetch", "responses time_s"),
    ("throttling.produce", "responses time_s"),
    ("throughput", THROUGHPUT),
    ("throughput_read", THROUGHPUT),
    ("transactions", "commits commits_per_s pause_share protocol records records_per_s retries"),
    ("transactions.commit_us", LATENCY),
    ("transactions.pause_us", LATENCY),
    (
        "validity",
        "achieved_share failed_share generator_ceiling_mb_per_s generator_ceiling_share late_share others_share \
         rejected_records steal_share",
    ),
    ("validity.send_delay", "max_us p50_us p99_us"),
    ("warm_up", "untouched"),
];

/// Returns the dotted path of each number, such as `produce.response_us.p99`.
pub fn paths() -> Vec<String> {
    let mut paths = Vec::new();
    for (object, keys) in OBJECTS {
        let separator = if object.is_empty() { "" } else { "." };
        paths.extend(keys.split(' ').map(|key| format!("{object}{separator}{key}")));
    }
    paths
}
