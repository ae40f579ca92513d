//! The changes of a streams group, and their records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Bug, Instant, planted};
use wire::DecodeError;
use wire::stored::consumer_group::{TargetEpochValue, from_bytes, to_bytes};
use wire::stored::group::{GroupKey, MemberKey};
use wire::stored::streams_group::{
    CurrentValue, EpochValue, MemberValue, OwnedTasks, StreamsKey, TargetValue,
};

use super::layout::TaskLayout;
use super::member::{MemberMetadata, MemberProgress, TaskAssignment, owned_endpoint};
use super::state::{AssignmentInputs, StreamsGroup};
use super::task::TaskRole::{Active, Standby};
use super::task::{self, TaskRole, TaskSet};
use super::topology::{Topology, pairs_from_wire, pairs_to_wire};
use crate::group::managed::{ChangeKind, ManagedChange, ManagedGroup, Record};
use crate::group::reconcile::Phase;

const STANDBYS_CONFIG: &str = "num.standby.replicas";
const RACK_TAGS_CONFIG: &str = "rack.aware.assignment.tags";

/// A change to a streams group. In each variant, the string is a member ID and `None` is a tombstone.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Epoch(Option<(i32, AssignmentInputs)>),
    Topology(Option<Arc<Topology>>),
    TargetEpoch(Option<i32>),
    Member(String, Option<Box<MemberMetadata>>),
    Target(String, Option<TaskSet>),
    Current(String, Option<TaskAssignment>),
    // The variants below are kept only in memory, and are not written to the log.
    Progress(String, MemberProgress),
    Layout(Arc<TaskLayout>),
    DelayUntil(Instant),
    Shutdown(String),
}

impl Change {
    pub(super) fn remove_member(id: &str) -> [Change; 3] {
        [
            Change::Current(id.to_owned(), None),
            Change::Target(id.to_owned(), None),
            Change::Member(id.to_owned(), None),
        ]
    }
}

impl ManagedChange for Change {
    type Group = StreamsGroup;

    fn kind(&self) -> ChangeKind<'_> {
        match self {
            Change::Epoch(None) => ChangeKind::RemoveGroup,
            Change::Member(id, None) => ChangeKind::RemoveMember(id),
            Change::Epoch(Some(_))
            | Change::Topology(Some(_))
            | Change::TargetEpoch(Some(_))
            | Change::Member(_, Some(_))
            | Change::Target(_, Some(_))
            | Change::Current(_, Some(_)) => ChangeKind::Write,
            _ => ChangeKind::Amend,
        }
    }

    fn to_record(&self, group: &str) -> Option<Record> {
        let (key, value) = match self {
            Change::Epoch(value) => (StreamsKey::Epoch(GroupKey { group }), value.as_ref().map(encode_epoch)),
            Change::Topology(value) => (
                StreamsKey::Topology(GroupKey { group }),
                value.as_ref().map(|topology| to_bytes(&topology.to_wire())),
            ),
            Change::TargetEpoch(value) => {
                let value = value.map(|assignment_epoch| to_bytes(&TargetEpochValue { assignment_epoch }));
                (StreamsKey::TargetEpoch(GroupKey { group }), value)
            }
            Change::Member(member, value) => {
                (StreamsKey::Member(MemberKey { group, member }), value.as_deref().map(encode_member))
            }
            Change::Target(member, value) => {
                (StreamsKey::Target(MemberKey { group, member }), value.as_ref().map(encode_target))
            }
            Change::Current(member, value) => {
                (StreamsKey::Current(MemberKey { group, member }), value.as_ref().map(encode_current))
            }
            Change::Progress(..) | Change::Layout(_) | Change::DelayUntil(_) | Change::Shutdown(_) => {
                return None;
            }
        };
        Some((key.to_bytes(), value))
    }

    fn apply_to(self, group: &mut StreamsGroup) {
        match self {
            Change::Epoch(value) => (group.epoch, group.inputs) = value.unwrap_or_default(),
            Change::Topology(topology) => group.topology = topology,
            Change::TargetEpoch(epoch) => group.target_epoch = epoch.unwrap_or(0),
            Change::Member(id, Some(metadata)) => {
                group.update_member(&id, |member| member.metadata = *metadata)
            }
            Change::Member(id, None) => {
                group.remove_member(&id);
                if !group.has_members() {
                    group.shutdown_by = None;
                }
            }
            Change::Target(id, None) | Change::Current(id, None)
                if !group.members().contains_key(id.as_str()) => {}
            Change::Target(id, target) => {
                group.update_member(&id, |member| member.target = target.unwrap_or_default())
            }
            Change::Current(id, current) => {
                group.sessions_mut().restart_revocation(&id);
                group.update_member(&id, |member| member.current = current.unwrap_or_default());
            }
            Change::Progress(id, progress) => group.update_member(&id, |member| member.progress = progress),
            Change::Layout(layout) => group.layout = Some(layout),
            Change::DelayUntil(deadline) => group.delayed_until = deadline,
            Change::Shutdown(id) => group.shutdown_by = Some(id),
        }
    }
}

/// Decodes a record into its group ID and change. Returns `None` if it does not belong to a streams group.
pub(crate) fn read<'a>(
    key: &'a [u8],
    value: Option<&[u8]>,
) -> Result<Option<(&'a str, Change)>, DecodeError> {
    let Some(key) = StreamsKey::read(key)? else { return Ok(None) };
    Ok(Some(match key {
        StreamsKey::Epoch(key) => (key.group, Change::Epoch(value.map(decode_epoch).transpose()?)),
        StreamsKey::Topology(key) => {
            // An invalid topology is dropped. The members then rejoin and submit it again.
            let topology = value.map(from_bytes).transpose()?.and_then(|wire| Topology::parse(&wire).ok());
            (key.group, Change::Topology(topology.map(Arc::new)))
        }
        StreamsKey::TargetEpoch(key) => {
            let value: Option<TargetEpochValue> = value.map(from_bytes).transpose()?;
            (key.group, Change::TargetEpoch(value.map(|value| value.assignment_epoch)))
        }
        StreamsKey::Member(key) => {
            (key.group, Change::Member(key.member.to_owned(), value.map(decode_member).transpose()?))
        }
        StreamsKey::Target(key) => {
            (key.group, Change::Target(key.member.to_owned(), value.map(decode_target).transpose()?))
        }
        StreamsKey::Current(key) => {
            (key.group, Change::Current(key.member.to_owned(), value.map(decode_current).transpose()?))
        }
    }))
}

fn encode_epoch((epoch, inputs): &(i32, AssignmentInputs)) -> Vec<u8> {
    let configs = BTreeMap::from([
        (STANDBYS_CONFIG.to_owned(), inputs.standbys.to_string()),
        (RACK_TAGS_CONFIG.to_owned(), inputs.rack_tags.join(",")),
    ]);
    to_bytes(&EpochValue {
        epoch: *epoch,
        metadata_hash: inputs.metadata_hash,
        validated_topology_epoch: inputs.validated_topology.unwrap_or(-1),
        assignment_configs: Some(pairs_to_wire(&configs)),
    })
}

fn decode_epoch(bytes: &[u8]) -> Result<(i32, AssignmentInputs), DecodeError> {
    let value: EpochValue<'_> = from_bytes(bytes)?;
    let configs = pairs_from_wire(&value.assignment_configs.unwrap_or_default());
    let config = |name: &str| configs.get(name).map_or("", String::as_str);
    let inputs = AssignmentInputs {
        metadata_hash: value.metadata_hash,
        validated_topology: Some(value.validated_topology_epoch).filter(|epoch| *epoch >= 0),
        standbys: config(STANDBYS_CONFIG).parse().unwrap_or(0),
        rack_tags: config(RACK_TAGS_CONFIG).split_terminator(',').map(str::to_owned).collect(),
    };
    Ok((value.epoch, inputs))
}

fn encode_member(member: &MemberMetadata) -> Vec<u8> {
    to_bytes(&MemberValue {
        instance_id: member.instance.as_deref(),
        rack_id: member.rack.as_deref(),
        client_id: &member.client_id,
        client_host: &member.client_host,
        rebalance_timeout_ms: i32::try_from(member.rebalance_timeout.as_millis()).unwrap_or(i32::MAX),
        topology_epoch: member.topology_epoch,
        process_id: &member.process,
        user_endpoint: member.endpoint.clone(),
        client_tags: pairs_to_wire(&member.tags),
    })
}

fn decode_member(bytes: &[u8]) -> Result<Box<MemberMetadata>, DecodeError> {
    let value: MemberValue<'_> = from_bytes(bytes)?;
    Ok(Box::new(MemberMetadata {
        instance: value.instance_id.map(str::to_owned),
        rack: value.rack_id.map(str::to_owned),
        client_id: value.client_id.to_owned(),
        client_host: value.client_host.to_owned(),
        rebalance_timeout: Duration::from_millis(u64::try_from(value.rebalance_timeout_ms).unwrap_or(0)),
        topology_epoch: value.topology_epoch,
        process: value.process_id.to_owned(),
        endpoint: value.user_endpoint.as_ref().map(owned_endpoint),
        tags: pairs_from_wire(&value.client_tags),
    }))
}

fn encode_target(target: &TaskSet) -> Vec<u8> {
    to_bytes(&TargetValue {
        active_tasks: task::to_wire(target, Active),
        standby_tasks: task::to_wire(target, Standby),
        warmup_tasks: Vec::new(),
    })
}

fn decode_target(bytes: &[u8]) -> Result<TaskSet, DecodeError> {
    let value: TargetValue<'_> = from_bytes(bytes)?;
    Ok(task::from_wire(&value.active_tasks, &value.standby_tasks, &value.warmup_tasks))
}

fn encode_current(current: &TaskAssignment) -> Vec<u8> {
    to_bytes(&CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous,
        state: match current.phase {
            Phase::Stable => 1,
            Phase::Revoking => 2,
            Phase::Waiting => 3,
        },
        active_tasks: with_epochs(&current.assigned, Active, current),
        standby_tasks: with_epochs(&current.assigned, Standby, current),
        revoking_active_tasks: with_epochs(&current.revoking, Active, current),
        revoking_standby_tasks: with_epochs(&current.revoking, Standby, current),
        ..CurrentValue::default()
    })
}

fn with_epochs<'a>(tasks: &'a TaskSet, role: TaskRole, current: &TaskAssignment) -> Vec<OwnedTasks<'a>> {
    let entry = |(subtopology_id, partitions): (&'a str, Vec<i32>)| {
        let replicas = task::replicas(role, subtopology_id, &partitions);
        let assignment_epochs = replicas.map(|replica| current.assignment_epoch(&replica)).collect();
        OwnedTasks { subtopology_id, partitions, assignment_epochs }
    };
    task::by_subtopology(tasks, role).into_iter().map(entry).collect()
}

fn decode_current(bytes: &[u8]) -> Result<TaskAssignment, DecodeError> {
    let value: CurrentValue<'_> = from_bytes(bytes)?;
    let (epoch, previous) = (value.member_epoch, value.previous_member_epoch);
    let mut assigned_earlier = BTreeMap::new();
    let mut tasks = |lists: [(TaskRole, &Vec<OwnedTasks<'_>>); 2]| {
        let mut set = TaskSet::new();
        for (role, list) in lists {
            for entry in list {
                let replicas = || task::replicas(role, entry.subtopology_id, &entry.partitions);
                let epochs = replicas().zip(entry.assignment_epochs.iter().flatten().copied());
                assigned_earlier.extend(epochs.filter(|(_, since)| (0..epoch).contains(since)));
                set.extend(replicas());
            }
        }
        set
    };
    let mut assigned = tasks([(Active, &value.active_tasks), (Standby, &value.standby_tasks)]);
    if planted(Bug::ForgetActiveTasks) {
        assigned.retain(|(role, _)| *role != Active);
    }
    let revoking = tasks([(Active, &value.revoking_active_tasks), (Standby, &value.revoking_standby_tasks)]);
    let phase = match value.state {
        1 => Phase::Stable,
        2 => Phase::Revoking,
        _ => Phase::Waiting,
    };
    Ok(TaskAssignment { epoch, previous, phase, assigned, revoking, assigned_earlier })
}
