//! The leader's state for the replication requests to one core of another broker.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::WorkLoop;
use base::{Bug, Instant, LeaderEpoch, Offset, PartitionKey, planted};
use cluster::flow::{FollowerSample, PartitionQueue, StreamWindow, Traffic};
use cluster::replica::{LeaderState, LentBuffers};
use rustc_hash::FxHashSet;

/// The number of closed segments that one stream transfers concurrently. The follower keeps files open for each.
/// Partitions that need no closed segment are not limited by this.
const SEGMENT_TRANSFERS_MAX: usize = 8;

/// A partition that has sent nothing for this long stops counting towards the limit on concurrent segment transfers.
const TRANSFER_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// For this long after a replication throttle has held a partition back, the throttle counts as the limit of catch-up.
const THROTTLED_TIME: Duration = Duration::from_secs(2);

/// Which partitions a stream carries. Coordinators have their own streams, so that an offset commit waits neither for a
/// window that producers have filled, nor for the disk reads of a lagging topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum StreamKind {
    #[default]
    Records,
    Coordinators,
}

impl StreamKind {
    pub(super) const ALL: [StreamKind; 2] = [StreamKind::Records, StreamKind::Coordinators];

    pub(super) fn of(leader: &LeaderState) -> Self {
        if leader.is_internal && !planted(Bug::ShareCoordinatorStreams) {
            StreamKind::Coordinators
        } else {
            StreamKind::Records
        }
    }
}

/// The partitions that wait for one stream, and its requests in flight.
#[derive(Default)]
pub(super) struct ReplicationStream {
    pub(super) kind: StreamKind,
    /// The partitions with a request to send, indexed by [`Traffic`].
    queues: [RefCell<PartitionQueue>; 2],
    /// Builds and sends the requests.
    pub(super) sender: WorkLoop,
    /// The partitions that are transferring closed segments, each with the time of its last request.
    segment_transfers: RefCell<BTreeMap<PartitionKey, Instant>>,
    /// Counts the buffer pool buffers that the requests to this remote core are using.
    pub(super) lent: LentBuffers,
    pub(super) window: RefCell<StreamWindow>,
    last_request_id: Cell<u64>,
    /// The size of the previous request without its lent batches. It predicts the next, whose buffer need not grow.
    pub(super) last_encoded_bytes: Cell<usize>,
    /// The entries of the next list of high watermarks.
    pub(super) high_watermarks: RefCell<Vec<(PartitionKey, LeaderEpoch, Offset)>>,
    /// The IDs of the outbound connection that carries the requests and the inbound one that carries the responses.
    pub(super) connections: Cell<(u64, u64)>,
    /// The last time at which a response arrived or no request was in flight.
    pub(super) last_progress: Cell<Instant>,
    last_response: Cell<Instant>,
    /// Since when the follower has owed a response. Giving its requests up does not clear this.
    awaited_since: Cell<Option<Instant>>,
    /// Whether a request of each [`Traffic`] has been begun but not sent. It may wait for the disk.
    building: [Cell<bool>; 2],
    /// The partitions of the catch-up request that is being built. An in-sync request must not overtake it with their
    /// next batches.
    pub(super) catching_up: RefCell<FxHashSet<PartitionKey>>,
    /// When a replication throttle last held a partition back.
    pub(super) throttled_at: Cell<Option<Instant>>,
    /// The bytes of catch-up requests that the follower has accepted since the last sample.
    pub(super) copied: Cell<usize>,
    /// The bytes of all requests that the follower has accepted since the last sample, and of those that it has rejected.
    pub(super) drained: Cell<usize>,
    pub(super) rejected: Cell<usize>,
}

impl ReplicationStream {
    pub(super) fn new(kind: StreamKind, lent: LentBuffers, last_request_id: u64) -> Rc<Self> {
        Rc::new(ReplicationStream {
            kind,
            lent,
            last_request_id: Cell::new(last_request_id),
            ..Self::default()
        })
    }

    pub(super) fn queue(&self, traffic: Traffic) -> &RefCell<PartitionQueue> {
        &self.queues[traffic as usize]
    }

    /// Returns false if the partition was queued already. Does not wake the stream.
    pub(super) fn enqueue(&self, key: PartitionKey, is_awaited: bool) -> bool {
        let traffic = if is_awaited { Traffic::InSync } else { Traffic::CatchUp };
        self.queue(traffic).borrow_mut().push(key)
    }

    /// Adds a high watermark to the next list. Returns false if the follower must get it in a request.
    pub(super) fn announce(&self, key: PartitionKey, epoch: LeaderEpoch, high_watermark: Offset) -> bool {
        let is_connected = self.connections.get().0 != 0;
        if is_connected {
            self.high_watermarks.borrow_mut().push((key, epoch, high_watermark));
        }
        is_connected
    }

    #[inline]
    pub(super) fn has_queued(&self, traffic: Traffic) -> bool {
        !self.queue(traffic).borrow().is_empty()
    }

    pub(super) fn is_building(&self, traffic: Traffic) -> bool {
        self.building[traffic as usize].get()
    }

    /// Marks a request as being built, and returns its ID.
    pub(super) fn begin_request(&self, traffic: Traffic) -> u64 {
        self.building[traffic as usize].set(true);
        self.last_request_id.replace(self.last_request_id.get() + 1) + 1
    }

    /// Marks a request as sent or given up.
    pub(super) fn end_request(&self, traffic: Traffic) {
        self.building[traffic as usize].set(false);
        if traffic == Traffic::CatchUp {
            self.catching_up.borrow_mut().clear();
        }
    }

    /// Call this before a request is sent, because a follower that reads nothing also blocks the send queue.
    pub(super) fn await_response(&self, now: Instant) {
        self.awaited_since.update(|since| since.or(Some(now)));
    }

    /// Call this after the window has released the acknowledged request.
    pub(super) fn record_response(&self, now: Instant) {
        self.last_progress.set(now);
        self.last_response.set(now);
        self.awaited_since.set(self.window.borrow().oldest_sent().map(|_| now));
    }

    /// Whether the follower has been silent for `limit`. The time that the leader takes to read a request from its own
    /// disk does not count.
    pub(super) fn is_silent(&self, limit: Duration, is_connected: bool, now: Instant) -> bool {
        let waits_for_leader =
            self.is_building(Traffic::InSync) && is_connected && !planted(Bug::BlameFollowerForLeaderReads);
        match self.awaited_since.get() {
            Some(since) => now.since(since) >= limit,
            None => !waits_for_leader && now.since(self.last_response.get()) >= limit,
        }
    }

    /// Whether any partition has a request to send.
    pub(super) fn has_work(&self) -> bool {
        self.has_queued(Traffic::InSync) || self.has_queued(Traffic::CatchUp)
    }

    /// Returns the kind of the next request, or `None` if nothing can be sent now. The kinds never share a request,
    /// because the follower responds to a request as a whole.
    pub(super) fn next_traffic(&self, preferred: Traffic) -> Option<Traffic> {
        let may_begin = |kind: &Traffic| !self.is_building(*kind) && self.may_send(*kind);
        [preferred, Traffic::InSync, Traffic::CatchUp].into_iter().find(may_begin)
    }

    fn may_send(&self, traffic: Traffic) -> bool {
        let is_contended = self.has_queued(Traffic::InSync) && self.has_queued(Traffic::CatchUp);
        self.has_queued(traffic) && self.window.borrow().has_room(traffic, is_contended)
    }

    /// Whether a partition may send now. Sending from a closed segment (`is_closed`) takes or renews one of the limited
    /// transfer slots; any other request releases the partition's slot.
    pub(super) fn try_admit(&self, key: PartitionKey, is_closed: bool, now: Instant) -> bool {
        let mut transfers = self.segment_transfers.borrow_mut();
        if transfers.is_empty() && !is_closed {
            return true;
        }

        transfers.retain(|other, sent| *other != key && now.since(*sent) < TRANSFER_IDLE_TIMEOUT);
        let has_slot = transfers.len() < SEGMENT_TRANSFERS_MAX;
        if is_closed && has_slot {
            transfers.insert(key, now);
        }
        has_slot || !is_closed
    }

    pub(super) fn add_to_sample(&self, sample: &mut FollowerSample, now: Instant) {
        sample.in_flight += self.window.borrow().in_flight();
        sample.drained += self.drained.take();
        sample.rejected += self.rejected.take();
        sample.copied += self.copied.take();
        if let Some(sent) = self.window.borrow().oldest_sent() {
            sample.silence = sample.silence.max(now.since(sent.max(self.last_response.get())));
        }

        let has_backlog = self.has_queued(Traffic::CatchUp) || self.is_building(Traffic::CatchUp);
        let is_throttled = self.throttled_at.get().is_some_and(|at| now.since(at) < THROTTLED_TIME);
        sample.is_catching_up |= has_backlog && !is_throttled && self.connections.get().0 != 0;
    }

    /// Asserts the invariants.
    pub(super) fn check(&self) {
        self.window.borrow().check();
        self.queues.iter().for_each(|queue| queue.borrow().check());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Instant {
        Instant(1).after(Duration::from_secs(seconds))
    }

    #[test]
    fn a_follower_is_not_silent_while_its_leader_reads_the_next_request() {
        let stream = ReplicationStream::default();
        stream.record_response(at(0));

        stream.begin_request(Traffic::InSync);
        assert!(!stream.is_silent(LIMIT, true, at(7)));

        stream.await_response(at(7));
        stream.end_request(Traffic::InSync);
        assert!(!stream.is_silent(LIMIT, true, at(11)));

        stream.begin_request(Traffic::InSync);
        assert!(
            stream.is_silent(LIMIT, true, at(12)),
            "another request does not excuse the missing response"
        );
    }

    #[test]
    fn a_follower_without_a_connection_is_silent() {
        let stream = ReplicationStream::default();
        stream.record_response(at(0));
        stream.begin_request(Traffic::InSync);

        assert!(!stream.is_silent(LIMIT, false, at(4)));
        assert!(stream.is_silent(LIMIT, false, at(5)));
    }
}
