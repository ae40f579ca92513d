//! The stored delivery state of one share group in one partition, and the rules that reject writes from outdated
//! partition leaders.

use base::{LeaderEpoch, Offset, TopicId};
use metadata::Image;
use uuid::Uuid;
use wire::DecodeError;
use wire::stored::consumer_group::{from_bytes, to_bytes};
use wire::stored::share_group::StateValue;

use super::messages::{ShareStateError, ShareStateOperation, StoredShareState};
use crate::share::ShareSnapshot;

#[derive(Clone, Debug)]
pub(crate) struct ShareStateEntry {
    owner: Option<Uuid>,
    claim_epoch: LeaderEpoch,
    sequence: u64,
    /// A metadata log index at which the topic is known to have existed.
    metadata_index: u64,
    /// The topic's partition count when the group first stored state for the topic. Partitions that were added later
    /// are read from their beginning. Entries from older releases have 0 here, so all partitions count as added and
    /// no record is skipped.
    pub(super) initial_partitions: i32,
    /// The delivery state, or `None` until the group's start offset in this partition has been chosen.
    pub(crate) state: Option<StoredShareState>,
}

impl ShareStateEntry {
    /// Creates an entry without delivery state, which no partition leader has loaded yet. The topic must exist in
    /// `image`.
    pub(super) fn new(image: &Image, initial_partitions: i32) -> ShareStateEntry {
        ShareStateEntry {
            owner: None,
            claim_epoch: LeaderEpoch(0),
            sequence: 0,
            metadata_index: image.position().index,
            initial_partitions,
            state: None,
        }
    }

    /// Returns whether the topic has been deleted. A topic that is missing from `image` counts as deleted only once
    /// `image` has reached `metadata_index`, because this broker's metadata may lag behind the previous
    /// coordinator's.
    pub(super) fn is_topic_deleted(&self, topic: TopicId, image: &Image) -> bool {
        image.topic_by_id(topic).is_none() && image.position().index >= self.metadata_index
    }

    /// Returns the entry that results from `operation`, or an error if the partition leader `sender` is fenced.
    pub(crate) fn after(
        &self,
        sender: Uuid,
        operation: ShareStateOperation,
    ) -> Result<ShareStateEntry, ShareStateError> {
        let is_owner = self.owner == Some(sender);
        match operation {
            ShareStateOperation::Claim { leader_epoch } if leader_epoch < self.claim_epoch => {
                Err(ShareStateError::StaleLeaderEpoch)
            }
            ShareStateOperation::Claim { leader_epoch } => {
                // Keep the sequence number if the same leader claims the state again. Resetting it would make that
                // leader's older writes valid again.
                let sequence = if is_owner { self.sequence } else { 0 };
                Ok(ShareStateEntry {
                    owner: Some(sender),
                    claim_epoch: leader_epoch,
                    sequence,
                    ..self.clone()
                })
            }
            ShareStateOperation::Write { sequence, snapshot } if is_owner && sequence >= self.sequence => {
                let state = Some(StoredShareState { snapshot, leader_epoch: Some(self.claim_epoch) });
                Ok(ShareStateEntry { sequence, state, ..*self })
            }
            ShareStateOperation::Write { .. } => Err(ShareStateError::Fenced),
        }
    }

    /// Returns the entry after an offset reset to `start`. The partition leader must load the state again before it
    /// can write. The stored `leader_epoch` lets a later leader detect that the log was truncated.
    pub(crate) fn reset_to(&self, start: Offset, leader_epoch: Option<LeaderEpoch>) -> ShareStateEntry {
        let state = Some(StoredShareState { snapshot: ShareSnapshot::starting_at(start), leader_epoch });
        ShareStateEntry { owner: None, state, ..*self }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.state.as_ref().map_or(0, |state| state.snapshot.heap_bytes())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut snapshot = Vec::new();
        if let Some(state) = &self.state {
            state.snapshot.encode(&mut snapshot);
        }
        to_bytes(&StateValue {
            owner: self.owner.unwrap_or_default(),
            claim_epoch: self.claim_epoch.0,
            sequence: self.sequence as i64,
            metadata_index: self.metadata_index as i64,
            snapshot_epoch: self
                .state
                .as_ref()
                .and_then(|state| state.leader_epoch)
                .map_or(-1, |epoch| epoch.0),
            snapshot: &snapshot,
            initial_partitions: self.initial_partitions,
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<ShareStateEntry, DecodeError> {
        let value: StateValue<'_> = from_bytes(bytes)?;
        let snapshot = match value.snapshot {
            [] => None,
            encoded => Some(ShareSnapshot::decode(encoded).ok_or(DecodeError::ShareSnapshot)?),
        };
        let leader_epoch = (value.snapshot_epoch >= 0).then_some(LeaderEpoch(value.snapshot_epoch));
        Ok(ShareStateEntry {
            owner: Some(value.owner).filter(|owner| !owner.is_nil()),
            claim_epoch: LeaderEpoch(value.claim_epoch),
            sequence: value.sequence as u64,
            metadata_index: value.metadata_index as u64,
            initial_partitions: value.initial_partitions,
            state: snapshot.map(|snapshot| StoredShareState { snapshot, leader_epoch }),
        })
    }
}
