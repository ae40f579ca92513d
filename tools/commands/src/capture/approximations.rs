//! Lists the ways in which replaying the generated workload file differs from the captured load.

use std::collections::HashMap;

use load::plan::PARTITIONS_MAX;
use load::stamp::STAMP_BYTES;
use text::units::{counted, percent, significant};

use super::activity::{Notes, Observation};
use super::model::{ASSUMED_RECORD_BYTES, TOPICS_MAX, TopicModel, Workload};
use super::sample::PRODUCERS_MAX;

/// The smallest relative difference between the replay and the captured load that is reported.
const TOLERANCE: f64 = 0.05;

/// The largest sampling error of a byte rate that is not reported.
const BYTE_RATE_TOLERANCE: f64 = 0.15;

/// The number of sampled batches that a reliable estimate needs. With fewer batches, the mean batch size is often off
/// by more than 10 %.
const BATCHES_MIN: u64 = 30;

/// Returns one line for each way in which the replay differs from the captured load, starting with those that are
/// specific to this capture.
pub(super) fn list(seen: &Observation, workload: &Workload<'_>) -> Vec<String> {
    let mut notes = Notes::default();
    let mut topics_by_producer = HashMap::<i64, usize>::new();
    for id in workload.topics.iter().flat_map(|topic| &topic.source.sample.producer_ids) {
        *topics_by_producer.entry(*id).or_default() += 1;
    }
    for topic in &workload.topics {
        if topic.source.sample.producer_ids.iter().any(|id| topics_by_producer[id] > 1) {
            notes.add("The request rate may be too high, because a producer of several topics becomes one producer per topic", topic.name);
        }
        for statement in of_topic(topic, seen, workload) {
            notes.add(statement, topic.name);
        }
    }
    let omitted_rate: f64 = workload.omitted.iter().map(|topic| topic.rates.records).sum();
    let omitted = format!(
        "A workload holds {TOPICS_MAX} topics and {PARTITIONS_MAX} partitions, so topics with {} of the records were left out",
        percent(omitted_rate / (omitted_rate + workload.total.records))
    );
    workload.omitted.iter().for_each(|topic| notes.add(&omitted, topic.name));
    let mut lines = [seen.problems.lines(), notes.lines()].concat();
    lines.extend(transactions(workload));
    lines.extend(idle_consumers(workload));
    let sessions = "Consumers use fetch sessions, as in Java (for librdkafka, remove fetch-sessions).";
    lines.extend(workload.uses_fetch_sessions().then(|| sessions.to_owned()));
    lines.extend([consumers(seen, workload), rate(seen)]);
    lines.extend(
        [
            "Values are synthetic, and latency excludes linger time.",
            "Batches keep their captured sizes unless they wait for a busy connection; then they grow up to batch-size, which is an estimate.",
            "Topic settings, acks and idempotence are not captured; the replay uses the defaults.",
            "Brokers hide topics and groups on which you lack the Describe permission.",
        ]
        .map(str::to_owned),
    );
    lines
}

fn of_topic(topic: &TopicModel<'_>, seen: &Observation, workload: &Workload<'_>) -> Vec<String> {
    let (source, sample) = (topic.source, &topic.source.sample);
    let mut found = Vec::new();
    let mut note = |applies: bool, statement: &str| found.extend(applies.then(|| statement.to_owned()));
    note(
        source.partitions.len() < source.partition_count,
        "Partitions whose end offset was never available count as idle",
    );
    note(
        source
            .partitions
            .values()
            .any(|partition| partition.observed_s() < seen.seconds * (1.0 - TOLERANCE) - 0.5),
        "Some partitions were visible for only part of the capture, and their rates are from that part",
    );
    note(topic.is_idle(), "Idle topics are created but get no load");
    note(
        source.replicas != workload.replicas,
        &format!("The replication factor becomes {}, that of the busiest topic", workload.replicas),
    );
    note(
        !topic.is_idle() && sample.batches_read == 0,
        &format!(
            "No records were sampled, so uncompressed records of {ASSUMED_RECORD_BYTES} bytes are assumed"
        ),
    );
    if sample.batches_read == 0 {
        return found;
    }
    note(
        sample.batches_read < BATCHES_MIN,
        &format!("Sizes come from fewer than {BATCHES_MIN} batches (raise --duration or --max-bytes)"),
    );
    note(
        sample.size_error() > BYTE_RATE_TOLERANCE,
        &format!(
            "Record sizes vary so much that the byte rate may be off by more than {} (raise --max-bytes)",
            percent(BYTE_RATE_TOLERANCE)
        ),
    );
    note(sample.has_keys_or_headers, "Keys and headers are replayed as part of the value");
    note(
        sample.padding_bytes > TOLERANCE * sample.record_bytes,
        &format!("Records below {STAMP_BYTES} bytes are padded, which raises the byte rate"),
    );
    note(
        sample.codec().1 < 1.0 - TOLERANCE,
        "Mixed compression is replayed with one codec at the overall ratio",
    );
    note(
        sample.anonymous_batches > 0.0,
        "The number of producers without idempotence is estimated from the batch rate",
    );
    note(
        topic.profile.producers == PRODUCERS_MAX,
        &format!("Producers are limited to {PRODUCERS_MAX} per topic"),
    );
    let (replayed, wanted) = (topic.replayed_ratio, topic.rates.compression_ratio());
    note(
        (replayed / wanted - 1.0).abs() > TOLERANCE,
        &format!(
            "The compression ratio will be about {} instead of {}",
            significant(replayed),
            significant(wanted)
        ),
    );
    found.extend(requests(topic));
    found
}

/// Names the assumption behind a topic's request rate, if it can be wrong by more than a factor of two.
fn requests(topic: &TopicModel<'_>) -> Option<String> {
    let assumption = match topic.open_batches {
        None if topic.profile.partitions > 2 => {
            "may be too high, because the timestamps do not show which batches were sent together".to_owned()
        }
        Some(3..) if topic.profile.burst_batches > 1 => {
            "assumes that batches share requests, as in Java (for librdkafka, remove burst-batches)"
                .to_owned()
        }
        Some(open @ 3..) => {
            format!("assumes one batch per request, as in librdkafka (for Java, add burst-batches = {open})")
        }
        _ => return None,
    };
    Some(format!("The request rate {assumption}"))
}

fn transactions(workload: &Workload<'_>) -> Option<String> {
    let fraction = workload.total.transactional_records / workload.total.records;
    let replay = match workload.transaction_ms {
        Some(ms) => {
            format!("In the replay, all producers commit every {ms} ms (an estimate) and never abort")
        }
        None => "The replay uses no transactions".to_owned(),
    };
    (fraction > 0.0).then(|| format!("{} of the records were transactional. {replay}.", percent(fraction)))
}

fn consumers(seen: &Observation, workload: &Workload<'_>) -> String {
    let Some(consumers) = &workload.consumers else {
        return "No group was seen reading the active topics, so the replay only produces; add consumers with --mode both."
            .to_owned();
    };
    format!(
        "{} read the average byte {} times. The replay reads all topics with {} of {}.",
        counted(seen.groups.len() as u64, "group"),
        significant(consumers.fan_out),
        counted(consumers.groups as u64, &format!("{} group", consumers.protocol)),
        counted(consumers.members as u64, "member"),
    )
}

fn idle_consumers(workload: &Workload<'_>) -> Option<String> {
    let consumers = workload.consumers.as_ref().filter(|consumers| consumers.protocol != "share")?;
    let active = workload.topics.iter().filter(|topic| !topic.is_idle());
    let partitions: usize = active.map(|topic| topic.profile.partitions).sum();
    (partitions < consumers.members).then(|| {
        format!(
            "At most {partitions} of each group's {} consumers will get records, because the active topics \
             have no more partitions.",
            consumers.members
        )
    })
}

fn rate(seen: &Observation) -> String {
    let peak = seen.peak_rate / seen.topics.values().flat_map(|topic| topic.rates()).sum::<f64>();
    if peak > 1.0 + TOLERANCE {
        format!(
            "The replay has a steady rate. The source's busiest interval had {} times that rate.",
            significant(peak)
        )
    } else {
        "The replay has a steady rate, without the source's short bursts.".to_owned()
    }
}
