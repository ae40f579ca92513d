//! How clients are divided among workers and threads.

use serde::{Deserialize, Serialize};

/// One of `count` disjoint shares of a workload, which one worker or thread runs. It contains the clients whose
/// global index modulo `count` equals `index`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Slice {
    /// The slice's index, from 0.
    pub index: usize,
    /// The number of slices.
    pub count: usize,
}

impl Slice {
    /// The entire workload.
    pub const WHOLE: Slice = Slice { index: 0, count: 1 };

    /// Whether the client with this global index runs in this slice.
    #[must_use]
    pub fn owns(self, client: usize) -> bool {
        client % self.count == self.index
    }

    /// The global indexes that this slice owns, out of `total` clients.
    pub fn clients(self, total: usize) -> impl ExactSizeIterator<Item = usize> {
        (self.index..total).step_by(self.count)
    }

    /// Splits this slice into `count` parts and returns part `index`. Other slices may be split into a different
    /// number of parts.
    #[must_use]
    pub fn split(self, index: usize, count: usize) -> Slice {
        Slice { index: self.index + self.count * index, count: self.count * count }
    }

    /// Returns this slice's part of `amount`, rounded up. The part is proportional to the slice's share of the
    /// `total` clients.
    #[must_use]
    pub fn share(self, amount: u64, total: usize) -> u64 {
        (u128::from(amount) * self.clients(total).len() as u128).div_ceil(total.max(1) as u128) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_runs_exactly_once_even_if_workers_have_different_thread_counts() {
        let mut owned = Vec::new();
        for (index, threads) in [1, 4, 3].into_iter().enumerate() {
            let worker = Slice { index, count: 3 };
            for thread in (0..threads).map(|thread| worker.split(thread, threads)) {
                assert!(thread.clients(50).all(|client| thread.owns(client) && worker.owns(client)));
                owned.extend(thread.clients(50));
            }
        }
        owned.sort_unstable();
        assert_eq!(owned, (0..50).collect::<Vec<_>>());
    }
}
