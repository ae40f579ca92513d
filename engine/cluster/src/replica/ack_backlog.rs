//! Bounds the records that leaders have acknowledged with `acks=1` and that no in-sync follower has yet.
//!
//! A leader can stop only once a successor has these records, so the backlog is measured as the time that they need: its
//! bytes divided by the rate of replication. Its age would not do, because clients can be far faster than the followers.
//! Partitions with the same ISR are measured together, since one of a thousand makes progress only now and then.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, LeaderEpoch, NodeId, PartitionKey};
use smallvec::SmallVec;

use super::leader_acks::BacklogSample;
use super::leader_state::LeaderState;

/// How long the best successor may need to catch up. A stop waits four times as long, in case replication slows down.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(5);

/// A backlog below one full batch is never limited, because a rate measured under so little load says nothing.
const BACKLOG_BYTES_MIN: u64 = 1 << 20;

/// A rate needs progress over more than one tick. A single tick may end in a short stall, such as a slow flush.
const MEASURING_TIME_MIN: Duration = Duration::from_millis(150);

/// The time over which older progress loses half of its weight.
const RATE_MEMORY: Duration = Duration::from_secs(2);

/// The backlogs of the partitions that one core leads. In each tick, call [`Self::add`] for the active partitions, and
/// then [`Self::finish_tick`].
#[derive(Default, Debug)]
pub struct AckBacklogs {
    by_isr: BTreeMap<SmallVec<[NodeId; 4]>, SharedBacklog>,
    last_tick: Instant,
}

/// The backlog of the partitions with one ISR.
#[derive(Default, Debug)]
struct SharedBacklog {
    /// The sum of this tick's samples, if there are any.
    sum: Option<BacklogSample>,
    /// The partitions whose successors lack records from before the previous tick.
    overdue: Vec<(PartitionKey, LeaderEpoch)>,
    /// Measured only while records are overdue, because followers that keep up show the load and not their capacity.
    rate: Option<ReplicationRate>,
}

#[derive(Debug)]
struct ReplicationRate {
    last_progress: Instant,
    bytes: f64,
    seconds: f64,
}

impl AckBacklogs {
    /// Samples a partition. Call this before [`LeaderState::tick`].
    pub fn add(&mut self, key: PartitionKey, leader: &mut LeaderState) {
        let Some(sample) = leader.sample_backlog() else { return };
        let mut isr = leader.isr.clone();
        isr.sort_unstable();

        let shared = self.by_isr.entry(isr).or_default();
        let sum = shared.sum.get_or_insert_default();
        sum.bytes += sample.bytes;
        sum.replicated_bytes += sample.replicated_bytes;
        if sample.is_overdue {
            shared.overdue.push((key, leader.epoch()));
        }
    }

    /// Returns the partitions that must not accept `acks=1` batches until the next tick.
    pub fn finish_tick(&mut self, now: Instant) -> Vec<(PartitionKey, LeaderEpoch)> {
        let last_tick = std::mem::replace(&mut self.last_tick, now);
        let mut excessive = Vec::new();

        self.by_isr.retain(|_, shared| {
            let Some(sum) = shared.sum.take() else { return false };
            if shared.overdue.is_empty() {
                shared.rate = None;
                return true;
            }

            let rate = shared.rate.get_or_insert(ReplicationRate::since(last_tick));
            rate.record(sum.replicated_bytes, now);
            if sum.bytes > BACKLOG_BYTES_MIN && rate.needs_too_long_for(sum.bytes) {
                excessive.append(&mut shared.overdue);
            }
            shared.overdue.clear();
            true
        });
        excessive
    }
}

impl ReplicationRate {
    fn since(start: Instant) -> ReplicationRate {
        ReplicationRate { last_progress: start, bytes: 0.0, seconds: 0.0 }
    }

    /// A stall counts only once it ends. A follower that stays silent leaves the ISR instead.
    fn record(&mut self, bytes: u64, now: Instant) {
        if bytes == 0 {
            return;
        }

        let seconds = now.since(std::mem::replace(&mut self.last_progress, now)).as_secs_f64();
        let weight = 1.0 / (1.0 + seconds / RATE_MEMORY.as_secs_f64());
        self.bytes = self.bytes * weight + bytes as f64;
        self.seconds = self.seconds * weight + seconds;
    }

    fn needs_too_long_for(&self, backlog_bytes: u64) -> bool {
        self.seconds >= MEASURING_TIME_MIN.as_secs_f64()
            && backlog_bytes as f64 * self.seconds > self.bytes * CATCH_UP_TIME_MAX.as_secs_f64()
    }
}

#[cfg(test)]
mod tests {
    use base::{CoreId, Offset, TopicId};

    use super::*;
    use crate::replica::ReplicateResult;

    const TICK: Duration = Duration::from_millis(100);
    const RECORD_BYTES: usize = 10_000;
    const FOLLOWERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

    /// Offers 100 records per tick for 20 s, while each follower stores `speeds(tick)` of them. Returns the ticks in which
    /// the partition was held, and the largest backlog of the first follower.
    fn run(speeds: impl Fn(u32) -> [i64; 2]) -> (usize, i64) {
        let key = PartitionKey { topic: TopicId::ZERO, index: 0 };
        let mut now = Instant(1);
        let followers = FOLLOWERS.into_iter().map(|node| (node, CoreId(0)));
        let empty = (Offset::ZERO, Offset::ZERO);
        let mut leader = LeaderState::new((NodeId(1), LeaderEpoch(0)), followers, empty, Offset::ZERO, now);
        leader.set_isr(&[NodeId(1), NodeId(2), NodeId(3)], 1, now);
        for node in FOLLOWERS {
            let probe = leader.next_request(node).unwrap();
            leader.record_sent(node, &probe, probe.from);
        }

        let mut backlogs = AckBacklogs::default();
        backlogs.finish_tick(now);
        let mut end = 0;
        let mut stored = [0; 2];
        let mut is_held = false;
        let mut held_ticks = 0;
        let mut backlog_max = 0;

        for tick in 0..200 {
            now = now.after(TICK);
            if !is_held {
                leader.record_leader_ack(Offset(end)..Offset(end + 100), 100 * RECORD_BYTES);
                end += 100;
                leader.advance_log_end(Offset(end), Offset(end));
            }
            for (at, node) in FOLLOWERS.into_iter().enumerate() {
                stored[at] = end.min(stored[at] + speeds(tick)[at]);
                let response = (leader.followers[at].attempt, ReplicateResult::Appended(Offset(stored[at])));
                leader.handle_response(node, response, |_, _| None, Offset::ZERO, now);
            }

            backlogs.add(key, &mut leader);
            leader.tick(now, |_| Duration::MAX, |_| crate::replica::Fitness::Fit);
            is_held = !backlogs.finish_tick(now).is_empty();
            held_ticks += usize::from(is_held);
            backlog_max = backlog_max.max(end - stored[0]);
        }
        (held_ticks, backlog_max)
    }

    #[test]
    fn the_backlog_stays_near_five_seconds_of_replication() {
        for speed in [10, 25, 50] {
            let (_, backlog) = run(|_| [speed, 1]);
            assert!((50 * speed..=50 * speed + 200).contains(&backlog), "{backlog} at {speed} per tick");
        }
    }

    #[test]
    fn one_follower_that_keeps_up_is_enough() {
        assert_eq!(run(|_| [1, 100]).0, 0);
    }

    #[test]
    fn followers_that_are_less_than_five_seconds_behind_delay_nothing() {
        assert_eq!(run(|_| [85, 85]).0, 0);
        assert_eq!(run(|tick| if (50..70).contains(&tick) { [0, 0] } else { [1000, 1000] }).0, 0);
    }
}
