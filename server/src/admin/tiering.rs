//! The metrics and health warnings of tiered storage.
//!
//! Only a partition's leader reports its remote size and upload lag, so a sum over the brokers counts each byte once.

use std::collections::BTreeMap;
use std::fmt::Write;

use engine::node::limits::TOPIC_SERIES_MAX;
use engine::node::{TierStats, TieringStatus};
use engine::telemetry::escape_label;

use super::core_metrics::family;
use super::state::CoreReport;
use super::topics::TopicStats;

/// The upload lag above which the health check warns. The alert `RinglogUploadsBehind` has the same threshold.
const UPLOAD_LAG_SECONDS_MAX: u64 = 300;

/// A core metric's name, type, description and value.
type CoreMetric = (&'static str, &'static str, &'static str, fn(&TieringStatus) -> u64);

const CORE: &[CoreMetric] = &[
    (
        "tiering_upload_lag_bytes",
        "gauge",
        "Size of the closed segments that await their upload, in the partitions that the shard leads.",
        |s| s.upload_lag_bytes,
    ),
    (
        "tiering_upload_lag_seconds",
        "gauge",
        "How long the oldest closed segment has awaited its upload.",
        |s| s.upload_lag_seconds,
    ),
    ("tiering_uploaded_bytes_total", "counter", "Bytes written to the bucket.", |s| s.bucket.uploaded_bytes),
    ("tiering_downloaded_bytes_total", "counter", "Bytes read from the bucket.", |s| {
        s.bucket.downloaded_bytes
    }),
    ("tiering_deleted_objects_total", "counter", "Objects deleted from the bucket.", |s| {
        s.bucket.deleted_objects
    }),
    ("tiering_failed_requests_total", "counter", "Requests to the bucket that failed.", |s| {
        s.bucket.failed_requests
    }),
    (
        "tiering_unreadable_objects_total",
        "counter",
        "Remote reads that failed because of a missing or corrupt object, or a gap between objects.",
        |s| s.bucket.unreadable_objects,
    ),
    (
        "tiering_deletion_blocked",
        "gauge",
        "1 while no objects are deleted because a copy of the cluster has written to the bucket.",
        |s| s.is_deletion_blocked.into(),
    ),
    (
        "tiering_store_unusable",
        "gauge",
        "1 while tiered storage is in use but the broker has no bucket, or cannot read the cluster's marker in it.",
        |s| s.is_store_unusable.into(),
    ),
];

/// A metric of a tiered topic: its name, its description and one partition's value.
type TopicMetric = (&'static str, &'static str, fn(&TierStats) -> u64);

const TOPIC: [TopicMetric; 2] = [
    (
        "topic_remote_bytes",
        "Size in the bucket of a tiered topic's partitions that this broker leads.",
        |tier| tier.remote_bytes,
    ),
    (
        "topic_upload_lag_bytes",
        "Size of a tiered topic's closed segments that this broker has yet to upload.",
        |tier| tier.upload_lag.bytes,
    ),
];

pub(super) fn render(out: &mut String, cores: &[CoreReport], topics: &BTreeMap<&str, TopicStats>) {
    for (name, kind, doc, value) in CORE {
        family(out, name, kind, doc);
        for (id, report) in cores.iter().enumerate() {
            let _ = writeln!(out, "ringlog_{name}{{core=\"{id}\"}} {}", value(&report.tiering));
        }
    }
    render_requests(out, cores);
    let doc =
        "Size in the bucket of the partitions that this broker leads, without objects that await deletion.";
    family(out, "tiering_remote_bytes", "gauge", doc);
    let bytes: u64 = topics.values().flat_map(|topic| &topic.tiers).map(|tier| tier.remote_bytes).sum();
    let _ = writeln!(out, "ringlog_tiering_remote_bytes{{}} {bytes}");
    for (name, doc, value) in TOPIC {
        family(out, name, "gauge", doc);
        for (topic, stats) in
            topics.iter().take(TOPIC_SERIES_MAX).filter(|(_, stats)| !stats.tiers.is_empty())
        {
            let sum: u64 = stats.tiers.iter().map(value).sum();
            let _ = writeln!(out, "ringlog_{name}{{topic=\"{}\"}} {sum}", escape_label(topic));
        }
    }
}

fn render_requests(out: &mut String, cores: &[CoreReport]) {
    let name = "tiering_requests_total";
    family(out, name, "counter", "Requests to the bucket, by operation: put, get, list or delete.");
    for (id, report) in cores.iter().enumerate() {
        let bucket = &report.tiering.bucket;
        for (operation, count) in [
            ("put", bucket.put_requests),
            ("get", bucket.get_requests),
            ("list", bucket.list_requests),
            ("delete", bucket.delete_requests),
        ] {
            let _ = writeln!(out, "ringlog_{name}{{core=\"{id}\",operation=\"{operation}\"}} {count}");
        }
    }
}

/// Writes one line per problem. None of them fails the health check, because the broker still serves its local logs.
pub(super) fn write_warnings(out: &mut String, cores: &[CoreReport]) {
    let statuses = || cores.iter().map(|core| &core.tiering);
    if statuses().any(|status| status.is_store_unusable) {
        out.push_str("warning: this broker cannot use the bucket, so tiered topics accumulate on its disk: check tiering.url and see the broker log\n");
    }
    let seconds = statuses().map(|status| status.upload_lag_seconds).max().unwrap_or(0);
    if seconds > UPLOAD_LAG_SECONDS_MAX {
        let mib = statuses().map(|status| status.upload_lag_bytes).sum::<u64>().div_ceil(1 << 20);
        let _ = writeln!(
            out,
            "warning: uploads to the bucket lag by {seconds} s and {mib} MiB: see the broker log"
        );
    }
    let unreadable: u64 = statuses().map(|status| status.bucket.unreadable_objects).sum();
    if unreadable > 0 {
        let _ = writeln!(
            out,
            "warning: {unreadable} reads have found a missing or corrupt object in the bucket since the broker started: the broker log names the objects"
        );
    }
    if statuses().any(|status| status.is_deletion_blocked) {
        out.push_str("warning: no objects are deleted from the bucket, because a copy of this cluster has written to it: see the broker log\n");
    }
}

#[cfg(test)]
mod tests {
    use engine::node::UploadLag;

    use super::*;

    #[test]
    fn only_tiered_topics_have_series_and_their_partitions_are_summed() {
        let tier = TierStats {
            remote_bytes: 100,
            upload_lag: UploadLag { bytes: 7, seconds: 1 },
            ..TierStats::default()
        };
        let tiered =
            |partitions| TopicStats { tiers: vec![tier.clone(); partitions], ..TopicStats::default() };
        let topics = BTreeMap::from([("a", tiered(2)), ("b", tiered(1)), ("plain", tiered(0))]);
        let mut cores = vec![CoreReport::default(); 2];
        cores[1].tiering.bucket.get_requests = 5;
        cores[1].tiering.is_store_unusable = true;
        let mut page = String::new();
        render(&mut page, &cores, &topics);
        for line in [
            "ringlog_tiering_remote_bytes{} 300",
            "ringlog_topic_remote_bytes{topic=\"a\"} 200",
            "ringlog_topic_upload_lag_bytes{topic=\"a\"} 14",
            "ringlog_tiering_requests_total{core=\"1\",operation=\"get\"} 5",
            "ringlog_tiering_store_unusable{core=\"1\"} 1",
            "ringlog_tiering_deletion_blocked{core=\"1\"} 0",
        ] {
            assert!(page.contains(&format!("{line}\n")), "{line} is not in {page}");
        }
        assert!(!page.contains("plain"), "{page}");
    }
}
