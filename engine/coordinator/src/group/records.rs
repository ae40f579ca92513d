//! Groups and offsets as records of `__consumer_offsets`, in Kafka's format.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Bug, Instant, WallMs, planted};
use bytes::Bytes;
use wire::DecodeError;
use wire::stored::group::{GroupKey, GroupValue, Key, MemberValue, OffsetKey, OffsetValue};

use super::classic::Group;
use super::managed::Record;
use super::member::Member;
use super::request::{CommitOffset, Protocol};
use super::response::OffsetAndMetadata;
use super::state::State;

/// Encodes an offset commit.
///
/// A commit with its own expiry time uses value version 1, which is the only version with an expiry field. That
/// version cannot store a leader epoch, but clients that can set an expiry time send no leader epoch.
pub(super) fn offset_record(group: &str, offset: &CommitOffset, at: WallMs, expires: Option<i64>) -> Record {
    let key = Key::Offset(OffsetKey { group, topic: &offset.topic, partition: offset.partition });
    let value = OffsetValue {
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        metadata: &offset.metadata,
        commit_timestamp: at.0,
        expire_timestamp: expires.unwrap_or(-1),
    };
    (key.to_bytes(), Some(value.to_bytes()))
}

/// Returns the tombstone for a committed offset.
pub(super) fn offset_tombstone(group: &str, topic: &str, partition: i32) -> Record {
    (Key::Offset(OffsetKey { group, topic, partition }).to_bytes(), None)
}

/// Returns the tombstone for a classic group.
pub(super) fn group_tombstone(group: &str) -> Record {
    (Key::Group(GroupKey { group }).to_bytes(), None)
}

/// Encodes a classic group and its members. Stores the group leader's new `assignments` if given, and otherwise the
/// members' current assignments.
pub(super) fn group_record(group: &Group, assignments: Option<&[(String, Bytes)]>) -> Record {
    let protocol = group.protocol.clone().unwrap_or_default();
    let subscriptions: Vec<Bytes> = group.members.values().map(|m| m.metadata(&protocol)).collect();
    // If a member is listed twice, the last entry wins, as it does when the assignment is applied.
    let assigned: Option<BTreeMap<&str, &Bytes>> =
        assignments.map(|list| list.iter().map(|(id, part)| (id.as_str(), part)).collect());
    let part = |m: &Member| match &assigned {
        None => m.assignment.clone(),
        Some(parts) => parts.get(m.id.as_str()).map(|part| (*part).clone()).unwrap_or_default(),
    };
    let parts: Vec<Bytes> = group.members.values().map(part).collect();
    let members = group.members.values().zip(subscriptions.iter().zip(&parts)).map(
        |(m, (subscription, assignment))| MemberValue {
            member_id: &m.id,
            group_instance_id: m.instance.as_deref(),
            client_id: &m.client_id,
            client_host: &m.client_host,
            rebalance_timeout: millis(m.rebalance),
            session_timeout: millis(m.session),
            subscription,
            assignment,
        },
    );
    let value = GroupValue {
        protocol_type: group.protocol_type.as_deref().unwrap_or_default(),
        generation: group.generation,
        protocol: group.protocol.as_deref(),
        leader: group.leader.as_deref(),
        current_state_timestamp: group.since.0,
        members: members.collect(),
    };
    (Key::Group(GroupKey { group: &group.name }).to_bytes(), Some(value.to_bytes()))
}

/// Decodes the value of an offset commit record.
pub(super) fn committed(value: &[u8]) -> Result<OffsetAndMetadata, DecodeError> {
    let value = OffsetValue::from_bytes(value)?;
    Ok(OffsetAndMetadata {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: value.metadata.to_owned(),
        timestamp: value.commit_timestamp,
        expires: (value.expire_timestamp >= 0).then_some(value.expire_timestamp),
    })
}

/// Restores a classic group's state from the value of its record.
pub(super) fn restore(group: &mut Group, value: &[u8]) -> Result<(), DecodeError> {
    let value = GroupValue::from_bytes(value)?;
    group.protocol_type = Some(value.protocol_type.to_owned()).filter(|t| !t.is_empty());
    group.generation = if planted(Bug::ForgetGenerations) { 0 } else { value.generation.max(0) };
    group.protocol = value.protocol.map(str::to_owned);
    group.leader = value.leader.map(str::to_owned);
    group.since = WallMs(value.current_state_timestamp);
    group.members.clear();
    for stored in value.members {
        let instance = stored.group_instance_id.map(str::to_owned);
        let name = value.protocol.unwrap_or_default().to_owned();
        let metadata = Bytes::copy_from_slice(stored.subscription);
        let member = Member {
            id: stored.member_id.to_owned(),
            instance,
            client_id: stored.client_id.to_owned(),
            client_host: stored.client_host.to_owned(),
            session: duration(stored.session_timeout),
            rebalance: duration(stored.rebalance_timeout),
            protocols: vec![Protocol { name, metadata }],
            assignment: Bytes::copy_from_slice(stored.assignment),
            joining: None,
            syncing: None,
            is_committing: false,
            is_new: false,
            has_synced: true,
            alive_until: Instant(0),
            watched_until: Instant(0),
        };
        group.members.insert(member.id.clone(), member);
    }
    let with_names = group.members.values().filter_map(|m| Some((m.instance.clone()?, m.id.clone())));
    group.statics = with_names.collect();
    if group.leader.as_ref().is_some_and(|id| !group.members.contains_key(id)) {
        group.leader = None;
    }
    group.state = if group.members.is_empty() { State::Empty } else { State::Stable };
    Ok(())
}

fn millis(d: Duration) -> i32 {
    i32::try_from(d.as_millis()).unwrap_or(i32::MAX)
}

fn duration(ms: i32) -> Duration {
    Duration::from_millis(ms.max(0) as u64)
}
