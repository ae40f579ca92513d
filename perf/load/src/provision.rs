//! Creates, describes and deletes the topics of a run, many per request.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;

use client::connection_config::ConnectionConfig;
use client::metadata::{NO_LEADER, NO_LEADER_EPOCH};
use client::setup::{
    LEADERS_TIMEOUT, TIMEOUT_MS, TopicMetadata, TopicSpec, await_topic, configs_by_topic, create_topics,
    delete_topics, describe_topics, grow_topic, leader_retry, topic_configs,
};
use client::{Client, ClientError, granted, refused};
use wire::{ApiKey, ErrorCode, list_offsets};

use super::check::{Retention, TopicRetention};
use super::plan::Plan;
use super::topics::{Topics, TopicsView};

/// The maximum number of metadata records that one request may create. Kafka's controller rejects a request that
/// results in more than 10,000. Each topic, partition and config is one record.
const RECORDS_PER_REQUEST: usize = 9_000;

/// The number of topics per request. It is low enough for a broker that handles topics one at a time to respond
/// within the request timeout.
const TOPICS_PER_REQUEST: usize = 200;

/// An upper bound on the log bytes that a record needs beyond its value: its key and framing, a batch header of its
/// own and a codec's framing.
const RECORD_OVERHEAD_BYTES_MAX: usize = 256;

/// An upper bound on the size of a transaction marker. A partition gets at most one per record.
const MARKER_BYTES_MAX: usize = 128;

/// Creates all of the plan's topics, and fails if any of them already exists. After a failure, deletes only the
/// topics whose creation the broker confirmed.
pub fn create(client: &mut Client, plan: &Plan, stop: &AtomicBool) -> Result<(), ClientError> {
    let mut created = Vec::new();
    let mut by_count: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for (topic, name) in plan.topic_names().into_iter().enumerate() {
        by_count.entry(plan.partition_count(topic)).or_default().push(name);
    }
    let result = by_count
        .iter()
        .try_for_each(|(count, names)| create_each(client, plan, names, *count, stop, &mut created));
    if result.is_err() && !created.is_empty() {
        // Use a new connection, because the failure may have broken the old one.
        let deleted = Client::connect_any(&plan.brokers, &plan.access)
            .and_then(|mut client| delete(&mut client, &created));
        if let Err(error) = deleted {
            eprintln!(
                "warning: up to {} new topics, starting with {}, were left behind: {error}",
                created.len(),
                created[0]
            );
        }
    }
    result
}

fn create_each(
    client: &mut Client,
    plan: &Plan,
    names: &[String],
    partitions: usize,
    stop: &AtomicBool,
    created: &mut Vec<String>,
) -> Result<(), ClientError> {
    let can_grow = client.versions().of(ApiKey::CreatePartitions).is_some();
    let initial = if can_grow { partitions.min(RECORDS_PER_REQUEST) } else { partitions };
    let per_request = RECORDS_PER_REQUEST / (1 + initial + plan.topic_configs.len());
    let spec =
        TopicSpec { partitions: initial as i32, replication: plan.replication, configs: &plan.topic_configs };

    for names in names.chunks(per_request.clamp(1, TOPICS_PER_REQUEST)) {
        create_topics(client, names, spec, Some(stop), created)?;
        for name in names {
            for count in (initial..partitions).step_by(RECORDS_PER_REQUEST) {
                // Wait for leaders first. Until then, the broker may not know the topic and would reject the request
                // that adds partitions.
                await_topic(client, name, Some(count as i32))?;
                grow_topic(
                    client,
                    name,
                    (count + RECORDS_PER_REQUEST).min(partitions) as i32,
                    false,
                    Some(stop),
                )?;
            }
        }
    }
    Ok(())
}

/// Deletes topics. A topic that cannot be deleted does not keep the others from being deleted.
pub fn delete(client: &mut Client, names: &[String]) -> Result<(), ClientError> {
    let mut result = Ok(());
    for names in names.chunks(TOPICS_PER_REQUEST) {
        match delete_topics(client, names) {
            Err(error @ ClientError::Refused { .. }) => result = result.and(Err(error)),
            deleted => deleted?,
        }
    }
    result
}

/// The partition count of existing topics, which must be the same for all of them.
pub fn existing_partitions(client: &mut Client, names: &[String]) -> Result<usize, ClientError> {
    let (described, _) = describe_topics(client, names)?;
    let count = described.first().map_or(0, |topic| topic.leaders.len());
    for (name, topic) in names.iter().zip(&described) {
        granted(format!("cannot describe topic {name}"), topic.error, None)?;
        if topic.leaders.len() != count {
            return Err(wrong_partition_count(name, topic, count));
        }
    }
    Ok(count)
}

/// Fails unless the topics are known not to be compacted. In a compacted topic, the benchmark's records would replace
/// existing records with the same keys.
pub(super) fn check_not_compacted(client: &mut Client, names: &[String]) -> Result<(), ClientError> {
    for name in names {
        let configs = topic_configs(client, name, &["cleanup.policy"])?;
        if configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
            let detail =
                "it is compacted, so test records could replace its records; use another topic".to_owned();
            return Err(refused(format!("cannot load topic {name}"), ErrorCode::InvalidConfig, Some(detail)));
        }
    }
    Ok(())
}

/// Returns the topics' effective cleanup settings, including inherited ones. The plan supplies any setting that the
/// broker does not report.
pub(super) fn retention(client: &mut Client, plan: &Plan, starts: &[i64]) -> Retention {
    let names = plan.topic_names();
    let mut reported = HashMap::new();
    let described = names.chunks(TOPICS_PER_REQUEST).try_for_each(|names| {
        configs_by_topic(client, names, &TopicRetention::CONFIGS).map(|configs| reported.extend(configs))
    });
    if let Err(error) = described {
        eprintln!("note    cannot read the topic's retention ({error}); expired records may count as lost");
    }
    let marker_bytes = if plan.transaction.is_some() { MARKER_BYTES_MAX } else { 0 };
    // Add 1 % to the value size, because a codec can expand incompressible values slightly.
    let record_bytes_max =
        (plan.sizes.max + plan.sizes.max / 100 + RECORD_OVERHEAD_BYTES_MAX + marker_bytes) as u64;
    let topics = names.iter().enumerate().map(|(topic, name)| {
        let configs = plan.topic_configs.iter().cloned().chain(reported.remove(name).unwrap_or_default());
        (
            plan.partition_count(topic),
            TopicRetention::new(&configs.collect(), record_bytes_max, plan.existing_topic),
        )
    });
    Retention::new(topics, starts)
}

/// The log end offsets from the current leaders, or none if they are unavailable.
pub(super) fn final_offsets(plan: &Plan, topics: &Topics) -> Vec<i64> {
    Client::connect_any(&plan.brokers, &plan.access)
        .and_then(|mut client| refresh(&mut client, topics))
        .and_then(|view| end_offsets(&view, &plan.access))
        .unwrap_or_else(|error| {
            eprintln!("note    cannot read the log end offsets ({error}); lost records may count as expired");
            Vec::new()
        })
}

fn wrong_partition_count(name: &str, topic: &TopicMetadata, expected: usize) -> ClientError {
    let detail = format!(
        "it has {} partitions, but every topic of this run must have {expected}",
        topic.leaders.len()
    );
    refused(format!("cannot load topic {name}"), ErrorCode::InvalidPartitions, Some(detail))
}

/// Waits until every partition of the plan's topics has a leader.
pub fn await_leaders(client: &mut Client, plan: &Plan) -> Result<TopicsView, ClientError> {
    let names = plan.topic_names();
    let retry = leader_retry();
    loop {
        let (described, nodes) = describe_topics(client, &names)?;
        let mut pending = None;
        for (index, (name, topic)) in names.iter().zip(&described).enumerate() {
            let partitions = plan.partition_count(index);
            if !is_ready(name, topic, partitions, plan)? {
                pending = Some((name, partitions));
            }
        }
        let Some((name, partitions)) = pending else {
            let ids = described.iter().map(|topic| topic.id);
            let topics = Topics::with_counts(names.into_iter().zip(ids).collect(), |topic| {
                plan.partition_count(topic)
            });
            return Ok(flatten(topics, described, nodes));
        };
        if !retry.wait() {
            let what = format!(
                "topic {name} does not have {partitions} partitions with a leader after {LEADERS_TIMEOUT:?}"
            );
            return Err(refused(what, ErrorCode::LeaderNotAvailable, None));
        }
    }
}

/// Returns whether all of the topic's partitions have a leader. Fails if further waiting cannot help.
fn is_ready(name: &str, topic: &TopicMetadata, partitions: usize, plan: &Plan) -> Result<bool, ClientError> {
    if !plan.existing_topic && topic.error == ErrorCode::UnknownTopicOrPartition {
        return Ok(false);
    }
    topic.check(name)?;
    let count = topic.leaders.len();
    // Too few partitions may be temporary: a large topic is created in steps, and a broker's metadata may lag.
    let may_grow = count < partitions && (!plan.existing_topic || count == 0);
    if count != partitions && !may_grow {
        return Err(wrong_partition_count(name, topic, partitions));
    }
    Ok(count == partitions && !topic.leaders.contains(&NO_LEADER))
}

/// The current leaders of the run's topics.
pub fn refresh(client: &mut Client, topics: &Topics) -> Result<TopicsView, ClientError> {
    let (described, nodes) = describe_topics(client, topics.names())?;
    topics.names().iter().zip(&described).try_for_each(|(name, topic)| topic.check(name))?;
    Ok(flatten(topics.clone(), described, nodes))
}

/// The state of the run's topics during a failover.
#[derive(Debug)]
pub(super) struct CurrentTopics {
    pub(super) view: TopicsView,
    /// The partitions of the topics that the broker does not know, indexed across all topics.
    pub(super) unknown_partitions: Vec<usize>,
}

/// Like [`refresh`], but a topic that no longer exists is a result rather than an error.
pub(super) fn current_topics(client: &mut Client, topics: &Topics) -> Result<CurrentTopics, ClientError> {
    let (described, nodes) = describe_topics(client, topics.names())?;

    let mut unknown_partitions = Vec::new();
    for (index, topic) in described.iter().enumerate() {
        if topic.error == ErrorCode::UnknownTopicOrPartition {
            let partitions = 0..topics.partition_count(index) as i32;
            unknown_partitions.extend(partitions.filter_map(|partition| topics.flat(index, partition)));
        } else {
            topic.check(topics.name(index))?;
        }
    }
    Ok(CurrentTopics { view: flatten(topics.clone(), described, nodes), unknown_partitions })
}

fn flatten(topics: Topics, described: Vec<TopicMetadata>, nodes: HashMap<i32, String>) -> TopicsView {
    let mut leaders = Vec::new();
    let mut leader_epochs = Vec::new();
    for (index, topic) in described.into_iter().enumerate() {
        let end = leaders.len() + topics.partition_count(index);

        leaders.extend(topic.leaders);
        leaders.resize(end, NO_LEADER);

        leader_epochs.extend(topic.leader_epochs);
        leader_epochs.resize(end, NO_LEADER_EPOCH);
    }
    TopicsView { topics, leaders, leader_epochs, nodes }
}

/// Returns the high watermark of each partition, indexed across all topics. Follows leader changes and waits for
/// leaders that are not ready.
pub fn end_offsets(view: &TopicsView, access: &ConnectionConfig) -> Result<Vec<i64>, ClientError> {
    offsets(view, access, list_offsets::LATEST)
}

/// Like [`end_offsets`], but returns the first offset on each leader's disk.
pub(super) fn local_start_offsets(
    view: &TopicsView,
    access: &ConnectionConfig,
) -> Result<Vec<i64>, ClientError> {
    offsets(view, access, list_offsets::EARLIEST_LOCAL)
}

fn offsets(view: &TopicsView, access: &ConnectionConfig, timestamp: i64) -> Result<Vec<i64>, ClientError> {
    let retry = leader_retry();
    let brokers: Vec<String> = view.nodes.values().cloned().collect();
    let mut view = view.clone();
    let mut found = vec![None; view.leaders.len()];
    loop {
        for node in view.nodes.keys() {
            match list_from_leader(&view, *node, access, timestamp, &mut found) {
                Err(error) if error.is_connection() && !retry.is_expired() => {}
                listed => listed?,
            }
        }
        let Some(missing) = found.iter().position(Option::is_none) else {
            return Ok(found.into_iter().flatten().collect());
        };
        if !retry.wait() {
            return Err(no_offset(&view.topics, missing, ErrorCode::LeaderNotAvailable));
        }
        view = refresh(&mut Client::connect_any(&brokers, access)?, &view.topics)?;
    }
}

fn no_offset(topics: &Topics, flat: usize, code: ErrorCode) -> ClientError {
    let (topic, partition) = topics.locate(flat);
    let what = format!("cannot list the offsets of partition {partition} of topic {}", topics.name(topic));
    refused(what, code, None)
}

/// Fills in the missing offsets of the partitions that one broker leads.
fn list_from_leader(
    view: &TopicsView,
    node: i32,
    access: &ConnectionConfig,
    timestamp: i64,
    found: &mut [Option<i64>],
) -> Result<(), ClientError> {
    let missing = (0..found.len()).filter(|flat| view.leaders[*flat] == node && found[*flat].is_none());
    let grouped = view.topics.group(missing.map(|flat| (flat, timestamp)), |partition_index, timestamp| {
        list_offsets::Partition { partition_index, timestamp, ..Default::default() }
    });
    if grouped.is_empty() {
        return Ok(());
    }
    let topic = |(topic, partitions)| list_offsets::Topic { name: view.topics.name(topic), partitions };
    let topics = grouped.into_iter().map(topic).collect();
    let request =
        list_offsets::Request { replica_id: -1, isolation_level: 0, topics, timeout_ms: TIMEOUT_MS };
    let mut client = Client::connect(&view.nodes[&node], access)?;
    let response: list_offsets::Response<'_> = client.call(&request)?;
    for listed in &response.topics {
        let topic = view.topics.find(&listed.name, Default::default());
        for partition in &listed.partitions {
            let Some(flat) = topic.and_then(|t| view.topics.flat(t, partition.partition_index)) else {
                continue;
            };
            match partition.error_code {
                ErrorCode::None => found[flat] = Some(partition.offset),
                code if code.is_retriable() => {}
                code => return Err(no_offset(&view.topics, flat, code)),
            }
        }
    }
    Ok(())
}
