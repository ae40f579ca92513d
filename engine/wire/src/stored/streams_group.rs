//! The records of streams groups (KIP-1071) in `__consumer_offsets`.
//!
//! Values are encoded like those of [consumer groups](super::consumer_group).

use super::group::{GroupKey, MemberKey};
use crate::codec::{DecodeError, Field, Reader, Shape, Writer};
use crate::streams_group_heartbeat::{Endpoint, KeyValue, TaskIds};

const EPOCH_KEY: i16 = 17;
const MEMBER_KEY: i16 = 19;
const TARGET_EPOCH_KEY: i16 = 20;
const TARGET_KEY: i16 = 21;
const CURRENT_KEY: i16 = 22;
const TOPOLOGY_KEY: i16 = 23;

const KEY_SHAPE: Shape = Shape { version: 0, flexible: false };

/// The key of a streams group's record.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamsKey<'a> {
    /// The key of an [`EpochValue`].
    Epoch(GroupKey<'a>),
    /// The key of a [`MemberValue`].
    Member(MemberKey<'a>),
    /// The key of a [`TargetEpochValue`](super::consumer_group::TargetEpochValue).
    TargetEpoch(GroupKey<'a>),
    /// The key of a [`TargetValue`].
    Target(MemberKey<'a>),
    /// The key of a [`CurrentValue`].
    Current(MemberKey<'a>),
    /// The key of a [`Topology`](crate::streams_group_heartbeat::Topology), which has the same layout as in a heartbeat.
    Topology(GroupKey<'a>),
}

impl<'a> StreamsKey<'a> {
    /// Decodes a key. Returns `None` for other record types.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the key is malformed.
    pub fn read(bytes: &'a [u8]) -> Result<Option<Self>, DecodeError> {
        let r = &mut Reader::new(bytes);
        Ok(Some(match r.i16()? {
            EPOCH_KEY => Self::Epoch(Field::read(r, KEY_SHAPE)?),
            MEMBER_KEY => Self::Member(Field::read(r, KEY_SHAPE)?),
            TARGET_EPOCH_KEY => Self::TargetEpoch(Field::read(r, KEY_SHAPE)?),
            TARGET_KEY => Self::Target(Field::read(r, KEY_SHAPE)?),
            CURRENT_KEY => Self::Current(Field::read(r, KEY_SHAPE)?),
            TOPOLOGY_KEY => Self::Topology(Field::read(r, KEY_SHAPE)?),
            _ => return Ok(None),
        }))
    }

    /// Encodes the key.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Epoch(key) => encode(EPOCH_KEY, key),
            Self::Member(key) => encode(MEMBER_KEY, key),
            Self::TargetEpoch(key) => encode(TARGET_EPOCH_KEY, key),
            Self::Target(key) => encode(TARGET_KEY, key),
            Self::Current(key) => encode(CURRENT_KEY, key),
            Self::Topology(key) => encode(TOPOLOGY_KEY, key),
        }
    }
}

fn encode<'a>(record_type: i16, key: &impl Field<'a>) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(record_type);
    key.write(&mut w, KEY_SHAPE);
    w.into_head()
}

message! {
    /// A group epoch, with the topic metadata hash, topology epoch and settings that apply in that epoch.
    pub struct EpochValue<'a> {
        /// The group epoch.
        0.. => epoch: i32;
        /// A hash of the topology's topics and their partition counts.
        0.. => metadata_hash: i64;
    }
    tags {
        /// The topology epoch if all of the topology's topics are usable, otherwise -1.
        0, 0.. => validated_topology_epoch: i32 = -1;
        /// The settings that affect the assignment.
        1, 0.. => assignment_configs: Option<Vec<KeyValue<'a>>>;
    }
}

message! {
    /// A member's metadata.
    pub struct MemberValue<'a> {
        /// The instance ID of a static member.
        0.. => instance_id: Option<&'a str>;
        /// The client's rack.
        0.. => rack_id: Option<&'a str>;
        /// The client ID.
        0.. => client_id: &'a str;
        /// The client's address.
        0.. => client_host: &'a str;
        /// How long the member may take to revoke tasks.
        0.. => rebalance_timeout_ms: i32 = -1;
        /// The epoch of the topology that the member runs.
        0.. => topology_epoch: i32;
        /// The application instance that the member belongs to.
        0.. => process_id: &'a str;
        /// Where the instance serves interactive queries.
        0.. => user_endpoint: Option<Endpoint<'a>>;
        /// The instance's `client.tag.*` settings.
        0.. => client_tags: Vec<KeyValue<'a>>;
    }
}

message! {
    /// A member's target assignment.
    pub struct TargetValue<'a> {
        /// The active tasks.
        0.. => active_tasks: Vec<TaskIds<'a>>;
        /// The standby tasks.
        0.. => standby_tasks: Vec<TaskIds<'a>>;
        /// The warm-up tasks.
        0.. => warmup_tasks: Vec<TaskIds<'a>>;
    }
}

message! {
    /// A member's current assignment.
    pub struct CurrentValue<'a> {
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The previous member epoch, which the member may still send if a response was lost.
        0.. => previous_member_epoch: i32;
        /// The state: 1 for stable, 2 for revoking tasks, 3 for waiting until other members revoke tasks.
        0.. => state: i8;
        /// The active tasks.
        0.. => active_tasks: Vec<OwnedTasks<'a>>;
        /// The standby tasks.
        0.. => standby_tasks: Vec<OwnedTasks<'a>>;
        /// The warm-up tasks.
        0.. => warmup_tasks: Vec<OwnedTasks<'a>>;
        /// The active tasks that the member must revoke.
        0.. => revoking_active_tasks: Vec<OwnedTasks<'a>>;
        /// The standby tasks that the member must revoke.
        0.. => revoking_standby_tasks: Vec<OwnedTasks<'a>>;
        /// The warm-up tasks that the member must revoke.
        0.. => revoking_warmup_tasks: Vec<OwnedTasks<'a>>;
    }
}

message! {
    /// A member's tasks in one subtopology.
    pub struct OwnedTasks<'a> {
        /// The subtopology.
        0.. => subtopology_id: &'a str;
        /// The tasks' partition numbers.
        0.. => partitions: Vec<i32>;
    }
    tags {
        /// The member epoch at which each task was assigned.
        0, 0.. => assignment_epochs: Option<Vec<i32>>;
    }
}
