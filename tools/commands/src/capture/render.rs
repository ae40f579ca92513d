//! The workload file, and the summary as a table or JSON.

use std::path::Path;

use load::plan::Sizes;
use load::profile::Distribution;
use serde_json::{Value, json};
use text::printable::printable;
use text::quantity::{CodecArg, SizeRange};
use text::{calendar, units};

use super::activity::Observation;
use super::model::{BATCH_BYTES_DEFAULT_MAX, Rates, TopicModel, Workload};
use crate::{output, table::table};

/// The maximum number of topics in the summary table, which shows the busiest ones. The workload file and the JSON
/// output list all topics.
const ROWS_MAX: usize = 20;

/// Formats a number with at least three significant digits, so that a small weight is not rounded to 0.
fn number(value: f64) -> String {
    let decimals = if value > 0.0 { (2.0 - value.log10().floor()) as usize } else { 0 };
    format!("{value:.decimals$}")
}

fn classes(distribution: &Distribution) -> String {
    let range = |Sizes { min, max }| SizeRange { min: min as u64, max: max as u64 };
    match &distribution.0[..] {
        [only] => range(only.sizes).to_string(),
        all => all
            .iter()
            .map(|class| format!("{}:{}", range(class.sizes), number(class.weight)))
            .collect::<Vec<_>>()
            .join(","),
    }
}

fn extent(seen: &Observation) -> String {
    let batches = seen.topics.values().map(|topic| topic.sample.batches_read).sum();
    format!(
        "Watched for {:.1} s and read {}. Batches sampled: {}.",
        seen.seconds,
        units::bytes(seen.bytes_read),
        units::grouped(batches)
    )
}

/// The text of the workload file.
pub(super) fn file(seen: &Observation, workload: &Workload<'_>, notes: &[String]) -> String {
    let mut lines = vec![
        format!("# Written by `ringlog bench capture`. {}", extent(seen)),
        "# A replay creates and deletes its own topics. The source's topic names are only comments."
            .to_owned(),
        "#\n# Approximations:".to_owned(),
    ];
    lines.extend(notes.iter().map(|note| format!("# - {note}")));
    lines.extend([
        format!("\nabout = \"Captured on {}\"", calendar::utc(load::clock::wall_ms() as u64)),
        format!("rate = {}", number(workload.total.records)),
        format!("replication-factor = {}", workload.replicas),
        format!(
            "batch-size = {} # an estimate; waiting batches grow up to this uncompressed size",
            workload.batch_bytes
        ),
        "request-size = \"1MiB\"".to_owned(),
    ]);
    lines.extend(workload.transaction_ms.map(|ms| format!("transactional = \"{ms}ms\"")));
    match &workload.consumers {
        None => lines.push("mode = \"produce\"".to_owned()),
        Some(consumers) => lines.extend([
            format!("groups = {}", consumers.groups),
            format!("consumers = {}", consumers.members),
            format!("group-protocol = \"{}\"", consumers.protocol),
        ]),
    }
    lines.extend(workload.uses_fetch_sessions().then(|| "fetch-sessions = true".to_owned()));
    if workload.batch_bytes > BATCH_BYTES_DEFAULT_MAX {
        let limit = workload.batch_bytes + workload.batch_bytes / 20;
        lines.push(format!("\n[topic-config]\n\"max.message.bytes\" = {limit}"));
    }
    lines.extend(workload.topics.iter().flat_map(topic_profile));
    lines.join("\n") + "\n"
}

fn topic_profile(topic: &TopicModel<'_>) -> Vec<String> {
    let profile = &topic.profile;
    let mut lines = vec![
        format!("\n# {}, read by {}", printable(topic.name), units::counted(topic.groups as u64, "group")),
        "[[topic-profile]]".to_owned(),
        format!("partitions = {}", profile.partitions),
        format!("weight = {}", number(profile.weight)),
    ];
    if topic.is_idle() {
        return lines;
    }
    if !profile.partition_weights.is_empty() {
        let weights: Vec<String> = profile.partition_weights.iter().copied().map(number).collect();
        lines.push(format!("partition-weights = [{}]", weights.join(", ")));
    }
    lines.push(format!("producers = {}", profile.producers));
    lines.push(format!("record-size = \"{}\"", classes(&profile.sizes)));
    lines.extend(
        profile.batch_records.iter().map(|records| format!("batch-records = \"{}\"", classes(records))),
    );
    if profile.burst_batches > 1 {
        lines.push(format!("burst-batches = {}", profile.burst_batches));
    }
    lines.push(format!("compression = \"{}\"", CodecArg(profile.codec)));
    lines.extend(profile.random_share.map(|share| format!("random-share = {share}")));
    lines
}

fn codec(topic: &TopicModel<'_>) -> Option<String> {
    (topic.rates.batches > 0.0).then(|| CodecArg(topic.profile.codec).to_string())
}

fn row(
    name: &str,
    partitions: usize,
    skew: f64,
    rates: Rates,
    codec: Option<String>,
    groups: usize,
) -> Vec<String> {
    let known = |is_known: bool, text: String| if is_known { text } else { "-".to_owned() };
    let sampled = |text| known(rates.batches > 0.0, text);
    vec![
        name.to_owned(),
        partitions.to_string(),
        known(skew.is_finite(), format!("{skew:.2}")),
        number(rates.records),
        sampled(number(rates.record_bytes / 1e6)),
        sampled(units::bytes((rates.record_bytes / rates.sampled_records).round() as u64)),
        sampled(units::bytes((rates.stored_bytes / rates.batches).round() as u64)),
        codec.unwrap_or_else(|| "-".to_owned()),
        sampled(format!("{:.2}", rates.compression_ratio())),
        groups.to_string(),
    ]
}

pub(super) fn print_text(seen: &Observation, workload: &Workload<'_>, notes: &[String], path: &Path) {
    let topics = &workload.topics;
    let shown = topics.iter().take(ROWS_MAX);
    let mut rows: Vec<_> =
        shown.map(|t| row(t.name, t.profile.partitions, t.skew, t.rates, codec(t), t.groups)).collect();
    if topics.len() > 1 {
        let partitions = topics.iter().map(|topic| topic.profile.partitions).sum();
        let name = format!("all {} topics", topics.len());
        rows.push(row(&name, partitions, f64::NAN, workload.total, None, seen.groups.len()));
    }
    let heads =
        ["TOPIC", "PARTITIONS", "SKEW", "RECORDS/S", "MB/S", "RECORD", "BATCH", "CODEC", "RATIO", "GROUPS"];
    let path = printable(&text::shell::quoted(&path.to_string_lossy()));
    text::terminal::print(&format!(
        "{}\n{}\n\nApproximations:\n- {}\n\nWrote {path}. Replay it on a local broker, or add --brokers:\n  ringlog bench --workload {path}\n",
        table(&heads, &rows),
        extent(seen),
        notes.join("\n- "),
    ));
}

/// Converts traffic rates to JSON. Unknown values become `null`.
fn figures(rates: Rates) -> Value {
    let is_known = rates.batches > 0.0 || rates.records == 0.0;
    json!({
        "records_per_s": rates.records,
        "bytes_per_s": is_known.then_some(rates.record_bytes),
        "stored_bytes_per_s": is_known.then_some(rates.stored_bytes),
        "record_bytes": rates.record_bytes / rates.sampled_records,
        "batch_bytes": rates.stored_bytes / rates.batches,
        "compression_ratio": rates.compression_ratio(),
    })
}

pub(super) fn print_json(seen: &Observation, workload: &Workload<'_>, notes: &[String], path: &Path) {
    let topic = |topic: &TopicModel<'_>| {
        json!({
            "topic": topic.name,
            "partitions": topic.profile.partitions,
            "skew": topic.skew,
            "compression": codec(topic),
            "groups": topic.groups,
            "traffic": figures(topic.rates),
        })
    };
    output::print_json([
        ("file", path.to_string_lossy().into()),
        ("seconds", seen.seconds.into()),
        ("bytes_read", seen.bytes_read.into()),
        ("groups", seen.groups.len().into()),
        ("traffic", figures(workload.total)),
        ("topics", workload.topics.iter().map(topic).collect()),
        ("approximations", notes.into()),
    ]);
}
