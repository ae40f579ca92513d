//! Divides the memory for unread blocks among consumers.
//!
//! A block is *reserved* for a consumer from the start of its download until it has been read to its end. A consumer
//! whose share is full starts no download, so it downloads only as fast as it reads. Shares are max-min fair: what small
//! consumers have never needed is divided equally among the large ones.
//!
//! This module only keeps the accounts. Its methods return the blocks whose reservation has ended.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, Offset};

use super::keys::{ConsumerId, LogId, SlotKey};

/// How long a reservation or a share outlasts its last fetch. A slow consumer needs this long for a large response.
const RESERVATION_TIME: Duration = Duration::from_secs(60);

/// A consumer that asks only for other blocks for this long has paused or lost the partitions that fill its share.
const STALL_TIME: Duration = Duration::from_secs(5);

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The reason for a reservation.
#[derive(Clone, Copy, Debug)]
pub(super) enum BlockDemand {
    /// A fetch waits for the download. A lower turn has waited longer.
    Fetch {
        turn: u64,
    },
    /// A fetch has found the block in memory.
    Cached,
    ReadAhead,
}

#[derive(Debug)]
struct Reservation {
    consumer: ConsumerId,
    bytes: usize,
    used_at: Instant,
}

#[derive(Debug, Default)]
struct Share {
    blocks: BTreeSet<SlotKey>,
    bytes: usize,
    /// The largest value of `bytes`. Others leave that much free, because `bytes` drops with every response.
    peak_bytes: usize,
    used_at: Instant,
    /// The turn of a block that waits for space in this share.
    refused_turn: Option<u64>,
    /// The first refusal since the consumer last asked for one of `blocks`.
    stalled_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Shares {
    limit: usize,
    bytes: usize,
    reservations: BTreeMap<SlotKey, Reservation>,
    shares: BTreeMap<ConsumerId, Share>,
    swept_at: Instant,
}

impl Shares {
    pub(super) fn new(limit: usize) -> Shares {
        Shares { limit, ..Shares::default() }
    }

    pub(super) fn is_reserved(&self, key: &SlotKey) -> bool {
        self.reservations.contains_key(key)
    }

    /// Returns whether a fetch of the consumer waits for space in its share.
    pub(super) fn is_waiting(&self, consumer: ConsumerId) -> bool {
        self.shares.get(&consumer).is_some_and(|share| share.refused_turn.is_some())
    }

    /// Records that a fetch has asked for a block. Returns whether the block is reserved.
    pub(super) fn renew(&mut self, consumer: ConsumerId, key: &SlotKey, now: Instant) -> bool {
        let Some(reservation) = self.reservations.get_mut(key) else { return false };
        let share = self.shares.get_mut(&reservation.consumer).expect("a reservation is part of a share");
        (reservation.used_at, share.used_at) = (now, now);
        if reservation.consumer == consumer {
            share.stalled_since = None;
        }
        true
    }

    /// Reserves a block, at the expense of consumers that exceed their share. Returns `None` if the share is full.
    pub(super) fn reserve(
        &mut self,
        (consumer, demand): (ConsumerId, BlockDemand),
        key: SlotKey,
        bytes: usize,
        now: Instant,
    ) -> Option<Vec<SlotKey>> {
        let allowed = self.fair_share(consumer);
        let used = self.shares.get(&consumer).map_or(0, |share| share.bytes);
        let fits = used + bytes <= allowed;
        let is_granted = match demand {
            BlockDemand::Fetch { turn } => self.admit_fetch(consumer, turn, fits || used == 0, now),
            BlockDemand::Cached => fits && self.bytes + bytes <= self.limit,
            // Space for one block stays free, in case the consumer pauses this partition and fetches another.
            BlockDemand::ReadAhead => used + 2 * bytes <= allowed && !self.is_waiting(consumer),
        };
        if !is_granted {
            return None;
        }
        let mut ended = Vec::new();
        while let Some(victim) = self.victim(consumer, bytes, allowed) {
            self.release(&victim);
            ended.push(victim);
        }
        let share = self.shares.entry(consumer).or_default();
        share.blocks.insert(key);
        share.bytes += bytes;
        (share.peak_bytes, share.used_at) = (share.peak_bytes.max(share.bytes), now);
        self.bytes += bytes;
        let previous = self.reservations.insert(key, Reservation { consumer, bytes, used_at: now });
        assert!(previous.is_none(), "{key:?} was reserved twice");
        assert!(self.bytes <= self.limit.max(bytes), "reservations exceed their limit");
        Some(ended)
    }

    fn admit_fetch(&mut self, consumer: ConsumerId, turn: u64, has_space: bool, now: Instant) -> bool {
        let share = self.shares.entry(consumer).or_default();
        share.used_at = now;
        if !has_space && now.since(*share.stalled_since.get_or_insert(now)) < STALL_TIME {
            share.refused_turn = share.refused_turn.max(Some(turn));
            return false;
        }
        share.refused_turn.take_if(|refused| *refused <= turn);
        share.stalled_since = None;
        true
    }

    /// The bytes that a consumer may reserve.
    fn fair_share(&self, consumer: ConsumerId) -> usize {
        let others = self.shares.iter().filter(|(id, _)| **id != consumer);
        let mut peaks: Vec<usize> = others.map(|(_, share)| share.peak_bytes).collect();
        peaks.sort_unstable();
        let (mut bytes, mut consumers) = (self.limit, peaks.len() + 1);
        for peak in peaks {
            if peak < bytes / consumers {
                (bytes, consumers) = (bytes - peak, consumers - 1);
            }
        }
        bytes / consumers
    }

    /// The next reservation that must end before `consumer` gets `bytes` more.
    fn victim(&self, consumer: ConsumerId, bytes: usize, allowed: usize) -> Option<SlotKey> {
        let share = match self.shares.get(&consumer) {
            Some(own) if own.bytes > 0 && own.bytes + bytes > allowed => own,
            _ if self.bytes + bytes <= self.limit => return None,
            _ => self.shares.values().max_by_key(|share| (share.bytes, Reverse(share.used_at)))?,
        };
        // The last block of a log is the furthest from being read.
        share.blocks.last().copied()
    }

    /// Ends a block's reservation, if it has one.
    pub(super) fn release(&mut self, key: &SlotKey) {
        let Some(Reservation { consumer, bytes, .. }) = self.reservations.remove(key) else { return };
        let share = self.shares.get_mut(&consumer).expect("a reservation is part of a share");
        assert!(share.blocks.remove(key), "{key:?} is missing from its share");
        share.bytes -= bytes;
        self.bytes -= bytes;
        assert_eq!(share.bytes == 0, share.blocks.is_empty(), "a share's size disagrees with its blocks");
    }

    /// Ends a consumer's reservations of the blocks of `log` that end at or below `end`.
    pub(super) fn release_below(&mut self, consumer: ConsumerId, log: LogId, end: Offset) -> Vec<SlotKey> {
        let Some(share) = self.shares.get(&consumer) else { return Vec::new() };
        let key_at = |end| SlotKey::Block { log, end, base: end };
        let ended: Vec<SlotKey> = share.blocks.range(key_at(Offset::ZERO)..=key_at(end)).copied().collect();
        ended.iter().for_each(|key| self.release(key));
        ended
    }

    /// Removes the share of a consumer that has reached a local log, unless it still reads other remote logs.
    pub(super) fn leave(&mut self, consumer: ConsumerId) {
        if self.shares.get(&consumer).is_some_and(|share| share.bytes == 0 && share.refused_turn.is_none()) {
            self.shares.remove(&consumer);
        }
    }

    /// Ends the reservations and shares that no fetch has used for [`RESERVATION_TIME`].
    pub(super) fn expire(&mut self, now: Instant) -> Vec<SlotKey> {
        if now.since(self.swept_at) < SWEEP_INTERVAL {
            return Vec::new();
        }
        self.swept_at = now;
        let is_expired = |used_at| now.since(used_at) >= RESERVATION_TIME;
        let expired = self.reservations.iter().filter(|(_, reservation)| is_expired(reservation.used_at));
        let ended: Vec<SlotKey> = expired.map(|(key, _)| *key).collect();
        ended.iter().for_each(|key| self.release(key));
        self.shares.retain(|_, share| !is_expired(share.used_at));
        assert_eq!(self.bytes, self.shares.values().map(|share| share.bytes).sum::<usize>());
        ended
    }
}
