//! OffsetFetch (9): returns committed offsets, for one group up to version 7 and for several from version 8.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base::TopicId;
use base::io::Runtime;
use cluster::controller::TOPIC_NAME_BYTES_MAX;
use coordinator::group::{FetchedOffsets, OffsetAndMetadata};
use metadata::{Operation, ResourceType};
use uuid::Uuid;
use wire::ErrorCode;
use wire::offset_fetch::{
    Group, GroupPartitionOffset, GroupResult, GroupTopicOffsets, PartitionOffset, Request, Response,
    TopicOffsets,
};

use super::group;
use super::group::{CoordinatorLocation, GroupResponseBudget};
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

/// The first version with a top-level error code. In earlier versions each partition carries the error.
const VERSION_WITH_ERROR: i16 = 2;

/// A requested topic. `name` is `None` if the request used an unknown topic ID.
struct RequestedTopic {
    name: Option<String>,
    id: Uuid,
    partitions: Vec<i32>,
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    if version >= 8 {
        let mut groups = Vec::with_capacity(request.groups.len());
        let mut budget = GroupResponseBudget::default();
        for group in &request.groups {
            if !budget.insert(group.group_id) {
                continue;
            }
            if budget.is_full() {
                let group_id = Cow::Borrowed(group.group_id);
                let error_code = ErrorCode::CoordinatorNotAvailable;
                groups.push(GroupResult { group_id, error_code, ..GroupResult::default() });
                continue;
            }
            let result = fetch_group(&call, group, version, request.require_stable).await;
            budget.bytes += memory_bytes(&result);
            groups.push(result);
        }
        call.respond(&Response { groups, ..Response::default() });
        return Ok(());
    }
    let requested = request.topics.as_ref().map(|topics| {
        let requested = |t: &wire::offset_fetch::Topic<'_>| RequestedTopic {
            name: Some(t.name.to_owned()),
            id: Uuid::nil(),
            partitions: t.partition_indexes.clone(),
        };
        topics.iter().map(requested).collect()
    });
    let (topics, code) = offsets(&call, request.group_id, (None, -1), requested).await;
    let partition_code = if version < VERSION_WITH_ERROR { code } else { ErrorCode::None };
    let stable = request.require_stable;
    let permit = call.permit();
    let topics = topics.into_iter().map(|(requested, fetched)| {
        let name = requested.name.unwrap_or_default();
        let denied = permit.topic(Operation::Describe, &name).err();
        TopicOffsets {
            name: Cow::Owned(name),
            partitions: fetched
                .into_iter()
                .map(|f| {
                    let ((committed_offset, committed_leader_epoch, metadata), error) =
                        authorized_offset_fields(denied, &f, stable);
                    PartitionOffset {
                        partition_index: f.partition,
                        committed_offset,
                        committed_leader_epoch,
                        metadata: Some(metadata),
                        error_code: if partition_code == ErrorCode::None { error } else { partition_code },
                    }
                })
                .collect(),
        }
    });
    let topics = topics.collect();
    call.respond(&Response { topics, error_code: code, ..Response::default() });
    Ok(())
}

fn memory_bytes(result: &GroupResult<'_>) -> usize {
    let partition = |p: &GroupPartitionOffset<'_>| {
        size_of::<GroupPartitionOffset<'_>>() + p.metadata.as_ref().map_or(0, |text| text.len())
    };
    let topic = |t: &GroupTopicOffsets<'_>| {
        size_of::<GroupTopicOffsets<'_>>() + t.name.len() + t.partitions.iter().map(partition).sum::<usize>()
    };
    result.group_id.len() + result.topics.iter().map(topic).sum::<usize>()
}

async fn fetch_group<R: Runtime>(
    call: &ApiCall<'_, R>,
    group: &Group<'_>,
    version: i16,
    require_stable: bool,
) -> GroupResult<'static> {
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let requested = group.topics.as_ref().map(|topics| {
        let requested = |t: &wire::offset_fetch::GroupTopic<'_>| RequestedTopic {
            name: match version {
                10.. => catalog.topic_by_id(TopicId(t.topic_id)).map(|e| e.topic.name.clone()),
                _ => Some(t.name.to_owned()),
            },
            id: t.topic_id,
            partitions: t.partition_indexes.clone(),
        };
        topics.iter().map(requested).collect()
    });
    let (topics, error_code) =
        offsets(call, group.group_id, (group.member_id, group.member_epoch), requested).await;
    let topics = topics.into_iter().filter_map(|(requested, fetched)| {
        let known = requested.name.is_some();
        let denied = requested.name.as_ref().and_then(|name| permit.topic(Operation::Describe, name).err());
        // Offsets are stored by topic name, but version 10 returns IDs. Omit topics that no longer exist.
        let id = match (&requested.name, version) {
            (Some(name), 10..) if requested.id.is_nil() => catalog.topic(name)?.topic.id.0,
            _ => requested.id,
        };
        let partitions = fetched.into_iter().map(|f| {
            let ((committed_offset, committed_leader_epoch, metadata), error) =
                authorized_offset_fields(denied, &f, require_stable);
            GroupPartitionOffset {
                partition_index: f.partition,
                committed_offset,
                committed_leader_epoch,
                metadata: Some(metadata),
                error_code: if known { error } else { ErrorCode::UnknownTopicId },
            }
        });
        Some(GroupTopicOffsets {
            partitions: partitions.collect(),
            name: Cow::Owned(requested.name.unwrap_or_default()),
            topic_id: id,
        })
    });
    GroupResult { group_id: Cow::Owned(group.group_id.to_owned()), topics: topics.collect(), error_code }
}

/// Keeps only the first occurrence of each partition, so that duplicates cannot inflate the response.
fn dedup_partitions(mut requested: Vec<RequestedTopic>) -> Vec<RequestedTopic> {
    let mut topics: BTreeMap<(Option<String>, Uuid), BTreeSet<i32>> = BTreeMap::new();
    for topic in &mut requested {
        let seen = topics.entry((topic.name.clone(), topic.id)).or_default();
        topic.partitions.retain(|&partition| seen.insert(partition));
    }
    requested
}

/// Returns a group's offsets by topic: those in `requested`, or all of them if it is `None`.
async fn offsets<R: Runtime>(
    call: &ApiCall<'_, R>,
    group: &str,
    member: (Option<&str>, i32),
    requested: Option<Vec<RequestedTopic>>,
) -> (Vec<(RequestedTopic, Vec<FetchedOffsets>)>, ErrorCode) {
    let permit = call.permit();
    if let Err(code) = permit.group(Operation::Describe, group) {
        // Up to version 1, the error code is reported for each partition.
        let none = |a: RequestedTopic| {
            let no_offset = |&partition: &i32| FetchedOffsets {
                topic: String::new(),
                partition,
                committed: None,
                is_unstable: false,
            };
            let fetched = a.partitions.iter().map(no_offset).collect();
            (a, fetched)
        };
        let is_old = call.version() < VERSION_WITH_ERROR;
        return (requested.into_iter().flatten().filter(|_| is_old).map(none).collect(), code);
    }
    let requested = requested.map(dedup_partitions);
    let keys: Option<Vec<(String, i32)>> = requested.as_ref().map(|list| {
        let keys = list.iter().flat_map(|a| {
            let name = a.name.clone().filter(|n| n.len() <= TOPIC_NAME_BYTES_MAX).unwrap_or_default();
            a.partitions.iter().map(move |&p| (name.clone(), p))
        });
        keys.collect()
    });
    let fetched = match group::coordinator_of(call.core, group) {
        Err(unready) => Err(unready),
        Ok(CoordinatorLocation { partition, core: owner }) => {
            let group = group.to_owned();
            let (member, epoch) = (member.0.map(str::to_owned), member.1);
            let lookup = move |core: std::rc::Rc<crate::node::core::Core<R>>| async move {
                core.groups.group_offsets(partition, &group, (member.as_deref(), epoch), keys.as_deref())
            };
            call.core.call(owner, lookup).await
        }
    };
    let (fetched, code) = match fetched {
        Ok(Ok(fetched)) => (fetched, ErrorCode::None),
        Ok(Err(error)) => (Vec::new(), errors::from_group_error(error)),
        Err(unready) => (Vec::new(), errors::from_unavailable(unready)),
    };
    if code != ErrorCode::None && call.version() >= VERSION_WITH_ERROR {
        // On an error, omit the partitions. Clients would take their offset of -1 to mean "never committed" and skip
        // unread records.
        return (Vec::new(), code);
    }
    let mut fetched = fetched.into_iter().peekable();
    let mut topics = Vec::new();
    match requested {
        Some(list) => {
            for requested in list {
                let none = |partition| FetchedOffsets {
                    topic: String::new(),
                    partition,
                    committed: None,
                    is_unstable: false,
                };
                let partitions: Vec<FetchedOffsets> =
                    requested.partitions.iter().map(|&p| fetched.next().unwrap_or_else(|| none(p))).collect();
                topics.push((requested, partitions));
            }
        }
        None => {
            while let Some(first) = fetched.next() {
                let name = first.topic.clone();
                let mut partitions = vec![first];
                while let Some(more) = fetched.next_if(|f| f.topic == name) {
                    partitions.push(more);
                }
                if !permit.allows(Operation::Describe, ResourceType::Topic, &name) {
                    continue;
                }
                topics.push((
                    RequestedTopic { name: Some(name), id: Uuid::nil(), partitions: Vec::new() },
                    partitions,
                ));
            }
        }
    }
    (topics, code)
}

/// Like [`offset_fields`], but returns no offset if the client may not describe the topic.
fn authorized_offset_fields(
    denied: Option<ErrorCode>,
    fetched: &FetchedOffsets,
    require_stable: bool,
) -> ((i64, i32, Cow<'static, str>), ErrorCode) {
    match denied {
        Some(code) => ((-1, -1, Cow::Borrowed("")), code),
        None => offset_fields(fetched, require_stable),
    }
}

/// Returns the committed offset, leader epoch and metadata. They are -1 and empty if nothing was committed, or if
/// `require_stable` is set and an open transaction may still change the offset.
fn offset_fields(
    fetched: &FetchedOffsets,
    require_stable: bool,
) -> ((i64, i32, Cow<'static, str>), ErrorCode) {
    let no_offset = (-1, -1, Cow::Borrowed(""));
    if require_stable && fetched.is_unstable {
        return (no_offset, ErrorCode::UnstableOffsetCommit);
    }
    let fields = |c: &OffsetAndMetadata| (c.offset, c.leader_epoch, Cow::Owned(c.metadata.clone()));
    (fetched.committed.as_ref().map_or(no_offset, fields), ErrorCode::None)
}
