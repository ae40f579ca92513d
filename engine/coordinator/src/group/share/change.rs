//! The changes to a share group's membership, and their records.

use std::collections::BTreeSet;

use wire::stored::consumer_group::{TargetEpochValue, TargetValue, from_bytes, to_bytes};
use wire::stored::group::{GroupKey, MemberKey};
use wire::stored::share_group::{
    CURRENT_KEY, CurrentValue, EPOCH_KEY, EpochValue, MEMBER_KEY, MemberValue, TARGET_EPOCH_KEY, TARGET_KEY,
    key_bytes, read_key,
};
use wire::{DecodeError, Reader};

use crate::group::consumer::{PartitionSet, by_topic, of_topics};
use crate::group::managed::{INITIAL_EPOCH, Record};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShareMember {
    pub(super) rack: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) topics: BTreeSet<String>,
}

/// The assignment that a member was last sent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ShareAssignment {
    pub(super) epoch: i32,
    /// The previous member epoch, which is still accepted in case the response with `epoch` was lost.
    pub(super) previous_epoch: i32,
    pub(super) partitions: PartitionSet,
}

/// A change to a share group, which is stored as one record. In each variant, the string is a member ID and `None` is
/// a tombstone.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Epoch(Option<EpochValue>),
    TargetEpoch(Option<i32>),
    Member(String, Option<ShareMember>),
    Target(String, Option<PartitionSet>),
    Current(String, Option<ShareAssignment>),
}

impl Change {
    /// Creates a group without members.
    pub(crate) fn create_group() -> Vec<Change> {
        let epoch = EpochValue { epoch: INITIAL_EPOCH, metadata_hash: 0 };
        vec![Change::Epoch(Some(epoch)), Change::TargetEpoch(Some(INITIAL_EPOCH))]
    }

    pub(super) fn remove_member(id: &str) -> [Change; 3] {
        [Change::Current(id.into(), None), Change::Target(id.into(), None), Change::Member(id.into(), None)]
    }

    pub(super) fn encode(&self, group: &str) -> Record {
        let group_key = |version| key_bytes(version, &GroupKey { group });
        let member_key = |version, member: &str| key_bytes(version, &MemberKey { group, member });
        match self {
            Change::Epoch(value) => (group_key(EPOCH_KEY), value.as_ref().map(to_bytes)),
            Change::TargetEpoch(epoch) => {
                let value = epoch.map(|assignment_epoch| to_bytes(&TargetEpochValue { assignment_epoch }));
                (group_key(TARGET_EPOCH_KEY), value)
            }
            Change::Member(id, member) => {
                (member_key(MEMBER_KEY, id), member.as_ref().map(ShareMember::encode))
            }
            Change::Target(id, target) => {
                let value =
                    target.as_ref().map(|set| to_bytes(&TargetValue { topic_partitions: by_topic(set) }));
                (member_key(TARGET_KEY, id), value)
            }
            Change::Current(id, current) => {
                (member_key(CURRENT_KEY, id), current.as_ref().map(ShareAssignment::encode))
            }
        }
    }
}

/// Decodes a membership record into its group ID and change. Returns `None` for other records.
pub(crate) fn read<'a>(
    key: &'a [u8],
    value: Option<&[u8]>,
) -> Result<Option<(&'a str, Change)>, DecodeError> {
    let member = || read_key::<MemberKey<'_>>(key).map(|key| key.member.to_owned());
    let change = match Reader::new(key).i16()? {
        EPOCH_KEY => Change::Epoch(value.map(from_bytes).transpose()?),
        TARGET_EPOCH_KEY => {
            let value: Option<TargetEpochValue> = value.map(from_bytes).transpose()?;
            Change::TargetEpoch(value.map(|value| value.assignment_epoch))
        }
        MEMBER_KEY => Change::Member(member()?, value.map(ShareMember::decode).transpose()?),
        TARGET_KEY => {
            let value: Option<TargetValue> = value.map(from_bytes).transpose()?;
            Change::Target(member()?, value.map(|value| of_topics(&value.topic_partitions)))
        }
        CURRENT_KEY => Change::Current(member()?, value.map(ShareAssignment::decode).transpose()?),
        _ => return Ok(None),
    };
    // Every key starts with the group ID.
    Ok(Some((read_key::<GroupKey<'a>>(key)?.group, change)))
}

impl ShareMember {
    pub(super) fn heap_bytes(&self) -> usize {
        let topics: usize = self.topics.iter().map(|name| size_of::<String>() + name.len()).sum();
        topics + self.rack.as_ref().map_or(0, String::len) + self.client_id.len() + self.client_host.len()
    }

    fn encode(&self) -> Vec<u8> {
        to_bytes(&MemberValue {
            rack_id: self.rack.as_deref(),
            client_id: &self.client_id,
            client_host: &self.client_host,
            subscribed_topic_names: self.topics.iter().map(String::as_str).collect(),
        })
    }

    fn decode(bytes: &[u8]) -> Result<ShareMember, DecodeError> {
        let value: MemberValue<'_> = from_bytes(bytes)?;
        Ok(ShareMember {
            rack: value.rack_id.map(str::to_owned),
            client_id: value.client_id.to_owned(),
            client_host: value.client_host.to_owned(),
            topics: value.subscribed_topic_names.into_iter().map(str::to_owned).collect(),
        })
    }
}

impl ShareAssignment {
    fn encode(&self) -> Vec<u8> {
        to_bytes(&CurrentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: 0,
            assigned_partitions: by_topic(&self.partitions),
        })
    }

    fn decode(bytes: &[u8]) -> Result<ShareAssignment, DecodeError> {
        let value: CurrentValue = from_bytes(bytes)?;
        Ok(ShareAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            partitions: of_topics(&value.assigned_partitions),
        })
    }
}
