//! Fetches a group's state and members with the describe API of its type.

use std::borrow::Cow;

use client::group::assignment::{AssignedPartitions, decode_assignment};
use client::retry::until_ready;
use client::{Client, ClientError, refused};
use wire::streams_group_describe::{Subtopology, TaskIds};
use wire::{
    ApiKey, ErrorCode, consumer_group_describe, describe_groups, share_group_describe, streams_group_describe,
};

use crate::cluster::Cluster;

/// The group type name of a share group.
pub(crate) const SHARE: &str = "share";

/// A group as its coordinator describes it.
pub(crate) struct Membership {
    /// `classic`, `consumer`, `share` or `streams`.
    pub(crate) kind: &'static str,
    /// Kafka's name of the state, such as `Stable`.
    pub(super) state: String,
    pub(super) assignor: String,
    pub(crate) members: Vec<Member>,
}

/// A member and its assignment.
#[derive(Default)]
pub(crate) struct Member {
    pub(super) id: String,
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) host: String,
    /// The member's assigned partitions. In a streams group, these are the input partitions of its active tasks.
    pub(crate) parts: AssignedPartitions,
    pub(super) tasks: Option<StreamsTasks>,
}

/// The tasks of a streams member, named `SUBTOPOLOGY_PARTITION` as in Kafka Streams.
pub(super) struct StreamsTasks {
    pub(super) process: String,
    pub(super) active: Vec<String>,
    pub(super) standby: Vec<String>,
    pub(super) warmup: Vec<String>,
}

type Described = Result<(ErrorCode, Option<Membership>), ClientError>;
type Describer = fn(&mut Client, &str) -> Described;

const NOT_FOUND: (ErrorCode, Option<Membership>) = (ErrorCode::GroupIdNotFound, None);

/// The describe APIs to try in turn, one per group type. Each API reports a group of any other type as not found.
const DESCRIBERS: [(ApiKey, Describer); 4] = [
    (ApiKey::ConsumerGroupDescribe, consumer),
    (ApiKey::DescribeGroups, classic),
    (ApiKey::ShareGroupDescribe, share),
    (ApiKey::StreamsGroupDescribe, streams),
];

/// Describes a group of any type. Returns `None` if it does not exist.
pub(crate) fn fetch(
    cluster: &mut Cluster,
    coordinator: i32,
    group: &str,
) -> Result<Option<Membership>, ClientError> {
    for (key, describe) in DESCRIBERS {
        if cluster.node(coordinator)?.versions().of(key).is_none() {
            continue;
        }
        match until_ready(|| describe(cluster.node(coordinator)?, group))? {
            (ErrorCode::None, found) => return Ok(found),
            (ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion, _) => {}
            (code, _) => return Err(refused(format!("describe group {group}"), code, None)),
        }
    }
    Ok(None)
}

fn classic(client: &mut Client, group: &str) -> Described {
    let request = describe_groups::Request { groups: vec![group], ..Default::default() };
    let response: describe_groups::Response<'_> = client.call(&request)?;
    // Before version 6, a group that does not exist is "Dead".
    let Some(found) = response.groups.into_iter().find(|g| g.group_state != "Dead") else {
        return Ok(NOT_FOUND);
    };
    let members = found.members.into_iter().map(|m| Member {
        id: m.member_id.into_owned(),
        instance: m.group_instance_id.map(Cow::into_owned),
        client_id: m.client_id.into_owned(),
        host: m.client_host.into_owned(),
        // Treat an undecodable assignment as empty, because other protocols, such as Kafka Connect's, have their own
        // assignment format.
        parts: decode_assignment(&m.member_assignment).unwrap_or_default(),
        tasks: None,
    });
    let (state, assignor) = (found.group_state.into_owned(), found.protocol_data.into_owned());
    Ok((found.error_code, Some(Membership { kind: "classic", state, assignor, members: members.collect() })))
}

fn consumer(client: &mut Client, group: &str) -> Described {
    let request = consumer_group_describe::Request { group_ids: vec![group], ..Default::default() };
    let response: consumer_group_describe::Response<'_> = client.call(&request)?;
    let Some(found) = response.groups.into_iter().next() else { return Ok(NOT_FOUND) };
    let members = found.members.into_iter().map(|m| Member {
        id: m.member_id.into_owned(),
        instance: m.instance_id.map(Cow::into_owned),
        client_id: m.client_id.into_owned(),
        host: m.client_host.into_owned(),
        parts: m
            .assignment
            .topic_partitions
            .into_iter()
            .map(|t| (t.topic_name.into(), t.partitions))
            .collect(),
        tasks: None,
    });
    let (state, assignor) = (found.group_state.into_owned(), found.assignor_name.into_owned());
    Ok((found.error_code, Some(Membership { kind: "consumer", state, assignor, members: members.collect() })))
}

fn share(client: &mut Client, group: &str) -> Described {
    let request = share_group_describe::Request { group_ids: vec![group], ..Default::default() };
    let response: share_group_describe::Response<'_> = client.call(&request)?;
    let Some(found) = response.groups.into_iter().next() else { return Ok(NOT_FOUND) };
    let members = found.members.into_iter().map(|m| Member {
        id: m.member_id.into_owned(),
        client_id: m.client_id.into_owned(),
        host: m.client_host.into_owned(),
        parts: m
            .assignment
            .topic_partitions
            .into_iter()
            .map(|t| (t.topic_name.into(), t.partitions))
            .collect(),
        ..Member::default()
    });
    let (state, assignor) = (found.group_state.into_owned(), found.assignor_name.into_owned());
    Ok((found.error_code, Some(Membership { kind: SHARE, state, assignor, members: members.collect() })))
}

fn streams(client: &mut Client, group: &str) -> Described {
    let request = streams_group_describe::Request { group_ids: vec![group], ..Default::default() };
    let response: streams_group_describe::Response<'_> = client.call(&request)?;
    let Some(found) = response.groups.into_iter().next() else { return Ok(NOT_FOUND) };
    let subtopologies = found.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
    let members = found.members.into_iter().map(|m| Member {
        id: m.member_id.into_owned(),
        instance: m.instance_id.map(Cow::into_owned),
        client_id: m.client_id.into_owned(),
        host: m.client_host.into_owned(),
        parts: input_partitions(&subtopologies, &m.assignment.active_tasks),
        tasks: Some(StreamsTasks {
            process: m.process_id.into_owned(),
            active: task_names(&m.assignment.active_tasks),
            standby: task_names(&m.assignment.standby_tasks),
            warmup: task_names(&m.assignment.warmup_tasks),
        }),
    });
    let (state, assignor) = (found.group_state.into_owned(), found.assignor_name.unwrap_or_default().into());
    Ok((found.error_code, Some(Membership { kind: "streams", state, assignor, members: members.collect() })))
}

fn task_names(tasks: &[TaskIds<'_>]) -> Vec<String> {
    tasks
        .iter()
        .flat_map(|ids| ids.partitions.iter().map(|p| format!("{}_{p}", ids.subtopology_id)))
        .collect()
}

/// Returns the partitions that streams tasks read: task N reads partition N of each input topic. If the topics have
/// different partition counts, the result may include partitions that do not exist.
fn input_partitions(subtopologies: &[Subtopology<'_>], tasks: &[TaskIds<'_>]) -> AssignedPartitions {
    let mut inputs = AssignedPartitions::default();
    for ids in tasks {
        let Some(subtopology) = subtopologies.iter().find(|s| s.subtopology_id == ids.subtopology_id) else {
            continue;
        };
        let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| &topic.name);
        for topic in subtopology.source_topics.iter().chain(repartitioned) {
            inputs.entry(topic.to_string()).or_default().extend(&ids.partitions);
        }
    }
    inputs
}
