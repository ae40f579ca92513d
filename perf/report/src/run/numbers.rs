//! The paths of the numbers in `report.json`. Each is a metric. `[]` stands for the elements of a list.

const LATENCY: &str = "count min mean max p50 p90 p99 p999 p9999";
const THROUGHPUT: &str = "records bytes wall_s records_per_s mb_per_s mib_per_s";
const BACKLOG: &str = "end_bytes limit_in_s recent_growth_bytes start_bytes";
const CORE: &str = "appended_bytes busy_share connections core leaders replicas";
const DISK_INTERVAL: &str = "busy_share flush_us flushes length_s queue_depth read_bytes read_us reads start_s write_us writes written_bytes";
const HOST_USAGE: &str = "busiest_cpu_share cpu_share disk_busy_share disk_iops disk_read_mb_per_s disk_write_mb_per_s \
                          network_in_mb_per_s network_out_mb_per_s steal_share";
const LAG: &str = "end_records max_records start_records";
const LAG_POINT: &str = "at_s records";
const MACHINE: &str = "cores logical_block_bytes memlock_bytes memory_bytes";
const PERIOD: &str = "length_s records_per_s records_read_per_s start_s";
const SENT_BYTES: &str = "copied sendmsg_zc spliced";

/// Each object's path, and the keys of its numbers.
const OBJECTS: &[(&str, &str)] = &[
    ("", "schema_version started_unix_ms duration_s warm_up_s compression_ratio"),
    ("attribution.intervals[]", "broker length_s response_max_us service_max_us start_s"),
    (
        "broker",
        "cpu_seconds cpus_available journal_fill_wait_s journal_unfilled_bytes pid pool_bytes ready_ms rss_bytes_max \
         runnable_share",
    ),
    ("broker.backlog", BACKLOG),
    ("broker.containers[]", "broker cpu_limit memory_limit_bytes periods throttled_periods throttled_s"),
    ("broker.nodes[]", "acknowledge_us commit_wait_us held_us id"),
    ("broker.nodes[].cores[]", CORE),
    ("broker.nodes[].sent_bytes", SENT_BYTES),
    ("broker.placement[]", "broker"),
    ("broker.shards[]", "broker count spare_cpus"),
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
    ("consumer_lag", LAG),
    ("consumer_lag.points[]", LAG_POINT),
    ("drain", "disk_read_ratio generator_busy_share read_share start_s time_s"),
    ("drain.produce_before_us", LATENCY),
    ("drain.produce_during_us", LATENCY),
    ("end_to_end_us", LATENCY),
    ("events[]", "length_s start_s"),
    ("failover", "lost partitions pause_ms"),
    ("failover.killed", "after_s led node"),
    ("faults", "isr_recovery_s pause_ms recovery_s"),
    ("faults.before", PERIOD),
    ("faults.before.end_to_end_us", LATENCY),
    ("faults.before.response_us", LATENCY),
    ("faults.commands[]", "at_s disturbed_s exit_code onset_s recovery_s started_s took_s unattributed_s"),
    ("faults.commands[].after", PERIOD),
    ("faults.commands[].after.end_to_end_us", LATENCY),
    ("faults.commands[].after.response_us", LATENCY),
    ("faults.commands[].during", PERIOD),
    ("faults.commands[].during.end_to_end_us", LATENCY),
    ("faults.commands[].during.response_us", LATENCY),
    ("faults.degraded", PERIOD),
    ("faults.degraded.end_to_end_us", LATENCY),
    ("faults.degraded.response_us", LATENCY),
    ("faults.normal", "end_to_end_p99_us records_per_s records_read_per_s response_p99_us"),
    ("fetch_sessions", "full_fetches incremental_fetches resets"),
    ("fetch_us", LATENCY),
    ("floors", "client_core seconds server_core started_unix_ms"),
    ("floors.rows[]", "bytes operations tail_ratio value wall_s"),
    ("floors.rows[].latency_us", LATENCY),
    ("generator", "clock_error_us"),
    ("generator.threads[]", "busy_share cpu cpu_seconds worker"),
    ("generator.workers[]", "clock_offset_us index records_per_s"),
    ("generator.workers[].machine", MACHINE),
    ("hosts[]", "cpus window_s"),
    ("hosts[]", HOST_USAGE),
    ("hosts[].broker_process", "cpu_seconds cpus_available rss_bytes"),
    ("hosts[].timeline[]", "length_s start_s"),
    ("hosts[].timeline[]", HOST_USAGE),
    ("intervals[]", "bytes_caught_up bytes_in bytes_out late_sends length_s records_in records_out start_s"),
    ("intervals[].end_to_end_us", LATENCY),
    ("intervals[].fetch_us", LATENCY),
    ("intervals[].produce.response_us", LATENCY),
    ("intervals[].produce.service_us", LATENCY),
    (
        "load",
        "batch_bytes batch_records consumers groups keys linger_ms max_records_per_s partitions producers \
         record_bytes rtt_ms seed topics total_partitions",
    ),
    ("load.arrivals", "records_per_s"),
    ("machine", MACHINE),
    ("per_broker[]", "id"),
    ("per_broker[].fetch_us", LATENCY),
    ("per_broker[].produce.response_us", LATENCY),
    ("per_broker[].produce.service_us", LATENCY),
    ("per_broker[].throughput", THROUGHPUT),
    ("per_broker[].throughput_read", THROUGHPUT),
    ("per_group[]", "calculated_samples lost members rebalance_pauses rebalance_s redelivered restarts"),
    ("per_group[].end_to_end_us", LATENCY),
    ("per_group[].lag", LAG),
    ("per_group[].lag.points[]", LAG_POINT),
    ("per_group[].throughput_read", THROUGHPUT),
    ("per_topic[]", "partitions rebalance_s"),
    ("per_topic[].end_to_end_us", LATENCY),
    ("per_topic[].lag", LAG),
    ("per_topic[].lag.points[]", LAG_POINT),
    ("per_topic[].produce.response_us", LATENCY),
    ("per_topic[].throughput", THROUGHPUT),
    ("produce.response_us", LATENCY),
    ("produce.service_us", LATENCY),
    ("profile", "hertz"),
    ("profile.hot[]", "share"),
    ("remote.topic", "flush_messages flush_ms min_insync_replicas replication_factor"),
    ("topic", "flush_messages flush_ms min_insync_replicas replication_factor"),
    ("replicas", "partitions under_replicated_max"),
    ("replicas.points[]", "at_s lag_change_records under_replicated"),
    ("setup", "created_ms led_ms touched_ms"),
    ("share_groups", "accepted delivered delivery_count_max redelivered released unconfirmed"),
    ("share_of_floor[]", "limit ours ratio share"),
    ("slo[]", "value"),
    ("slowest_partitions[]", "broker max_us mean_us partition samples"),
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
    ("validity.send_delay.bounds[]", "high_us low_us"),
    ("warm_up", "untouched"),
    ("warm_up.windows[]", "length_s mb_per_s p50_us records start_s"),
];

const OBSERVED_BROKER: &[(&str, &str)] = &[
    ("", "acknowledge_us commit_wait_us cpu_seconds id pool_bytes round_trip_us rss_bytes"),
    (".backlog", BACKLOG),
    (".machine", MACHINE),
];

const STAGES: &[(&str, &str)] = &[
    ("", "held_us throttled_requests window_s"),
    (".acks_per_flush", LATENCY),
    (".cores[]", CORE),
    (".flush_bytes", LATENCY),
    (".marks[]", "count length_s start_s"),
    (".sent_bytes", SENT_BYTES),
    (".time_us[]", LATENCY),
];

const DISK: &[(&str, &str)] = &[
    (
        "",
        "broker_read_bytes broker_written_bytes busy_share flush_us flushes queue_depth read_bytes read_us reads \
         window_s write_amplification write_us writes written_bytes",
    ),
    (".intervals[]", DISK_INTERVAL),
];

/// The sections that occur at several paths.
const SECTIONS: &[(&str, &[(&str, &str)])] = &[
    ("", OBJECTS),
    ("broker.stages", STAGES),
    ("brokers[]", OBSERVED_BROKER),
    ("brokers[].disk", DISK),
    ("brokers[].stages", STAGES),
    ("disk", DISK),
    ("remote.brokers[]", OBSERVED_BROKER),
    ("remote.brokers[].disk", DISK),
    ("remote.brokers[].stages", STAGES),
];

/// Returns the dotted path of each number, such as `produce.response_us.p99`.
pub fn paths() -> Vec<String> {
    let mut paths = Vec::new();
    for (section, objects) in SECTIONS {
        for (object, keys) in *objects {
            let parent = format!("{section}{object}");
            let separator = if parent.is_empty() { "" } else { "." };
            paths.extend(keys.split(' ').map(|key| format!("{parent}{separator}{key}")));
        }
    }
    paths
}
