//! Blocking requests for topic administration, metadata and producer IDs.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use uuid::Uuid;
use wire::{
    ApiKey, ErrorCode, create_partitions, create_topics, delete_topics, describe_configs, init_producer_id,
    metadata,
};

use crate::controller::{self, granted_within_quota};
use crate::metadata::{ClusterMetadata, NO_LEADER, TopicInfo, request_metadata};
use crate::retry::Retry;
use crate::{Client, ClientError, granted, refused};

/// Timeout for all partitions of a new topic to get a leader.
pub const LEADERS_TIMEOUT: Duration = Duration::from_secs(120);

/// Metadata polling interval while waiting for leaders.
const LEADERS_POLL: Duration = Duration::from_millis(20);

/// Timeout for creating or deleting a topic, in milliseconds.
pub const TIMEOUT_MS: i32 = 30_000;

/// A client's view of a topic's metadata.
#[derive(Clone, Debug)]
pub struct TopicView {
    /// The topic ID, or zero if the broker does not support topic IDs.
    pub id: Uuid,
    /// Node id of each partition's leader.
    pub leaders: Vec<i32>,
    /// Each broker's `host:port`, by node ID.
    pub nodes: HashMap<i32, String>,
}

/// The layout and settings of new topics.
#[derive(Clone, Copy, Debug)]
pub struct TopicSpec<'a> {
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor, or −1 for the broker's default.
    pub replication: i16,
    /// The topic settings.
    pub configs: &'a [(String, String)],
}

/// The result for each topic in the controller's response, by topic name.
type TopicResults = Vec<(String, Result<(), ClientError>)>;

/// The deadline and backoff for operations that wait for partition leaders.
#[must_use]
pub fn leader_retry() -> Retry {
    Retry::within(LEADERS_TIMEOUT).every(LEADERS_POLL)
}

/// Creates a topic. A `replication` of −1 uses the broker's default.
pub fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    replication: i16,
    configs: &[(String, String)],
) -> Result<(), ClientError> {
    let spec = TopicSpec { partitions, replication, configs };
    create_topics(client, &[name.to_owned()], spec, None, &mut Vec::new())
}

/// Creates topics in one request. Those that the controller confirms are added to `created`, even if others fail.
pub fn create_topics(
    client: &mut Client,
    names: &[String],
    spec: TopicSpec<'_>,
    stop: Option<&AtomicBool>,
    created: &mut Vec<String>,
) -> Result<(), ClientError> {
    let configs =
        spec.configs.iter().map(|(name, value)| create_topics::TopicConfig { name, value: Some(value) });

    change_topics(client, names, stop, created, |client, names| {
        let topics = names.iter().map(|name| create_topics::Topic {
            name,
            num_partitions: spec.partitions,
            replication_factor: spec.replication,
            configs: configs.clone().collect(),
            ..create_topics::Topic::default()
        });
        let request =
            create_topics::Request { topics: topics.collect(), timeout_ms: TIMEOUT_MS, validate_only: false };
        let create_topics::Response { throttle_time_ms, topics } = client.call(&request)?;

        let results = topics.into_iter().map(|topic| {
            let what = format!("cannot create topic {}", topic.name);
            let result = granted_within_quota(what, topic.error_code, topic.error_message, throttle_time_ms);
            (topic.name.into_owned(), result)
        });
        Ok(results.collect())
    })
}

/// Increases the partition count of a topic to `count`, or with `validate_only` checks that this is possible.
pub fn grow_topic(
    client: &mut Client,
    name: &str,
    count: i32,
    validate_only: bool,
    stop: Option<&AtomicBool>,
) -> Result<(), ClientError> {
    let topic = create_partitions::Topic { name, count, assignments: None };
    let request = create_partitions::Request { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only };

    controller::request(client, stop, |client| {
        let create_partitions::Response { throttle_time_ms, results } = client.call(&request)?;
        results.into_iter().try_for_each(|topic| {
            let what = format!("cannot increase topic {name} to {count} partitions");
            granted_within_quota(what, topic.error_code, topic.error_message, throttle_time_ms)
        })
    })
}

/// Deletes topics in one request. A topic that cannot be deleted does not keep the others from being deleted.
pub fn delete_topics(client: &mut Client, names: &[String]) -> Result<(), ClientError> {
    // There is no stop flag, because an interrupted benchmark must still delete its topics.
    change_topics(client, names, None, &mut Vec::new(), |client, names| {
        let names = names.iter().map(String::as_str);
        let mut request = delete_topics::Request { timeout_ms: TIMEOUT_MS, ..Default::default() };
        if client.versions().of(ApiKey::DeleteTopics).is_some_and(|version| version < 6) {
            request.topic_names = names.collect();
        } else {
            request.topics =
                names.map(|name| delete_topics::Topic { name: Some(name), ..Default::default() }).collect();
        }
        let delete_topics::Response { throttle_time_ms, responses } = client.call(&request)?;

        let results = responses.into_iter().map(|topic| {
            let name = topic.name.unwrap_or_default().into_owned();
            let what = format!("cannot delete topic {name}");
            (name, granted_within_quota(what, topic.error_code, topic.error_message, throttle_time_ms))
        });
        Ok(results.collect())
    })
}

/// Sends a request about several topics to the controller, and repeats it for only those that were deferred. Adds the
/// topics that succeed to `changed`, and returns the first failure.
fn change_topics(
    client: &mut Client,
    names: &[String],
    stop: Option<&AtomicBool>,
    changed: &mut Vec<String>,
    mut send: impl FnMut(&mut Client, &[String]) -> Result<TopicResults, ClientError>,
) -> Result<(), ClientError> {
    let mut pending = names.to_vec();
    let mut failure = None;

    let result = controller::request(client, stop, |client| {
        let requested = std::mem::take(&mut pending);
        let mut deferral = Ok(());
        for (name, result) in send(client, &requested)? {
            match result {
                // Callers delete what they created, so a response must not add other topics to that.
                Ok(()) => changed.extend(requested.contains(&name).then_some(name)),
                Err(error) if controller::is_deferred(&error) => {
                    pending.extend(requested.contains(&name).then_some(name));
                    deferral = Err(error);
                }
                Err(error) => failure = failure.take().or(Some(error)),
            }
        }
        deferral
    });
    failure.map_or(result, Err)
}

/// Requests a topic's metadata as a producer does, allowing the broker to create the topic automatically.
pub fn request_auto_creation(client: &mut Client, name: &str) -> Result<(), ClientError> {
    let topic = metadata::RequestTopic { name: Some(name), ..metadata::RequestTopic::default() };
    let request = metadata::Request {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..metadata::Request::default()
    };
    client.call::<_, metadata::Response<'_>>(&request)?;
    Ok(())
}

/// Returns an existing topic's metadata, or `None` while any partition has no leader.
pub fn view_topic(client: &mut Client, name: &str) -> Result<Option<TopicView>, ClientError> {
    let (mut topics, nodes) = describe_topics(client, &[name.to_owned()])?;
    let topic = topics.remove(0);
    topic.check(name)?;
    let view = TopicView { id: topic.id, leaders: topic.leaders, nodes };
    Ok(Some(view).filter(|view| !view.leaders.is_empty() && !view.leaders.contains(&NO_LEADER)))
}

/// One topic in a Metadata response.
#[derive(Debug)]
pub struct TopicMetadata {
    /// The topic's error code.
    pub error: ErrorCode,
    /// The topic ID, or nil if the broker does not support topic IDs.
    pub id: Uuid,
    /// The node ID of each partition's leader, or [`NO_LEADER`]. Empty if there is an error.
    pub leaders: Vec<i32>,
    /// The leader epoch of each partition.
    pub leader_epochs: Vec<i32>,
}

impl TopicMetadata {
    fn failed(error: ErrorCode) -> TopicMetadata {
        TopicMetadata { error, id: Uuid::nil(), leaders: Vec::new(), leader_epochs: Vec::new() }
    }

    fn of(topic: &TopicInfo) -> TopicMetadata {
        if topic.error.is_err() {
            return TopicMetadata::failed(topic.error);
        }

        let leaders = topic.partitions.iter().map(|p| p.leader).collect();
        let leader_epochs = topic.partitions.iter().map(|p| p.epoch).collect();
        TopicMetadata { error: ErrorCode::None, id: topic.id, leaders, leader_epochs }
    }

    /// Fails if the topic does not exist or has a permanent error.
    pub fn check(&self, name: &str) -> Result<(), ClientError> {
        if self.error.is_retriable() && self.error != ErrorCode::UnknownTopicOrPartition {
            return Ok(());
        }
        granted(format!("cannot describe topic {name}"), self.error, None)
    }
}

/// The metadata of each topic in the order of `names`, and the brokers' addresses by node ID.
pub fn describe_topics(
    client: &mut Client,
    names: &[String],
) -> Result<(Vec<TopicMetadata>, HashMap<i32, String>), ClientError> {
    let mut response = request_metadata(client, Some(names))?;
    // A partition with an error may still name a leader, but is not ready for requests.
    let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    partitions.filter(|p| p.error_code.is_err()).for_each(|p| p.leader_id = NO_LEADER);
    let ClusterMetadata { brokers, topics, .. } = response.into();
    let nodes = brokers.iter().map(|(node, broker)| (*node, broker.address())).collect();
    let mut found: HashMap<_, _> = topics.iter().map(|t| (t.name.as_str(), TopicMetadata::of(t))).collect();
    let omitted = || TopicMetadata::failed(ErrorCode::LeaderNotAvailable);
    Ok((names.iter().map(|name| found.remove(name.as_str()).unwrap_or_else(omitted)).collect(), nodes))
}

/// Waits until every partition of the topic has a leader and, if `partitions` is set, the topic has that number of
/// partitions. Returns the topic's metadata.
pub fn await_topic(
    client: &mut Client,
    name: &str,
    partitions: Option<i32>,
) -> Result<TopicView, ClientError> {
    let all = |view: &TopicView| partitions.is_none_or(|count| view.leaders.len() == count as usize);
    let retry = leader_retry();
    loop {
        match view_topic(client, name) {
            Ok(Some(view)) if all(&view) => return Ok(view),
            Ok(_) | Err(ClientError::Refused { code: ErrorCode::UnknownTopicOrPartition, .. }) => {}
            Err(e) => return Err(e),
        }
        if !retry.wait() {
            let what =
                format!("topic {name} still has partitions without a leader after {LEADERS_TIMEOUT:?}");
            return Err(refused(what, ErrorCode::LeaderNotAvailable, None));
        }
    }
}

/// Requests a producer ID and epoch for an idempotent producer.
pub fn producer_identity(client: &mut Client) -> Result<(i64, i16), ClientError> {
    let request = init_producer_id::Request {
        transaction_timeout_ms: i32::MAX,
        ..init_producer_id::Request::default()
    };
    // Retry, because a newly started Kafka broker must first get producer IDs from the controller.
    let (code, producer) = leader_retry().until_ready(|| {
        let response: init_producer_id::Response = client.call(&request)?;
        Ok((response.error_code, (response.producer_id, response.producer_epoch)))
    })?;
    granted("cannot get a producer id", code, None).map(|()| producer)
}

/// Returns the effective values of the named topic settings. Settings that the broker does not know are omitted.
pub fn topic_configs(
    client: &mut Client,
    topic: &str,
    names: &[&str],
) -> Result<HashMap<String, String>, ClientError> {
    Ok(configs_by_topic(client, &[topic], names)?.into_values().next().unwrap_or_default())
}

/// Like [`topic_configs`], but for several topics in one request. Returns the settings by topic name.
pub fn configs_by_topic(
    client: &mut Client,
    topics: &[impl AsRef<str>],
    names: &[&str],
) -> Result<HashMap<String, HashMap<String, String>>, ClientError> {
    let resources = topics.iter().map(|topic| describe_configs::Resource {
        resource_type: describe_configs::RESOURCE_TOPIC,
        resource_name: topic.as_ref(),
        configuration_keys: Some(names.to_vec()),
    });
    let request = describe_configs::Request { resources: resources.collect(), ..Default::default() };
    let response: describe_configs::Response<'_> = client.call(&request)?;
    let mut found = HashMap::new();
    for result in response.results {
        let topic = result.resource_name.to_string();
        granted(format!("cannot describe configs of {topic}"), result.error_code, result.error_message)?;
        let known =
            result.configs.into_iter().filter_map(|c| Some((c.name.into_owned(), c.value?.into_owned())));
        found.insert(topic, known.collect());
    }
    Ok(found)
}
