//! Who runs where.

use crate::cpus::usable_cpus;

/// The CPUs of the two sides; `None` runs wherever the kernel puts it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Cores {
    /// Of whatever stands for the broker.
    pub server: Option<usize>,
    /// Of whatever stands for the generator.
    pub client: Option<usize>,
}

impl Cores {
    /// Whether each side has a CPU of its own, so that one may spin without stopping the other.
    #[must_use]
    pub fn are_two(self) -> bool {
        match (self.server, self.client) {
            (Some(server), Some(client)) => server != client,
            _ => usable_cpus().len() > 1,
        }
    }
}
