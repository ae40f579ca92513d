//! The timer queue for group and member deadlines.
//!
//! Each timer exists at most once, and setting it again reschedules it. The number of timers is bounded, because each
//! is cancelled when its group, member or pending member ID is removed.
//!
//! When a timer fires, its handler checks the actual deadline and sets the timer again if the deadline has moved. A
//! heartbeat therefore does not need to touch the queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Instant, Site, buggify};

use super::limits::{PAUSE, TIMERS_MAX};

/// The memory of a timer and of its slots in both maps, without its strings.
const TIMER_BYTES: usize = 256;

/// Identifies a timeout of a group or member.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Timer {
    /// A member's session timeout.
    Session { group: String, member: String },
    /// The expiry of a member ID that was assigned but not used to join.
    Pending { group: String, member: String },
    /// A member's deadline for revoking partitions.
    Revoke { group: String, member: String },
    /// The deadline for members to send JoinGroup.
    Join { group: String },
    /// The deadline for members to send SyncGroup.
    Sync { group: String },
}

impl Timer {
    /// Returns the ID of the group that the timer belongs to.
    pub(super) fn group(&self) -> &str {
        match self {
            Timer::Session { group, .. }
            | Timer::Pending { group, .. }
            | Timer::Revoke { group, .. }
            | Timer::Join { group }
            | Timer::Sync { group } => group,
        }
    }

    /// Returns the timer's memory. The member ID counts twice, because its group stores it too.
    fn bytes(&self) -> usize {
        let member = match self {
            Timer::Session { member, .. } | Timer::Pending { member, .. } | Timer::Revoke { member, .. } => {
                member.len()
            }
            Timer::Join { .. } | Timer::Sync { .. } => 0,
        };
        TIMER_BYTES + self.group().len() + 2 * member
    }
}

/// Pending timers, ordered by deadline on a clock that excludes broker stalls.
#[derive(Debug, Default)]
pub(super) struct Timers {
    list: BTreeMap<(Instant, u64), Arc<Timer>>,
    /// Each timer's key in `list`.
    places: BTreeMap<Arc<Timer>, (Instant, u64)>,
    bytes: usize,
    next: u64,
    seen: Instant,
    lost: u64,
}

impl Timers {
    /// Converts monotonic time to the timers' clock. Broker stalls are excluded, so that they do not expire members'
    /// sessions.
    pub(super) fn steady(&mut self, now: Instant) -> Instant {
        let passed = now.since(self.seen);
        if self.seen != Instant(0) && passed > PAUSE {
            self.lost += u64::try_from(passed.as_nanos()).unwrap_or(u64::MAX);
        }
        self.seen = self.seen.max(now);
        Instant(self.seen.0.saturating_sub(self.lost))
    }

    /// Returns when the first timer is due, in monotonic time as passed to [`Timers::steady`].
    pub(super) fn next_due(&self) -> Option<Instant> {
        let (at, _) = self.list.first_key_value()?.0;
        Some(Instant(at.0.saturating_add(self.lost)))
    }

    /// Returns whether the timer limit is reached. No more members may join then, because each member needs a timer.
    pub(super) fn is_full(&self) -> bool {
        self.list.len() >= TIMERS_MAX
    }

    /// Returns the memory of all timers.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Lists each timer's group and memory.
    pub(super) fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.list.values().map(|timer| (timer.group(), timer.bytes()))
    }

    /// Sets a timer, or reschedules it if it is already set.
    pub(super) fn set(&mut self, at: Instant, timer: Timer) {
        self.next += 1;
        let (timer, place) = (Arc::new(timer), (at, self.next));
        if let Some(before) = self.places.insert(timer.clone(), place) {
            self.list.remove(&before);
        } else {
            self.bytes += timer.bytes();
        }
        self.list.insert(place, timer);
    }

    pub(super) fn cancel(&mut self, timer: &Timer) {
        if let Some(place) = self.places.remove(timer) {
            self.list.remove(&place);
            self.bytes -= timer.bytes();
        }
    }

    /// Cancels a member's session and revocation timers.
    pub(super) fn cancel_member(&mut self, group: &str, member: &str) {
        let (group, member) = (group.to_owned(), member.to_owned());
        self.cancel(&Timer::Session { group: group.clone(), member: member.clone() });
        self.cancel(&Timer::Revoke { group, member });
    }

    /// Removes and returns the earliest expired timer, if any.
    pub(super) fn due(&mut self, now: Instant) -> Option<(Instant, Timer)> {
        let entry = self.list.first_entry()?;
        let at = entry.key().0;
        if at > now || buggify(Site::TimerLate) {
            return None;
        }
        let timer = entry.remove();
        self.places.remove(&timer);
        self.bytes -= timer.bytes();
        Some((at, Arc::unwrap_or_clone(timer)))
    }
}
