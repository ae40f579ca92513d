//! Admin clients that create the initial topics and a topic for a joining broker, and delete records.

use std::rc::Rc;
use std::time::Duration;

use base::Offset;
use engine::node::OFFSETS_TOPIC;
use sim_machine::random::Random;
use wire::{
    ErrorCode, Message, Reader, create_topics, delete_records, find_coordinator,
    incremental_alter_configs as alter,
};

use super::brokers::{Brokers, id};
use super::features::Feature;
use super::ledger::Partition;
use super::plan::{Plan, Topic};
use super::transactor;
use crate::node::Connection;
use crate::run::topic::CheckResult;

/// The interval at which to check whether the new broker has joined.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The name of the topic that allows unclean leader election.
pub(super) const LOSSY: &str = "lossy";

/// Returns the values of `min.insync.replicas` and `segment.ms`.
fn settings(topic: &Topic) -> [String; 2] {
    [topic.in_sync_min.to_string(), topic.segment_ms.to_string()]
}

fn configs(settings: &[String; 2]) -> Vec<create_topics::TopicConfig<'_>> {
    let named = ["min.insync.replicas", "segment.ms"].into_iter().zip(settings);
    named.map(|(name, value)| config(name, value)).collect()
}

pub(super) fn config<'a>(name: &'a str, value: &'a str) -> create_topics::TopicConfig<'a> {
    create_topics::TopicConfig { name, value: Some(value) }
}

/// Builds the CreateTopics entry for a topic, with the given brokers as the replicas of each partition.
pub(super) fn assigned(
    name: &str,
    partitions: impl IntoIterator<Item = Vec<usize>>,
) -> create_topics::Topic<'_> {
    let assignments = partitions.into_iter().zip(0..).map(|(replicas, partition_index)| {
        let broker_ids = replicas.into_iter().map(|broker| id(broker).0).collect();
        create_topics::ReplicaAssignment { partition_index, broker_ids }
    });
    let assignments = assignments.collect();
    create_topics::Topic {
        name,
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        configs: Vec::new(),
    }
}

/// Creates `topics` and the additional topics that the plan needs.
pub(super) async fn create_first(
    brokers: &Brokers,
    plan: &Plan,
    topics: &[Topic],
    mut random: Random,
) -> CheckResult {
    let mut connection = brokers.connect(random.index(plan.first), &mut random).ok_or("nobody serves")?;
    let names: Vec<_> =
        topics.iter().enumerate().map(|(n, topic)| (format!("t{n}"), settings(topic))).collect();
    let topics = topics.iter().zip(&names).map(|(topic, (name, settings))| create_topics::Topic {
        name,
        num_partitions: topic.partitions,
        replication_factor: topic.replicas,
        configs: configs(settings),
        ..Default::default()
    });
    // This topic has `min.insync.replicas=1`, so keep its replicas off the broker whose data the run may destroy.
    let first = plan.victim.map_or_else(|| random.index(plan.first), |victim| victim + 1);
    let mut lossy = assigned(LOSSY, [[first, first + 1].map(|broker| broker % plan.first).to_vec()]);
    lossy.configs =
        vec![config("unclean.leader.election.enable", "true"), config("min.insync.replicas", "1")];
    let keyed = plan.keyed.map(|topic| (topic, settings(&topic)));
    let keyed = keyed.as_ref().map(|(topic, settings)| {
        // Usually give all partitions the same leader, so that they receive their transaction markers in one request.
        let (first, stride) = (random.index(plan.first), usize::from(random.index(3) == 0));
        let replicas =
            |index| (0..topic.replicas as usize).map(|n| (first + index * stride + n) % plan.first).collect();
        let mut keyed = assigned(transactor::TOPIC, (0..topic.partitions as usize).map(replicas));
        let policy = match (plan.has(Feature::Compaction), plan.has(Feature::DeleteRecords)) {
            (true, true) => "compact,delete",
            (true, false) => "compact",
            (false, _) => "delete",
        };
        keyed.configs = configs(settings);
        keyed.configs.push(config("cleanup.policy", policy));
        keyed
    });
    let others = [plan.ruin.map(|_| lossy), keyed];
    let topics = topics.chain(others.into_iter().flatten()).collect();
    create(brokers, &mut connection, topics).await
}

/// Creates topics in a cluster without faults.
pub(super) async fn create(
    brokers: &Brokers,
    connection: &mut Connection,
    topics: Vec<create_topics::Topic<'_>>,
) -> CheckResult {
    let request = create_topics::Request { topics, timeout_ms: 30_000, ..Default::default() };
    let body = brokers.call(connection, 7, &request).await.ok_or("no topic is created")?;
    let response = create_topics::Response::decode(7, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    match response.topics.iter().find(|topic| topic.error_code != ErrorCode::None) {
        Some(topic) => Err(format!("{} is not created: {:?}", topic.name, topic.error_code)),
        None => Ok(()),
    }
}

/// Waits until the joining broker is live, then creates a topic with a replica on that broker. The other replicas may
/// be down.
pub(super) async fn create_late(brokers: &Brokers, name: &str, topic: Topic, mut random: Random) {
    const VERSION: i16 = 7;
    loop {
        brokers.world.sleep(LOOK_EVERY).await;
        if !brokers.newest().is_some_and(|image| image.is_live(id(brokers.count - 1))) {
            continue;
        }
        let Some(mut connection) = brokers.connect(random.index(brokers.count), &mut random) else {
            continue;
        };
        // The joining broker is the last one. Two other brokers also get replicas.
        let (joiner, first) = (brokers.count - 1, random.index(brokers.count - 1));
        let mut replicas = [first, (first + 1) % joiner, joiner];
        replicas.rotate_left(random.index(3));
        let settings = settings(&topic);
        let asked =
            create_topics::Topic { configs: configs(&settings), ..assigned(name, [replicas.to_vec()]) };
        let request =
            create_topics::Request { topics: vec![asked], timeout_ms: 30_000, ..Default::default() };
        // Ignore the response, because the metadata shows whether the topic was created.
        let _ = brokers.call(&mut connection, VERSION, &request).await;
        connection.close();
        if brokers.newest().is_some_and(|image| image.topic(name).is_some()) {
            return;
        }
    }
}

/// Checks that a topic can have a replica on every broker, although machine `absent` is down.
pub(super) async fn check_creation_without(
    brokers: &Brokers,
    absent: usize,
    random: &mut Random,
) -> CheckResult {
    const VERSION: i16 = 7;
    let replication_factor = brokers.count as i16;
    let topic = create_topics::Topic {
        name: "everywhere",
        num_partitions: 1,
        replication_factor,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 30_000, validate_only: true };
    let body = brokers.request((absent + 1) % brokers.count, (VERSION, &request), random).await;
    // A missing response is not a failure, because the quorum may still be electing a controller.
    let Some(body) = body else { return Ok(()) };
    let response =
        create_topics::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    match response.topics.first().ok_or("the response lacks the topic")?.error_code {
        ErrorCode::None => Ok(()),
        code if code.is_retriable() => Ok(()),
        code => Err(format!("CreateTopics failed with {code:?} while machine {absent} is down")),
    }
}

/// Triggers the creation of the coordinators' internal topics by looking up a coordinator of each kind.
pub(super) async fn create_internal(brokers: &Brokers, partitions: &[Rc<Partition>], mut random: Random) {
    for partition in partitions {
        let key_type = match partition.topic == OFFSETS_TOPIC {
            true => find_coordinator::KEY_GROUP,
            false => find_coordinator::KEY_TRANSACTION,
        };
        while transactor::coordinator(brokers, (key_type, "any"), &mut random).await.is_none() {
            brokers.world.sleep(LOOK_EVERY).await;
        }
    }
}

/// Changes a group's settings in a cluster without faults.
pub(super) async fn set_group_configs(
    brokers: &Brokers,
    group: &str,
    values: &[(&str, String)],
    random: &mut Random,
) -> CheckResult {
    const VERSION: i16 = 1;
    let configs = values.iter().map(|(name, value)| alter::AlterableConfig {
        name,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    });
    let resource_type = wire::describe_configs::RESOURCE_GROUP;
    let resource = alter::Resource { resource_type, resource_name: group, configs: configs.collect() };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    let body = brokers.request(0, (VERSION, &request), random).await.ok_or("altering the group timed out")?;
    let response = alter::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    match response.responses.first() {
        Some(result) if result.error_code == ErrorCode::None => Ok(()),
        result => Err(format!("the settings of group {group} were refused: {result:?}")),
    }
}

/// Sets `flush.messages` of a partition's topic. Returns whether the change was acknowledged.
pub(super) async fn set_flush_messages(
    brokers: &Brokers,
    partition: &Partition,
    messages: u64,
    random: &mut Random,
) -> Result<bool, String> {
    let value = messages.to_string();
    let is_acknowledged =
        set_topic_config(brokers, &partition.topic, ("flush.messages", &value), random).await?;
    brokers.story.borrow_mut().altered += u64::from(is_acknowledged);
    Ok(is_acknowledged)
}

/// Changes one setting of a topic through any broker. Returns whether the change was acknowledged.
pub(super) async fn set_topic_config(
    brokers: &Brokers,
    topic: &str,
    (name, value): (&str, &str),
    random: &mut Random,
) -> Result<bool, String> {
    const VERSION: i16 = 1;
    const TOPIC_RESOURCE: i8 = 2;
    brokers.trace(|| format!("{topic}: {name}={value}"));

    let config = alter::AlterableConfig { name, config_operation: alter::OPERATION_SET, value: Some(value) };
    let resource =
        alter::Resource { resource_type: TOPIC_RESOURCE, resource_name: topic, configs: vec![config] };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    let Some(body) = brokers.request(random.index(brokers.count), (VERSION, &request), random).await else {
        return Ok(false);
    };
    let response = alter::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    match response.responses.first().ok_or("the response lacks the topic")?.error_code {
        ErrorCode::None => Ok(true),
        code if code.is_retriable() => Ok(false),
        code => Err(format!("setting {name} failed with {code:?}")),
    }
}

/// Sends DeleteRecords for a partition, with a random offset of at most `limit`.
pub(super) async fn delete(
    brokers: &Brokers,
    partition: &Partition,
    limit: i64,
    random: &mut Random,
) -> CheckResult {
    const VERSION: i16 = 2;
    let Some((leader, _)) = brokers.leader(&partition.topic, partition.index, random) else { return Ok(()) };
    let Some(mut connection) = brokers.connect(leader, random) else { return Ok(()) };
    // Use `limit` itself in a fifth of the requests, because deleting the whole log is a special case.
    let offset = Offset(limit.min(random.within(0..limit as u64 * 5 / 4 + 1) as i64));
    let deleted = partition.ledger.borrow().deleted;
    partition.ledger.borrow_mut().deleted = deleted.max(offset.0);
    brokers.trace(|| partition.told(&format!("DeleteRecords below {offset}")));
    let asked = delete_records::Partition { partition_index: partition.index, offset: offset.0 };
    let topic = delete_records::Topic { name: &partition.topic, partitions: vec![asked] };
    let request = delete_records::Request { topics: vec![topic], timeout_ms: 1_000 };
    let Some(body) = brokers.call(&mut connection, VERSION, &request).await else { return Ok(()) };
    connection.close();
    let response =
        delete_records::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let told = response.topics.first().and_then(|topic| topic.partitions.first());
    let told = told.ok_or("a deletion of records is answered without its partition")?;
    match told.error_code {
        ErrorCode::None if Offset(told.low_watermark) >= offset => {
            let mut ledger = partition.ledger.borrow_mut();
            brokers.story.borrow_mut().deleted += 1;
            ledger.gone = ledger.gone.max(offset.0);
            Ok(())
        }
        // A new leader's high watermark may still be below that of the previous leader.
        ErrorCode::OffsetOutOfRange => Ok(()),
        error if error.is_retriable() => Ok(()),
        error => Err(format!("records below {offset} are not deleted: {error:?}, {}", told.low_watermark)),
    }
}
