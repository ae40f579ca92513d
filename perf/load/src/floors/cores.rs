//! Assigns CPUs to the server and the client of a hardware test.

use crate::cpus::usable_cpus;

/// The CPUs to pin the server and the client to. `None` leaves that side unpinned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cores {
    /// The CPU of the server, which represents the broker.
    pub server: Option<usize>,
    /// The CPU of the client, which represents the load generator.
    pub client: Option<usize>,
}

impl Cores {
    /// Returns whether each side has its own CPU, so that one can busy-poll without starving the other.
    #[must_use]
    pub fn has_separate_cpus(self) -> bool {
        match (self.server, self.client) {
            (Some(server), Some(client)) => server != client,
            _ => usable_cpus().len() > 1,
        }
    }
}
