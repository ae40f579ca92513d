//! Deadlines of groups, earliest first.
//!
//! There is one timer of a kind: setting it again moves it. What is over takes its timers along, so
//! their number is bounded by the groups, members and ids given away that there are.
//!
//! A timer that fires is a question, not a verdict: its owner looks whether its time is really over
//! and sets the next one if not. So a heartbeat costs nothing here.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Instant, Site, buggify};

use super::limits::{PAUSE, TIMERS_MAX};

/// Whose time may be over.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Timer {
    /// A member's session.
    Session { group: String, member: String },
    /// A member id that was given away and not used.
    Pending { group: String, member: String },
    /// A member's time to give partitions up.
    Revoke { group: String, member: String },
    /// The wait for members to join.
    Join { group: String },
    /// The wait for members to sync.
    Sync { group: String },
}

impl Timer {
    /// The group.
    pub(super) fn group(&self) -> &str {
        match self {
            Timer::Session { group, .. }
            | Timer::Pending { group, .. }
            | Timer::Revoke { group, .. }
            | Timer::Join { group }
            | Timer::Sync { group } => group,
        }
    }
}

/// The deadlines, on a clock that stands still while the broker does.
#[derive(Debug, Default)]
pub(super) struct Timers {
    list: BTreeMap<(Instant, u64), Arc<Timer>>,
    /// Where each stands in the list.
    places: BTreeMap<Arc<Timer>, (Instant, u64)>,
    next: u64,
    seen: Instant,
    lost: u64,
}

impl Timers {
    /// Time as members may use it: what the broker slept through is not counted.
    pub(super) fn steady(&mut self, now: Instant) -> Instant {
        let passed = now.since(self.seen);
        if self.seen != Instant(0) && passed > PAUSE {
            self.lost += u64::try_from(passed.as_nanos()).unwrap_or(u64::MAX);
        }
        self.seen = self.seen.max(now);
        Instant(self.seen.0.saturating_sub(self.lost))
    }

    /// When the first one is due, by the clock that [`Timers::steady`] is given.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let (at, _) = self.list.first_key_value()?.0;
        Some(Instant(at.0.saturating_add(self.lost)))
    }

    /// Whether no member may be added: each has a timer.
    pub(super) fn is_full(&self) -> bool {
        self.list.len() >= TIMERS_MAX
    }

    /// Sets a timer, or moves it.
    pub(super) fn set(&mut self, at: Instant, timer: Timer) {
        self.next += 1;
        let (timer, place) = (Arc::new(timer), (at, self.next));
        if let Some(before) = self.places.insert(timer.clone(), place) {
            self.list.remove(&before);
        }
        self.list.insert(place, timer);
    }

    /// Nobody waits for this one any more.
    pub(super) fn cancel(&mut self, timer: &Timer) {
        if let Some(place) = self.places.remove(timer) {
            self.list.remove(&place);
        }
    }

    /// A member is gone.
    pub(super) fn cancel_member(&mut self, group: &str, member: &str) {
        let (group, member) = (group.to_owned(), member.to_owned());
        self.cancel(&Timer::Session { group: group.clone(), member: member.clone() });
        self.cancel(&Timer::Revoke { group, member });
    }

    /// Takes one whose time has come.
    pub(super) fn due(&mut self, now: Instant) -> Option<(Instant, Timer)> {
        let entry = self.list.first_entry()?;
        let at = entry.key().0;
        if at > now || buggify(Site::TimerLate) {
            return None;
        }
        let timer = entry.remove();
        self.places.remove(&timer);
        Some((at, Arc::unwrap_or_clone(timer)))
    }
}
