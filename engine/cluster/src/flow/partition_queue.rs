//! The partitions that have something to send on one replication stream.

use std::collections::VecDeque;

use base::{PartitionKey, TopicId};
use rustc_hash::{FxHashMap, FxHashSet};

/// A queue without duplicates, in which topics take turns of one request. A topic with a backlog on a thousand
/// partitions therefore delays another topic by only one request.
#[derive(Debug, Default)]
pub struct PartitionQueue {
    /// The topics with queued partitions, in the order of their turns.
    turns: VecDeque<TopicId>,
    /// The queued partitions of each of those topics, oldest first.
    topics: FxHashMap<TopicId, VecDeque<i32>>,
    members: FxHashSet<PartitionKey>,
    /// Empty lists, which keep their allocations.
    spare: Vec<VecDeque<i32>>,
}

/// How far the queue has been searched for one request.
#[derive(Debug, Default)]
pub struct QueueCursor {
    turn: usize,
    skipped: usize,
    served: Option<TopicId>,
}

impl PartitionQueue {
    /// Whether no partition is queued.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.turns.is_empty()
    }

    /// Queues a partition. Returns false if it was already queued.
    #[inline]
    pub fn push(&mut self, key: PartitionKey) -> bool {
        if !self.members.insert(key) {
            return false;
        }

        let partitions = self.topics.entry(key.topic).or_insert_with(|| {
            self.turns.push_back(key.topic);
            self.spare.pop().unwrap_or_default()
        });
        partitions.push_back(key.index);
        true
    }

    /// Removes the next partition for which `accepts` returns true. Rejected partitions keep their places, and are not
    /// examined again with this cursor.
    pub fn pop(
        &mut self,
        cursor: &mut QueueCursor,
        mut accepts: impl FnMut(PartitionKey) -> bool,
    ) -> Option<PartitionKey> {
        loop {
            let topic = *self.turns.get(cursor.turn)?;
            let partitions = self.topics.get_mut(&topic).expect("a topic with a turn has partitions");
            let found =
                partitions.range(cursor.skipped..).position(|&index| accepts(PartitionKey { topic, index }));
            let Some(position) = found else {
                (cursor.turn, cursor.skipped) = (cursor.turn + 1, 0);
                continue;
            };

            cursor.skipped += position;
            cursor.served.get_or_insert(topic);
            let key = PartitionKey { topic, index: partitions.remove(cursor.skipped)? };
            self.members.remove(&key);

            if partitions.is_empty() {
                self.turns.remove(cursor.turn);
                self.spare.extend(self.topics.remove(&topic));
            }
            return Some(key);
        }
    }

    /// Ends the turn of the topic with which a request began.
    #[inline]
    pub fn end_turn(&mut self, cursor: &QueueCursor) {
        if self.turns.front().is_some_and(|first| Some(*first) == cursor.served) {
            self.turns.rotate_left(1);
        }
    }

    /// Asserts the invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        let queued: usize = self.turns.iter().map(|topic| self.topics[topic].len()).sum();
        assert!(queued == self.members.len(), "a partition is queued twice or has no turn");
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn queue(keys: impl IntoIterator<Item = (u128, i32)>) -> PartitionQueue {
        let mut queue = PartitionQueue::default();
        for (topic, index) in keys {
            queue.push(PartitionKey { topic: TopicId(Uuid::from_u128(topic)), index });
        }
        queue
    }

    fn request(queue: &mut PartitionQueue, accepts: fn(PartitionKey) -> bool) -> Vec<(u128, i32)> {
        let mut cursor = QueueCursor::default();
        let keys = std::iter::from_fn(|| queue.pop(&mut cursor, accepts));
        let keys = keys.take(3).map(|key| (key.topic.0.as_u128(), key.index)).collect();
        queue.end_turn(&cursor);
        queue.check();
        keys
    }

    #[test]
    fn a_topic_waits_for_one_request_of_a_topic_with_many_partitions() {
        let mut queue = queue((0..1000).map(|index| (1, index)).chain([(2, 7), (2, 7), (2, 5)]));

        assert_eq!(request(&mut queue, |_| true), [(1, 0), (1, 1), (1, 2)]);
        assert_eq!(request(&mut queue, |_| true), [(2, 7), (2, 5), (1, 3)]);
    }

    #[test]
    fn rejected_partitions_stay_queued() {
        let mut queue = queue([(1, 0), (1, 1), (1, 2), (2, 1), (3, 0)]);

        assert_eq!(request(&mut queue, |key| key.index != 1), [(1, 0), (1, 2), (3, 0)]);
        assert_eq!(request(&mut queue, |_| true), [(2, 1), (1, 1)]);
        assert!(queue.is_empty());
    }
}
