//! Decides when to migrate a consumer's connection to the core that owns its partitions.
//!
//! The kernel assigns a connection to an arbitrary core. Reading another core's partitions takes cross-core messages
//! to borrow and return buffers. A consumer whose partitions are all on one core therefore migrates there, unless
//! that core has too many connections. A consumer that reads from several cores would gain nothing and stays.
//!
//! Producers also stay. Spreading them over the cores balances the work of receiving and validating batches, and
//! migrating them showed no gain in measurements.

use std::time::Duration;

use super::fetch_footing::Footing;
use crate::base::{CoreId, Instant};
use crate::node::connection::slots::ConnectionSlot;

/// A sessionless consumer migrates after this many consecutive fetches from the same core. A consumer that opens a
/// session has a stable assignment and migrates immediately.
const IN_A_ROW: u8 = 16;

/// The minimum time between two migrations of a connection, however often its fetch pattern changes.
const STAY: Duration = Duration::from_secs(10);

/// A connection's current core and recent fetch pattern.
#[derive(Debug)]
pub(crate) struct Home {
    slot: ConnectionSlot,
    /// When the connection migrated to this core.
    moved: Option<Instant>,
    /// The core that the latest sessionless fetches read from, and how many consecutive fetches did so.
    last: (CoreId, u8),
    /// Set after a Produce with acks=0. That request may still be in flight, and after a migration later requests
    /// could overtake it.
    stays: bool,
}

impl Home {
    pub(crate) fn new(slot: ConnectionSlot, migrated_at: Option<Instant>) -> Home {
        let streak = (slot.core(), 0);
        Home { slot, moved: migrated_at, last: streak, stays: false }
    }

    /// Pins the connection to its core, because it sent a request that has no response.
    pub(crate) fn stay(&mut self) {
        self.stays = true;
    }

    /// Records a fetch whose partitions are on `cores`. Returns the core to migrate the connection to, if any.
    pub(crate) fn of_fetch(
        &mut self,
        now: Instant,
        mode: Footing,
        cores: impl Iterator<Item = CoreId>,
    ) -> Option<CoreId> {
        let current = self.slot.core();
        let core = match mode {
            // A fetch session cannot leave the core that opened it.
            Footing::GoesOn { .. } => return None,
            Footing::Opens => only(cores)?,
            Footing::Alone => {
                let core = only(cores).unwrap_or(current);
                self.last =
                    if core == self.last.0 { (core, self.last.1.saturating_add(1)) } else { (core, 1) };
                (self.last.1 >= IN_A_ROW).then_some(core)?
            }
        };
        let interval_elapsed = self.moved.is_none_or(|at| now.since(at) >= STAY);
        (core != current && interval_elapsed && !self.stays && self.slot.may_change_to(core)).then_some(core)
    }
}

/// Returns the only distinct core in `cores`, or `None` if there are several or none.
fn only(mut cores: impl Iterator<Item = CoreId>) -> Option<CoreId> {
    let first = cores.next()?;
    cores.all(|core| core == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::connection::slots::ConnectionSlots;

    const HERE: CoreId = CoreId(0);
    const THERE: CoreId = CoreId(1);
    const AT: Instant = Instant(60_000_000_000);

    fn home(migrated_at: Option<Instant>) -> Home {
        Home::new(ConnectionSlots::new(2).take(HERE), migrated_at)
    }

    #[test]
    fn opening_a_session_migrates_to_the_core_that_owns_all_partitions() {
        let open_session = |cores: &[CoreId]| home(None).of_fetch(AT, Footing::Opens, cores.iter().copied());
        assert_eq!(open_session(&[THERE, THERE]), Some(THERE));
        assert_eq!(open_session(&[HERE, THERE]), None);
        assert_eq!(open_session(&[HERE]), None);
        assert_eq!(open_session(&[]), None);
        let incremental = home(None).of_fetch(AT, Footing::GoesOn { id: 1, epoch: 1 }, [THERE].into_iter());
        assert_eq!(incremental, None, "a session stays on its core");
    }

    #[test]
    fn sessionless_consumer_migrates_after_consecutive_fetches_from_one_core() {
        let mut affinity = home(None);
        let mut sessionless = |core| affinity.of_fetch(AT, Footing::Alone, [core].into_iter());
        assert!((1..IN_A_ROW).all(|_| sessionless(THERE).is_none()));
        assert_eq!(sessionless(HERE), None, "a fetch from another core resets the streak");
        assert!((1..IN_A_ROW).all(|_| sessionless(THERE).is_none()));
        assert_eq!(sessionless(THERE), Some(THERE));
    }

    #[test]
    fn recently_migrated_or_pinned_connection_does_not_migrate() {
        let open_session = |affinity: &mut Home| affinity.of_fetch(AT, Footing::Opens, [THERE].into_iter());
        assert_eq!(open_session(&mut home(Some(Instant(AT.0 - 1)))), None);
        assert_eq!(open_session(&mut home(Some(Instant(0)))), Some(THERE));
        let mut pinned = home(None);
        pinned.stay();
        assert_eq!(open_session(&mut pinned), None);
    }
}
