//! Assigns CPUs to the server and the client of a hardware test.

use crate::cpus::usable_cpus;

/// The CPUs to pin the server and the client to. `None` leaves that side unpinned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cores {
    /// The CPU to pin the test's server thread to. That thread plays the role of the broker.
    pub server: Option<usize>,
    /// The CPU to pin the test's client thread to. That thread plays the role of the load generator.
    pub client: Option<usize>,
}

impl Cores {
    /// Returns whether the server and the client run on different CPUs, so that either can busy-poll without starving
    /// the other.
    #[must_use]
    pub fn has_separate_cpus(self) -> bool {
        match (self.server, self.client) {
            (Some(server), Some(client)) => server != client,
            _ => usable_cpus().len() > 1,
        }
    }
}
