//! Decides when to migrate a consumer's connection to the core that owns its partitions.
//!
//! A new connection goes to the core with the fewest. Reading another core's partitions takes cross-core messages
//! to borrow and return buffers. A consumer whose partitions are all on one core therefore migrates there, unless
//! that core has too many connections. A consumer that reads from several cores would gain nothing and stays.
//!
//! Producers also stay. Spreading them over the cores balances the work of receiving and validating batches, and
//! migrating them showed no gain in measurements.

use std::time::Duration;

use base::{CoreId, Instant};

use crate::node::client::connection::slots::ConnectionSlot;
use crate::node::client::fetch::planner::plan::FetchSessionMode;

/// A consumer without a fetch session migrates to a core after this many consecutive fetches have read only from that
/// core. A consumer that opens a session has a stable assignment and migrates immediately.
const CONSECUTIVE_FETCHES_MIN: u8 = 16;

/// The minimum time between two migrations of a connection, however often its fetch pattern changes.
const MIGRATION_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// A connection's current core and recent fetch pattern.
#[derive(Debug)]
pub(crate) struct ConnectionAffinity {
    slot: ConnectionSlot,
    /// When the connection migrated to this core.
    migrated_at: Option<Instant>,
    /// The core that the latest sessionless fetches read from, and how many consecutive fetches did so.
    streak: (CoreId, u8),
    /// Whether the connection must stay on this core. For example, a Produce with acks=0 may still be in flight, and
    /// after a migration later requests could overtake it.
    is_pinned: bool,
}

impl ConnectionAffinity {
    pub(crate) fn new(slot: ConnectionSlot, migrated_at: Option<Instant>) -> ConnectionAffinity {
        let streak = (slot.core(), 0);
        ConnectionAffinity { slot, migrated_at, streak, is_pinned: false }
    }

    /// Keeps the connection from migrating to another core. This is needed after a request that gets no response,
    /// after an idempotent batch, whose rejection only this core remembers, and for a connection that may own share sessions.
    pub(crate) fn pin(&mut self) {
        self.is_pinned = true;
    }

    /// Records a fetch whose partitions are on `cores`. Returns the core to migrate the connection to, if any.
    pub(crate) fn on_fetch(
        &mut self,
        now: Instant,
        mode: FetchSessionMode,
        cores: impl Iterator<Item = CoreId>,
    ) -> Option<CoreId> {
        let current = self.slot.core();
        let core = match mode {
            // Do not migrate, because a fetch session cannot leave the core that opened it.
            FetchSessionMode::Incremental { .. } => return None,
            FetchSessionMode::NewSession => single_core(cores)?,
            FetchSessionMode::Sessionless => {
                let core = single_core(cores).unwrap_or(current);
                self.streak =
                    if core == self.streak.0 { (core, self.streak.1.saturating_add(1)) } else { (core, 1) };
                (self.streak.1 >= CONSECUTIVE_FETCHES_MIN).then_some(core)?
            }
        };
        let interval_elapsed = self.migrated_at.is_none_or(|at| now.since(at) >= MIGRATION_INTERVAL_MIN);
        (core != current && interval_elapsed && !self.is_pinned && self.slot.can_migrate_to(core))
            .then_some(core)
    }
}

/// Returns the only distinct core in `cores`, or `None` if there are several or none.
fn single_core(mut cores: impl Iterator<Item = CoreId>) -> Option<CoreId> {
    let first = cores.next()?;
    cores.all(|core| core == first).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::client::connection::slots::ConnectionSlots;

    const LOCAL: CoreId = CoreId(0);
    const REMOTE: CoreId = CoreId(1);
    const NOW: Instant = Instant(60_000_000_000);

    fn new_affinity(migrated_at: Option<Instant>) -> ConnectionAffinity {
        ConnectionAffinity::new(ConnectionSlots::new(2).take(LOCAL), migrated_at)
    }

    #[test]
    fn opening_a_session_migrates_to_the_core_that_owns_all_partitions() {
        let open_session = |cores: &[CoreId]| {
            new_affinity(None).on_fetch(NOW, FetchSessionMode::NewSession, cores.iter().copied())
        };
        assert_eq!(open_session(&[REMOTE, REMOTE]), Some(REMOTE));
        assert_eq!(open_session(&[LOCAL, REMOTE]), None);
        assert_eq!(open_session(&[LOCAL]), None);
        assert_eq!(open_session(&[]), None);
        let incremental = new_affinity(None).on_fetch(
            NOW,
            FetchSessionMode::Incremental { id: 1, epoch: 1 },
            [REMOTE].into_iter(),
        );
        assert_eq!(incremental, None, "a session stays on its core");
    }

    #[test]
    fn sessionless_consumer_migrates_after_consecutive_fetches_from_one_core() {
        let mut affinity = new_affinity(None);
        let mut sessionless =
            |core| affinity.on_fetch(NOW, FetchSessionMode::Sessionless, [core].into_iter());
        assert!((1..CONSECUTIVE_FETCHES_MIN).all(|_| sessionless(REMOTE).is_none()));
        assert_eq!(sessionless(LOCAL), None, "a fetch from another core resets the streak");
        assert!((1..CONSECUTIVE_FETCHES_MIN).all(|_| sessionless(REMOTE).is_none()));
        assert_eq!(sessionless(REMOTE), Some(REMOTE));
    }

    #[test]
    fn recently_migrated_or_pinned_connection_does_not_migrate() {
        let open_session = |affinity: &mut ConnectionAffinity| {
            affinity.on_fetch(NOW, FetchSessionMode::NewSession, [REMOTE].into_iter())
        };
        assert_eq!(open_session(&mut new_affinity(Some(Instant(NOW.0 - 1)))), None);
        assert_eq!(open_session(&mut new_affinity(Some(Instant(0)))), Some(REMOTE));
        let mut pinned = new_affinity(None);
        pinned.pin();
        assert_eq!(open_session(&mut pinned), None);
    }
}
