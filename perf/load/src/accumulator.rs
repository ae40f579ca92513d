//! One producer's buffer. It holds a queue of batches per partition and, for each broker, the order in which the
//! batches become ready to send.
//!
//! Only the first batch of a queue can be sent, and only while its partition is *routed*, that is, assigned to a
//! broker. A retried batch is put back into its queue in sequence order. Partitions without batches have no state.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use super::batch::Batch;

/// The memory that is counted for each batch in addition to its encoded bytes, so that the buffer size also limits
/// the number of tiny batches.
const BATCH_OVERHEAD_BYTES: usize = 256;

/// The minimum time between two checks for expired batches, because each check visits every queue.
const EXPIRY_PERIOD_NS: u64 = 20_000_000;

#[derive(Debug)]
struct PartitionQueue {
    /// The first batch. It is kept inline, so that the usual queue of one batch allocates nothing.
    first: Batch,
    rest: VecDeque<Batch>,
    /// The broker index and ready time under which this queue is listed in [`ReadyOrder`].
    listed: Option<(usize, u64)>,
}

/// For each broker, the partitions that have a batch for it, ordered by the time at which their first batch is ready
/// to send.
#[derive(Debug, Default)]
struct ReadyOrder(Vec<BTreeSet<(u64, usize)>>);

impl ReadyOrder {
    fn list(&mut self, queue: &mut PartitionQueue, node: Option<usize>) {
        if let Some((node, ready_ns)) = queue.listed.take() {
            self.0[node].remove(&(ready_ns, queue.first.partition));
        }
        if let Some(node) = node {
            if self.0.len() <= node {
                self.0.resize_with(node + 1, BTreeSet::new);
            }
            self.0[node].insert((queue.first.ready_ns, queue.first.partition));
            queue.listed = Some((node, queue.first.ready_ns));
        }
    }
}

/// The batches that wait to be sent or retried.
#[derive(Debug, Default)]
pub(super) struct Accumulator {
    queues: FxHashMap<usize, PartitionQueue>,
    order: ReadyOrder,
    /// Entry `n` counts the queues with more than `n` batches, and is never 0.
    longer_than: Vec<u32>,
    bytes: usize,
    /// The time of the next check for expired batches. It is valid only while the accumulator holds batches.
    expiry_ns: u64,
}

impl Accumulator {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns whether another record may be added. One batch's overhead is not counted, so that a buffer size equal
    /// to the batch size still allows a full batch.
    pub(super) fn has_space(&self, buffer_bytes: usize) -> bool {
        self.bytes.saturating_sub(BATCH_OVERHEAD_BYTES) < buffer_bytes
    }

    /// The number of batches of a partition.
    pub(super) fn queue_len(&self, partition: usize) -> usize {
        self.queues.get(&partition).map_or(0, |queue| 1 + queue.rest.len())
    }

    pub(super) fn longest_queue(&self) -> usize {
        self.longer_than.len()
    }

    pub(super) fn first(&self, partition: usize) -> Option<&Batch> {
        self.queues.get(&partition).map(|queue| &queue.first)
    }

    pub(super) fn last(&self, partition: usize) -> Option<&Batch> {
        self.queues.get(&partition).map(|queue| queue.rest.back().unwrap_or(&queue.first))
    }

    /// Returns the batch with the earliest ready time among the partitions that are assigned to broker `node`.
    pub(super) fn next_for(&self, node: usize) -> Option<&Batch> {
        self.first(self.order.0.get(node)?.first()?.1)
    }

    /// Returns whether any batch was ready to send at `now_ns` but is still queued for its broker.
    pub(super) fn has_backlog(&self, now_ns: u64) -> bool {
        self.order.0.iter().filter_map(BTreeSet::first).any(|(ready_ns, _)| *ready_ns <= now_ns)
    }

    /// Calls `append` on the partition's last batch. Returns `None` if the partition has no batch that still accepts
    /// records.
    pub(super) fn fill<R>(&mut self, partition: usize, append: impl FnOnce(&mut Batch) -> R) -> Option<R> {
        let queue = self.queues.get_mut(&partition)?;
        let batch = queue.rest.back_mut().unwrap_or(&mut queue.first);
        if batch.is_closed {
            return None;
        }
        let before = batch.plain_bytes;
        let result = append(batch);
        self.bytes += batch.plain_bytes - before;
        if let Some((node, ready_ns)) = queue.listed
            && ready_ns != queue.first.ready_ns
        {
            self.order.list(queue, Some(node));
        }
        Some(result)
    }

    /// Queues a new or retried batch. If the batch becomes the first in its partition's queue, the partition is
    /// assigned to `leader`.
    pub(super) fn insert(&mut self, batch: Batch, leader: Option<usize>) {
        if self.is_empty() || batch.expires_ns < self.expiry_ns {
            self.expiry_ns = batch.expires_ns;
        }
        self.bytes += batch.plain_bytes + BATCH_OVERHEAD_BYTES;
        let len_before = match self.queues.entry(batch.partition) {
            Entry::Vacant(entry) => {
                let queue =
                    entry.insert(PartitionQueue { first: batch, rest: VecDeque::new(), listed: None });
                self.order.list(queue, leader);
                0
            }
            Entry::Occupied(entry) => {
                let queue = entry.into_mut();
                if batch.first_sequence < queue.first.first_sequence {
                    queue.rest.push_front(std::mem::replace(&mut queue.first, batch));
                    self.order.list(queue, leader);
                } else {
                    let at = queue.rest.partition_point(|other| other.first_sequence < batch.first_sequence);
                    queue.rest.insert(at, batch);
                }
                queue.rest.len()
            }
        };
        match self.longer_than.get_mut(len_before) {
            Some(queues) => *queues += 1,
            None => self.longer_than.push(1),
        }
    }

    /// Removes and returns a partition's first batch. The partition is left without a broker until the next
    /// [`Accumulator::route`], because a request can carry only one batch per partition.
    pub(super) fn take(&mut self, partition: usize) -> Option<Batch> {
        let Entry::Occupied(mut entry) = self.queues.entry(partition) else { return None };
        let queue = entry.get_mut();
        self.order.list(queue, None);
        self.longer_than[queue.rest.len()] -= 1;
        self.longer_than.pop_if(|queues| *queues == 0);
        let batch = match queue.rest.pop_front() {
            Some(next) => std::mem::replace(&mut queue.first, next),
            None => entry.remove().first,
        };
        self.bytes -= batch.plain_bytes + BATCH_OVERHEAD_BYTES;
        Some(batch)
    }

    /// Assigns a partition's batches to broker `node`. With `None`, they cannot be sent.
    pub(super) fn route(&mut self, partition: usize, node: Option<usize>) {
        if let Some(queue) = self.queues.get_mut(&partition) {
            self.order.list(queue, node);
        }
    }

    pub(super) fn route_all(&mut self, leader_of: impl Fn(usize) -> Option<usize>) {
        for (partition, queue) in &mut self.queues {
            self.order.list(queue, leader_of(*partition));
        }
    }

    /// When [`Accumulator::take_expired`] should be called.
    pub(super) fn expiry_ns(&self) -> u64 {
        if self.is_empty() { u64::MAX } else { self.expiry_ns }
    }

    /// Removes and returns the batches whose delivery timeout has expired. The batches of each partition stay in
    /// order.
    pub(super) fn take_expired(&mut self, now_ns: u64) -> Vec<Batch> {
        let is_expired = |batch: &Batch| batch.expires_ns <= now_ns;
        let overdue = self.queues.values().filter(|queue| is_expired(&queue.first));
        let overdue: Vec<_> = overdue.map(|queue| (queue.first.partition, queue.listed)).collect();
        let mut expired = Vec::new();
        for (partition, listed) in overdue {
            while self.first(partition).is_some_and(is_expired) {
                expired.extend(self.take(partition));
            }
            self.route(partition, listed.map(|(node, _)| node));
        }
        let next_ns = self.queues.values().map(|queue| queue.first.expires_ns).min();
        self.expiry_ns = next_ns.unwrap_or(0).max(now_ns + EXPIRY_PERIOD_NS);
        expired
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Batch> + use<> {
        let queues = std::mem::take(self).queues.into_values();
        queues.flat_map(|queue| std::iter::once(queue.first).chain(queue.rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A batch of 1,000 bytes whose ready time equals its sequence.
    fn batch(partition: usize, sequence: u64) -> Batch {
        let (ready_ns, expires_ns) = (sequence, sequence + 100);
        Batch {
            partition,
            first_sequence: sequence,
            ready_ns,
            expires_ns,
            plain_bytes: 1_000,
            ..Batch::default()
        }
    }

    fn filled(batches: &[(usize, u64)]) -> Accumulator {
        let mut buffer = Accumulator::default();
        for &(partition, sequence) in batches {
            buffer.insert(batch(partition, sequence), Some(partition % 2));
        }
        buffer
    }

    fn drain(buffer: &mut Accumulator, node: usize) -> Vec<u64> {
        let next = || {
            let batch = buffer.take(buffer.next_for(node)?.partition)?;
            buffer.route(batch.partition, Some(node));
            Some(batch.first_sequence)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn batches_for_a_broker_are_sent_oldest_first_and_retries_keep_their_order() {
        let mut buffer = filled(&[(1, 1), (0, 30), (2, 15), (0, 10), (0, 20)]);
        assert_eq!((buffer.longest_queue(), buffer.queue_len(2)), (3, 1));
        assert_eq!(drain(&mut buffer, 0), [10, 15, 20, 30]);
        assert_eq!(buffer.longest_queue(), 1);
        buffer.route_all(|_| Some(0));
        assert_eq!((drain(&mut buffer, 1), drain(&mut buffer, 0)), (vec![], vec![1]));
        assert!(buffer.is_empty());
    }

    #[test]
    fn a_full_batch_overtakes_a_lingering_one_and_frees_its_space() {
        let mut buffer = filled(&[(0, 10), (2, 20)]);
        assert!(buffer.has_space(3_000));
        buffer.fill(2, |batch| {
            batch.plain_bytes += 1_000;
            batch.close(5);
        });
        assert!(!buffer.has_space(3_000) && buffer.fill(2, |_| ()).is_none());
        assert_eq!(drain(&mut buffer, 0), [20, 10]);
        assert!(buffer.has_space(1));
    }

    #[test]
    fn only_overdue_batches_expire() {
        let mut buffer = filled(&[(0, 10), (0, 20), (0, 30), (1, 40)]);
        assert_eq!(buffer.expiry_ns(), 110);
        let expired: Vec<_> = buffer.take_expired(120).iter().map(|batch| batch.first_sequence).collect();
        assert_eq!(
            (expired, drain(&mut buffer, 0), drain(&mut buffer, 1)),
            (vec![10, 20], vec![30], vec![40])
        );
        assert_eq!(buffer.expiry_ns(), u64::MAX);
    }
}
