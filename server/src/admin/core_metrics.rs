//! Renders the core reports as Prometheus text. `docs/reference/metrics.md` is generated from the descriptions.

use std::fmt::Write;

use super::state::CoreReport;
use crate::runtime::{CloseReason, HistogramSnapshot, RefusalCause, Stage};

/// A shard metric: its name, type, help text and getter.
type ShardMetric = (&'static str, &'static str, &'static str, fn(&CoreReport) -> u64);

const SHARD: &[ShardMetric] = &[
    ("partitions", "gauge", "Partition logs hosted by the shard.", |r| r.shard.partitions),
    (
        "partition_count",
        "gauge",
        "Partition replicas that the cluster metadata assigns to this broker.",
        |r| r.partitions.hosted,
    ),
    ("leader_count", "gauge", "Partitions that this broker leads.", |r| r.partitions.led),
    (
        "under_replicated_partitions",
        "gauge",
        "Partitions led by this broker whose ISR is smaller than the replication factor.",
        |r| r.partitions.under_replicated,
    ),
    (
        "offline_partitions_count",
        "gauge",
        "Partitions in the cluster that have no leader. Only the active controller reports them.",
        |r| if r.leads_quorum { r.partitions.leaderless_anywhere } else { 0 },
    ),
    ("active_controller_count", "gauge", "1 on shard 0 of the active controller, otherwise 0.", |r| {
        u64::from(r.leads_quorum)
    }),
    (
        "slow_broker",
        "gauge",
        "1 on shard 0 while the cluster status names this broker as slow, otherwise 0.",
        |r| u64::from(r.slows_producers),
    ),
    ("records_appended", "counter", "Records appended to logs, including replication.", |r| r.shard.records),
    ("log_bytes_in", "counter", "Bytes of record batches appended to logs, including replication.", |r| {
        r.shard.bytes_in
    }),
    ("log_bytes_out", "counter", "Bytes of record batches read for fetches.", |r| r.shard.bytes_out),
    ("log_bytes_read_cold", "counter", "Bytes read for fetches from segment files instead of memory.", |r| {
        r.shard.bytes_read_cold
    }),
    ("cache_hit_bytes", "counter", "Bytes that reads found in the record cache.", |r| {
        r.shard.cache_bytes_hit
    }),
    (
        "cache_miss_bytes",
        "counter",
        "Bytes read from disk because the record cache lacked them, including read-ahead.",
        |r| r.shard.cache_bytes_missed,
    ),
    ("cache_evicted_bytes", "counter", "Bytes evicted from the record cache for lack of memory.", |r| {
        r.shard.cache_bytes_evicted
    }),
    (
        "commits",
        "counter",
        "Journal commits. Each writes the pending appends of all partitions on the shard.",
        |r| r.shard.commits,
    ),
    ("flushes", "counter", "Journal commits that were flushed to disk.", |r| r.shard.flushes),
    ("journal_bytes", "counter", "Bytes written to the journal.", |r| r.shard.journal_bytes),
    (
        "journal_fill_bytes",
        "counter",
        "Bytes of zeros written to journal files while the disk was idle.",
        |r| r.shard.journal_fill_bytes,
    ),
    (
        "journal_unfilled_bytes",
        "gauge",
        "Bytes of journal files that will be zero-filled once the disk is idle. See journal.fill_bytes.",
        |r| r.shard.journal_unfilled_bytes,
    ),
    (
        "extents",
        "counter",
        "Record batches written directly to their segments, bypassing the journal.",
        |r| r.shard.extents,
    ),
    ("segment_bytes", "counter", "Bytes written to segments.", |r| r.shard.segment_bytes),
    ("files_open", "gauge", "Segment files that are open.", |r| r.shard.files_open),
    ("files_opened", "counter", "Segment files opened.", |r| r.shard.files_opened),
    ("files_closed", "counter", "Idle segment files closed to stay within the open file limit.", |r| {
        r.shard.files_closed
    }),
    (
        "checkpoints",
        "counter",
        "Checkpoints completed. A checkpoint allows journal files to be reused.",
        |r| r.shard.checkpoints,
    ),
    ("compactions", "counter", "Log compaction runs completed.", |r| r.shard.compactions),
    ("compaction_bytes_read", "counter", "Bytes read by log compaction.", |r| r.shard.compaction_bytes_read),
    ("compaction_bytes_written", "counter", "Bytes written by log compaction.", |r| {
        r.shard.compaction_bytes_written
    }),
    ("compaction_records_dropped", "counter", "Records removed by log compaction.", |r| {
        r.shard.compaction_records_dropped
    }),
    ("compaction_errors", "counter", "Log compaction runs that failed.", |r| r.shard.compaction_errors),
    ("compaction_dirty_percent_max", "gauge", "Highest dirty ratio of any compacted log, in percent.", |r| {
        r.shard.compaction_dirty_percent_max
    }),
    (
        "compaction_uncleanable_partitions",
        "gauge",
        "Partitions that log compaction temporarily skips after a failure.",
        |r| r.shard.compaction_uncleanable_partitions,
    ),
    ("segments_rolled", "counter", "Active segments rolled.", |r| r.shard.segments_rolled),
    ("segments_adopted", "counter", "Segments copied from a leader as whole files.", |r| {
        r.shard.segments_adopted
    }),
    ("segments_deleted", "counter", "Segments deleted by retention or DeleteRecords.", |r| {
        r.shard.segments_dropped
    }),
    ("deleted_bytes", "gauge", "Bytes of deleted files not yet released to the file system.", |r| {
        r.shard.deleted_bytes
    }),
    ("reusable_bytes", "gauge", "Bytes of deleted segment files kept for reuse.", |r| r.shard.reusable_bytes),
    ("preallocated_bytes", "gauge", "Disk space that active segment files hold beyond their records.", |r| {
        r.shard.preallocated_bytes
    }),
    ("segments_trimmed", "counter", "Segments rolled early to release preallocated space.", |r| {
        r.shard.segments_trimmed
    }),
    ("duplicates", "counter", "Duplicate batches received from idempotent producers.", |r| {
        r.shard.duplicates
    }),
    ("segment_errors", "counter", "Failed operations on segment files.", |r| r.shard.segment_errors),
    ("offline", "gauge", "1 while the shard's journal cannot be written.", |r| r.shard.offline),
    (
        "journals_failed",
        "counter",
        "Journal files that had an I/O error, or that another process deleted.",
        |r| r.shard.journals_failed,
    ),
    ("checkpoints_failed", "counter", "Failed checkpoint attempts. They are retried.", |r| {
        r.shard.checkpoints_failed
    }),
    (
        "partitions_offline",
        "gauge",
        "Partitions that reject appends after an I/O error on one of their files.",
        |r| r.shard.partitions_offline,
    ),
    (
        "partitions_fenced",
        "gauge",
        "Partitions that are quarantined (offline or read-only) because files are missing or corrupt.",
        |r| r.shard.partitions_quarantined,
    ),
    ("damaged_ranges", "gauge", "Corrupt segment ranges in quarantine; see /damage.", |r| {
        r.shard.corrupt_ranges
    }),
    ("damaged_bytes", "gauge", "Total size of the corrupt segment ranges.", |r| r.shard.corrupt_bytes),
    ("set_aside_entries", "gauge", "Truncated log tails and stray replicas kept in set-aside/.", |r| {
        r.shard.set_aside_entries
    }),
    ("set_aside_bytes", "gauge", "Total size of the files in set-aside/.", |r| r.shard.set_aside_bytes),
    ("read_errors", "counter", "Failed reads of segment files.", |r| r.shard.read_errors),
    (
        "read_probes",
        "counter",
        "Additional reads issued after a read error to locate the unreadable range.",
        |r| r.shard.read_probes,
    ),
    ("damages_found", "counter", "Corrupt segment ranges detected by reads or by the scrubber.", |r| {
        r.shard.corruptions_found
    }),
    ("repaired_bytes", "counter", "Corrupt bytes repaired from an intact copy.", |r| r.shard.repaired_bytes),
    (
        "clock_held",
        "gauge",
        "1 while time-based retention ignores a jump of the wall clock; see /clock.",
        |r| u64::from(r.clock.held),
    ),
    (
        "clock_ahead_ms",
        "gauge",
        "Milliseconds by which the wall clock is ahead of the time that the broker trusts.",
        |r| r.clock.ahead_ms.max(0).unsigned_abs(),
    ),
    (
        "scrub_pass",
        "gauge",
        "Passes started by the scrubber, which verifies segment checksums in the background.",
        |r| r.scrub.pass,
    ),
    ("scrub_checked_bytes", "gauge", "Bytes verified in the scrubber's current pass.", |r| r.scrub.checked),
    ("scrub_total_bytes", "gauge", "Total segment bytes that a scrubber pass covers.", |r| r.scrub.total),
    (
        "scrub_ended_ms",
        "gauge",
        "Unix time in milliseconds at which the scrubber last completed a pass, or 0.",
        |r| r.scrub.ended.0.unsigned_abs(),
    ),
    ("disk_free_bytes", "gauge", "Free space on the data directory's file system.", |r| {
        r.shard.disk_bytes_free
    }),
    ("disk_floor_bytes", "gauge", "Free space below which produce requests are rejected.", |r| {
        r.shard.disk_bytes_floor
    }),
    (
        "disk_level",
        "gauge",
        "Disk space state. 0: normal; 1: produce requests are rejected; 2: offset commits are also rejected.",
        |r| r.shard.disk_level,
    ),
    (
        "disk_ballast_bytes",
        "gauge",
        "Reserved disk space that the broker releases when the disk is full.",
        |r| r.shard.ballast_bytes,
    ),
    ("disk_full_errors", "counter", "Disk operations that failed because the disk was full.", |r| {
        r.shard.no_space_errors
    }),
    ("produce_refused_no_space", "counter", "Record batches rejected because of low disk space.", |r| {
        r.shard.appends_no_space
    }),
    (
        "unwritten_bytes",
        "gauge",
        "Acknowledged bytes in memory that await their segment write. This excludes the backlog.",
        |r| r.shard.unwritten_bytes,
    ),
    (
        "backlog_bytes",
        "gauge",
        "Bytes stored only in journal files because the disk was saturated. See journal.backlog_bytes.",
        |r| r.shard.backlog_bytes,
    ),
    ("disk_paced_commit_ms", "counter", "Time that commits waited to stay below the disk's limits.", |r| {
        r.shard.paced_commit_ms
    }),
    (
        "disk_paced_write_ms",
        "counter",
        "Time that segment writes waited to stay below the disk's limits, summed over concurrent writes.",
        |r| r.shard.paced_write_ms,
    ),
    (
        "disk_paced_read_ms",
        "counter",
        "Time that reads waited for the disk's limits or for commits, summed over concurrent reads.",
        |r| r.shard.paced_read_ms,
    ),
    (
        "disk_paced_background_ms",
        "counter",
        "Time that compaction, backfill and scrubbing waited to stay below the disk's limits.",
        |r| r.shard.paced_background_ms,
    ),
    ("backlog_file_bytes", "gauge", "Size of the journal files that are kept for the backlog.", |r| {
        r.shard.backlog_file_bytes
    }),
    (
        "backlog_limit_hits",
        "counter",
        "Segment writes that were not deferred because the backlog had reached its limit. See journal.backlog_bytes.",
        |r| r.shard.backlog_limit_hits,
    ),
    ("backlog_bytes_deferred", "counter", "Bytes added to the backlog.", |r| r.shard.backlog_bytes_deferred),
    ("backlog_bytes_read", "counter", "Bytes of segment reads that were served from the backlog.", |r| {
        r.shard.backlog_bytes_read
    }),
    ("backlog_bytes_backfilled", "counter", "Bytes copied from the backlog to segments.", |r| {
        r.shard.backlog_bytes_backfilled
    }),
    (
        "backfill_blocked",
        "gauge",
        "1 while backfill lacks the disk space to continue without a partition that it cannot copy.",
        |r| r.shard.backfill_blocked,
    ),
    ("backfill_reads", "counter", "Reads of journal files by backfill.", |r| r.shard.backfill_reads),
    ("backfill_bytes_read", "counter", "Bytes that backfill read from journal files.", |r| {
        r.shard.backfill_bytes_read
    }),
    (
        "backlog_bytes_skipped",
        "counter",
        "Backlog bytes that retention deleted before they were copied.",
        |r| r.shard.backlog_bytes_skipped,
    ),
    (
        "backlog_maps_rebuilt",
        "counter",
        "Journal file maps that were missing or corrupt and were rebuilt.",
        |r| r.shard.backlog_maps_rebuilt,
    ),
    ("relaxed_commits", "counter", "Commits to the journal of relaxed topics.", |r| r.shard.relaxed_commits),
    ("relaxed_bytes", "counter", "Bytes written to the journal of relaxed topics.", |r| {
        r.shard.relaxed_bytes
    }),
    ("relaxed_flushes", "counter", "Flushes of the journal of relaxed topics.", |r| r.shard.relaxed_flushes),
    (
        "relaxed_bytes_flushed",
        "counter",
        "Bytes of the journal of relaxed topics that flushes covered. Offset commits and durable writes add none.",
        |r| r.shard.relaxed_bytes_flushed,
    ),
    ("lane_changes", "counter", "Partitions that moved between the durable and the relaxed journal.", |r| {
        r.shard.lane_changes
    }),
    ("pool_bytes", "gauge", "Size of the I/O buffer pool.", |r| r.shard.pool_bytes),
    ("pool_bytes_free", "gauge", "Free bytes in the I/O buffer pool.", |r| r.shard.pool_bytes_free),
    ("connections", "gauge", "Open client connections.", |r| r.connections as u64),
    ("receive_bytes", "gauge", "Memory in use for receiving requests.", |r| r.receive_bytes as u64),
    ("lease_bytes", "gauge", "Memory held by the records of unsent fetch responses.", |r| {
        r.lease_bytes as u64
    }),
    ("zero_copy_pinned_bytes", "gauge", "Bytes of zero-copy sends that the kernel has not released.", |r| {
        r.zero_copy_pinned_bytes as u64
    }),
    ("io_queue_depth", "gauge", "Disk operations in flight.", |r| r.disk_ops as u64),
    ("commit_waiters", "gauge", "Requests waiting for a journal commit.", |r| r.commit_waiters as u64),
    ("share_sessions", "gauge", "Open share sessions, all reported by shard 0.", |r| r.share_sessions as u64),
    ("mailbox_depth", "gauge", "Messages waiting to be sent to other shards.", |r| r.mails_waiting as u64),
];

/// The upper bounds of the latency buckets in nanoseconds, in steps of 1, 2.5 and 5 per decade from 1 µs to 10 s.
const NANOS: [u64; 22] = [
    1_000,
    2_500,
    5_000,
    10_000,
    25_000,
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
];

const NANOS_PER_SECOND: f64 = 1e9;

/// Renders the metrics of all cores.
pub(super) fn render(cores: &[CoreReport]) -> String {
    let mut out = String::new();
    for (name, kind, doc, value) in SHARD {
        let name = if *kind == "counter" { &format!("{name}_total") } else { *name };
        family(&mut out, name, kind, doc);
        for (id, report) in cores.iter().enumerate() {
            line(&mut out, name, &format!("core=\"{id}\""), value(report));
        }
    }
    let counters = cores.first().map(|r| r.counters.as_slice()).unwrap_or_default();
    for (at, (name, doc, _)) in counters.iter().enumerate() {
        let name = format!("{name}_total");
        family(&mut out, &name, "counter", doc);
        for (id, report) in cores.iter().enumerate() {
            if let Some((_, _, value)) = report.counters.get(at) {
                line(&mut out, &name, &format!("core=\"{id}\""), *value);
            }
        }
    }
    family(&mut out, "connections_closed_total", "counter", "Connections closed, by reason.");
    for (id, report) in cores.iter().enumerate() {
        for (reason, value) in CloseReason::NAMES.iter().zip(report.closed) {
            line(&mut out, "connections_closed_total", &format!("core=\"{id}\",reason=\"{reason}\""), value);
        }
    }
    family(
        &mut out,
        "replication_refusals_total",
        "counter",
        "Partition entries that followers on this shard refused, by cause.",
    );
    for (id, report) in cores.iter().enumerate() {
        for (cause, value) in RefusalCause::NAMES.iter().zip(report.refusals) {
            line(&mut out, "replication_refusals_total", &format!("core=\"{id}\",cause=\"{cause}\""), value);
        }
    }
    let doc =
        "Time that produce requests were held back for replication or the disk, summed over connections.";
    seconds(&mut out, "produce_held_seconds_total", doc, cores, |r| r.produce_held_nanos);
    seconds(&mut out, "core_busy_seconds_total", "CPU time of the shard's thread.", cores, |r| r.busy_nanos);
    let doc = "Monotonic time of the process at which the shard's metrics were sampled.";
    seconds(&mut out, "core_clock_seconds_total", doc, cores, |r| r.at.0);
    let doc =
        "Duration of each stage of a request. The `acknowledge` stage includes waiting for replication.";
    family(&mut out, "request_seconds", "histogram", doc);
    for (id, report) in cores.iter().enumerate() {
        for (histogram, (api, stage)) in report.histograms.stages.iter().zip(Stage::NAMES) {
            let labels = format!("core=\"{id}\",api=\"{api}\",stage=\"{stage}\"");
            buckets(&mut out, "request_seconds", &labels, histogram, &NANOS, NANOS_PER_SECOND);
        }
    }
    family(&mut out, "flush_bytes", "histogram", "Size of each flushed journal write.");
    for (id, report) in cores.iter().enumerate() {
        let sizes: [u64; 10] = std::array::from_fn(|i| 4096 << (2 * i));
        buckets(
            &mut out,
            "flush_bytes",
            &format!("core=\"{id}\""),
            &report.histograms.flush_bytes,
            &sizes,
            1.0,
        );
    }
    family(&mut out, "acks_per_flush", "histogram", "Requests acknowledged per journal flush.");
    for (id, report) in cores.iter().enumerate() {
        let counts: [u64; 12] = std::array::from_fn(|i| 1 << i);
        let histogram = &report.histograms.acks_per_flush;
        buckets(&mut out, "acks_per_flush", &format!("core=\"{id}\""), histogram, &counts, 1.0);
    }
    if let Some(zero) = cores.first() {
        family(&mut out, "topics", "gauge", "Topics by durability mode: durable or relaxed.");
        line(&mut out, "topics", "mode=\"durable\"", zero.topics_durable as u64);
        line(&mut out, "topics", "mode=\"relaxed\"", zero.topics_relaxed as u64);
        family(
            &mut out,
            "topic_relaxed",
            "gauge",
            "1 for each relaxed topic, whose writes are acknowledged before they are flushed.",
        );
        for name in &zero.relaxed {
            line(&mut out, "topic_relaxed", &format!("topic=\"{name}\""), 1);
        }
        let doc = "Stored topic and broker settings that are ignored because they are no longer valid.";
        family(&mut out, "settings_ignored", "gauge", doc);
        line(&mut out, "settings_ignored", "core=\"0\"", zero.settings_ignored as u64);
    }
    out
}

pub(super) fn family(out: &mut String, name: &str, kind: &str, doc: &str) {
    let _ = writeln!(out, "# HELP ringlog_{name} {doc}\n# TYPE ringlog_{name} {kind}");
}

/// Writes a counter family with one duration per core, in seconds.
fn seconds(out: &mut String, name: &str, doc: &str, cores: &[CoreReport], nanos: fn(&CoreReport) -> u64) {
    family(out, name, "counter", doc);
    for (id, report) in cores.iter().enumerate() {
        let value = nanos(report) as f64 / NANOS_PER_SECOND;
        let _ = writeln!(out, "ringlog_{name}{{core=\"{id}\"}} {value}");
    }
}

/// Writes the series of one histogram. The bounds are rounded to the histogram's precision, so a sample on a boundary
/// may be counted in the upper bucket.
fn buckets(out: &mut String, name: &str, labels: &str, of: &HistogramSnapshot, bounds: &[u64], unit: f64) {
    let mut recorded = of.buckets().iter().peekable();
    let mut count = 0_u64;
    for &bound in bounds {
        while let Some(&(_, samples)) = recorded.next_if(|(value, _)| *value <= bound) {
            count += samples;
        }
        let le = bound as f64 / unit;
        let _ = writeln!(out, "ringlog_{name}_bucket{{{labels},le=\"{le}\"}} {count}");
    }

    count += recorded.map(|&(_, samples)| samples).sum::<u64>();
    let sum = of.sum() / unit;
    let _ = writeln!(out, "ringlog_{name}_bucket{{{labels},le=\"+Inf\"}} {count}");
    let _ = writeln!(out, "ringlog_{name}_sum{{{labels}}} {sum}\nringlog_{name}_count{{{labels}}} {count}");
}

fn line(out: &mut String, name: &str, labels: &str, value: u64) {
    let _ = writeln!(out, "ringlog_{name}{{{labels}}} {value}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::StageClocks;

    #[test]
    fn histogram_buckets_are_cumulative() {
        let (mut core, clocks) = (CoreReport::default(), StageClocks::default());
        for acks in [2, 2, 3, 100] {
            clocks.record_acks(acks);
        }
        clocks.with(|histograms| core.histograms.copy_from(histograms));

        let mut page = String::new();
        buckets(&mut page, "acks", "", &core.histograms.acks_per_flush, &[1, 2, 4, 8], 1.0);
        let values: Vec<&str> = page.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(values, ["0", "2", "3", "3", "4", "107", "4"]);
    }

    #[test]
    fn every_metrics_line_is_a_comment_or_a_sample() {
        let report = CoreReport {
            counters: vec![("accepts", "Connections accepted.", 7)],
            topics_relaxed: 1,
            relaxed: vec!["fast".to_owned()],
            ..CoreReport::default()
        };
        let page = render(&[report.clone(), report]);
        assert!(page.contains("ringlog_accepts_total{core=\"1\"} 7\n"));
        assert!(page.contains("ringlog_topic_relaxed{topic=\"fast\"} 1\n"));
        for line in page.lines() {
            let sample = line.split_once("} ").is_some_and(|(_, v)| v.parse::<f64>().is_ok());
            assert!(line.starts_with("# ") || sample, "{line}");
        }
    }

    #[test]
    fn only_the_active_controller_reports_offline_partitions() {
        let mut core = CoreReport::default();
        core.partitions.leaderless_anywhere = 3;
        assert!(render(&[core.clone()]).contains("ringlog_offline_partitions_count{core=\"0\"} 0\n"));
        core.leads_quorum = true;
        let page = render(&[core]);
        assert!(page.contains("ringlog_offline_partitions_count{core=\"0\"} 3\n"), "{page}");
        assert!(page.contains("ringlog_active_controller_count{core=\"0\"} 1\n"), "{page}");
    }
}
