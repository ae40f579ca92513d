//! A share session: the partitions that a leader remembers for a member, and the epoch that orders its requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use uuid::Uuid;
use wire::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic};
use wire::share_fetch::{AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic};
use wire::{ErrorCode, share_acknowledge, share_fetch};

use crate::group::requests::MemberIdentity;

const CLOSE_EPOCH: i32 = -1;

/// A topic ID and a partition index.
pub type PartitionId = (Uuid, i32);

/// How a share consumer acknowledges an acquired record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// The offset has no record for the application.
    Gap = 0,
    /// The record was processed.
    Accept = 1,
    /// The record should be delivered again.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
}

/// Acknowledgements that have not been sent yet.
#[derive(Debug, Default)]
pub struct Acknowledgements(pub(super) BTreeMap<PartitionId, Vec<AcknowledgementBatch>>);

impl Acknowledgements {
    /// Whether there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an acknowledgement of type `kind` for `offsets`, which must be above all offsets added earlier for this
    /// partition.
    #[inline]
    pub(super) fn add(
        &mut self,
        partition: PartitionId,
        offsets: RangeInclusive<i64>,
        kind: AcknowledgeType,
    ) {
        if offsets.is_empty() {
            return;
        }
        let (first_offset, last_offset) = offsets.into_inner();
        let batches = self.0.entry(partition).or_default();
        match batches.last_mut() {
            Some(last) if last.last_offset + 1 == first_offset && last.acknowledge_types == [kind as i8] => {
                last.last_offset = last_offset;
            }
            _ => batches.push(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind as i8],
            }),
        }
    }
}

/// Builds the requests of one share session. After a disconnect or a top-level error, the caller must start a new
/// `ShareSession`.
#[derive(Debug, Default)]
pub struct ShareSession {
    epoch: i32,
    partitions: BTreeSet<PartitionId>,
}

impl ShareSession {
    /// Builds the next ShareFetch request for the `wanted` partitions. The caller sets the request's wait time and
    /// limits.
    pub fn fetch<'a>(
        &mut self,
        member: &'a MemberIdentity,
        wanted: BTreeSet<PartitionId>,
        Acknowledgements(mut listed): Acknowledgements,
    ) -> share_fetch::Request<'a> {
        for added in wanted.difference(&self.partitions) {
            listed.entry(*added).or_default();
        }
        let listed = by_topic(listed, |partition_index, acknowledgement_batches| FetchPartition {
            partition_index,
            acknowledgement_batches,
        });
        let forgotten = by_topic(self.partitions.difference(&wanted).map(|id| (*id, ())), |index, ()| index);
        self.partitions = wanted;
        share_fetch::Request {
            group_id: Some(&member.group),
            member_id: Some(&member.member_id),
            share_session_epoch: self.next_epoch(),
            min_bytes: 1,
            topics: listed
                .into_iter()
                .map(|(topic_id, partitions)| FetchTopic { topic_id, partitions })
                .collect(),
            forgotten_topics_data: forgotten
                .into_iter()
                .map(|(topic_id, partitions)| ForgottenTopic { topic_id, partitions })
                .collect(),
            ..share_fetch::Request::default()
        }
    }

    /// Builds a ShareAcknowledge request, which acknowledges records without acquiring more.
    pub fn acknowledge<'a>(
        &mut self,
        member: &'a MemberIdentity,
        acknowledgements: Acknowledgements,
    ) -> share_acknowledge::Request<'a> {
        let topics = by_topic(acknowledgements.0, |partition_index, acknowledgement_batches| {
            AcknowledgePartition { partition_index, acknowledgement_batches }
        });
        share_acknowledge::Request {
            group_id: Some(&member.group),
            member_id: Some(&member.member_id),
            share_session_epoch: self.next_epoch(),
            topics: topics
                .into_iter()
                .map(|(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions })
                .collect(),
            ..share_acknowledge::Request::default()
        }
    }

    /// Builds the request that closes the session. Closing releases the records that the member has acquired but not
    /// acknowledged.
    #[must_use]
    pub fn close(mut self, member: &MemberIdentity) -> share_acknowledge::Request<'_> {
        self.epoch = CLOSE_EPOCH;
        self.acknowledge(member, Acknowledgements::default())
    }

    fn next_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }
}

fn by_topic<X, P>(
    items: impl IntoIterator<Item = (PartitionId, X)>,
    entry: impl Fn(i32, X) -> P,
) -> BTreeMap<Uuid, Vec<P>> {
    let mut topics: BTreeMap<Uuid, Vec<P>> = BTreeMap::new();
    for ((topic, partition), item) in items {
        topics.entry(topic).or_default().push(entry(partition, item));
    }
    topics
}

/// Whether a fetch should be retried after this error.
#[must_use]
pub fn is_transient(code: ErrorCode) -> bool {
    match code {
        // The protocol calls these retriable, but retrying would hide a condition that needs an operator.
        ErrorCode::CorruptMessage | ErrorCode::ShareSessionLimitReached => false,
        ErrorCode::FencedStateEpoch => true,
        code => code.is_retriable(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_lists_only_changes_and_acknowledgements() {
        let (member, mut session) = (MemberIdentity::new("g".to_owned()), ShareSession::default());
        let mut fetch = |wanted: &[i32], acknowledged: &[i32]| {
            let mut pending = Acknowledgements::default();
            acknowledged.iter().for_each(|p| pending.add((Uuid::nil(), *p), 0..=0, AcknowledgeType::Accept));
            let request = session.fetch(&member, wanted.iter().map(|p| (Uuid::nil(), *p)).collect(), pending);
            let listed = request.topics.iter().flat_map(|t| &t.partitions).map(|p| p.partition_index);
            let forgotten = request.forgotten_topics_data.into_iter().flat_map(|t| t.partitions);
            (request.share_session_epoch, Vec::from_iter(listed), Vec::from_iter(forgotten))
        };
        assert_eq!(fetch(&[0, 1], &[]), (0, vec![0, 1], vec![]));
        assert_eq!(fetch(&[0, 1], &[1]), (1, vec![1], vec![]));
        assert_eq!(fetch(&[1, 2], &[0]), (2, vec![0, 2], vec![0]));
    }
}
