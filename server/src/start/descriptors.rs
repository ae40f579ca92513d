//! Divides the process's file descriptor limit between its uses.
//!
//! | Use | Descriptors |
//! |---|---|
//! | The process: standard streams, the lock file, signals and the admin endpoint | [`OF_PROCESS`] |
//! | Each core: rings, journal, checkpoint, metadata, listeners, a spare for `accept`, and temporary files | [`OF_CORE`] |
//! | The bucket client, with tiered storage | [`bucket::BucketClient::descriptors`] |
//! | Segment files | Half of the remainder, up to [`FILES_MAX`], guaranteed in equal parts to the cores |
//! | Connections | The rest, of which segment files borrow a part while connections do not use it |
//!
//! With these guarantees, a flood of connections cannot make writes fail, and 10,000 active partitions cannot lock
//! out clients.

use base::{BudgetAccount, SharedBudget};
use runtime::executor::raise_limit;
use rustix::process::Resource;

use super::error::StartError;

/// The descriptors reserved for the process itself. It uses 14 with the admin endpoint, and up to 8 for memory samples.
const OF_PROCESS: u64 = 24;

/// The descriptors reserved for each core, excluding segments and connections.
const OF_CORE: u64 = 40;

/// The minimum number of open segment files per core. Segment writers, a checkpoint and a reader each hold several at
/// once.
const FILES_MIN: u64 = 16;

/// The minimum number of connections that a broker must be able to accept.
const CONNECTIONS_MIN: u64 = 16;

/// Segment files never borrow this many of the connections' descriptors, which covers a burst of new connections.
const CONNECTIONS_GUARANTEED: usize = 1_024;

/// The most descriptors that are guaranteed to segment files, because operators who raise the descriptor limit usually
/// want more connections.
const FILES_MAX: u64 = 8_192;

/// The descriptor budgets for segment files and connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DescriptorBudget {
    /// The guaranteed number of open segment files per core.
    pub(super) files_per_core: usize,
    /// The maximum number of connections across all cores.
    pub(super) connections: usize,
}

impl DescriptorBudget {
    /// Raises the process's descriptor limit as far as allowed, and divides it. `of_bucket` descriptors are reserved for
    /// the bucket client.
    ///
    /// # Errors
    /// If the limit is too low to run a broker.
    pub(super) fn of_process(cores: usize, of_bucket: usize) -> Result<DescriptorBudget, StartError> {
        let limit = raise_limit(Resource::Nofile).unwrap_or(u64::MAX);
        DescriptorBudget::share(limit.saturating_sub(of_bucket as u64), cores as u64).map_err(|needed| {
            let needed = needed + of_bucket as u64;
            StartError::precondition(format!(
                "the open file limit is {limit}, but the broker needs {needed} to run on {cores} cores: raise the \
                 limit with `ulimit -n 65536` (systemd: LimitNOFILE=65536)"
            ))
        })
    }

    /// Returns the descriptors that can be borrowed, and the connections' account.
    pub(super) fn open(self) -> (SharedBudget, BudgetAccount) {
        let guaranteed = self.connections.min(CONNECTIONS_GUARANTEED);
        let shared = SharedBudget::new(self.connections - guaranteed);
        let connections = shared.account(guaranteed);
        (shared, connections)
    }

    /// Divides the descriptor `limit` between segment files and connections. If `limit` is too low, the error is the
    /// lowest sufficient limit.
    fn share(limit: u64, cores: u64) -> Result<DescriptorBudget, u64> {
        let fixed = OF_PROCESS + OF_CORE * cores;
        let needed = fixed + 2 * CONNECTIONS_MIN.max(FILES_MIN * cores);
        if limit < needed {
            return Err(needed);
        }
        let left = limit - fixed;
        let files_per_core = (left / 2).min(FILES_MAX) / cores;
        let connections = left - files_per_core * cores;
        Ok(DescriptorBudget {
            files_per_core: usize::try_from(files_per_core).unwrap_or(usize::MAX),
            connections: usize::try_from(connections).unwrap_or(usize::MAX),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_limit_is_enough_for_files_and_connections() {
        let shared = DescriptorBudget::share(1024, 2).expect("enough");
        assert_eq!(shared, DescriptorBudget { files_per_core: 230, connections: 460 });
        let shared = DescriptorBudget::share(128, 1).expect("enough");
        assert_eq!(shared, DescriptorBudget { files_per_core: 32, connections: 32 });
    }

    #[test]
    fn high_limit_goes_mostly_to_connections() {
        let shared = DescriptorBudget::share(1 << 20, 4).expect("enough");
        assert_eq!(shared.files_per_core * 4, FILES_MAX as usize);
        assert!(shared.connections > 900_000);
        let shared = DescriptorBudget::share(20_000, 2).expect("enough");
        assert!(shared.connections > 10_000, "{shared:?}");
        assert!(DescriptorBudget::share(u64::MAX, 1).is_ok(), "no limit");
    }

    #[test]
    fn either_files_or_connections_can_use_most_descriptors_of_96_cores() {
        let budget = DescriptorBudget::share(65_536, 96).expect("enough");
        let (shared, connections) = budget.open();
        let files = shared.account(budget.files_per_core);
        assert!(files.backpressure_limit() > 32_768);
        assert!(connections.try_add(budget.connections) && !connections.try_add(1));
        assert_eq!(files.backpressure_limit(), budget.files_per_core);
    }

    #[test]
    fn error_reports_the_minimum_sufficient_limit() {
        for cores in 1..64 {
            let needed = DescriptorBudget::share(0, cores).expect_err("too low");
            assert_eq!(DescriptorBudget::share(needed - 1, cores), Err(needed));
            let least = DescriptorBudget::share(needed, cores).expect("enough");
            assert!(
                least.files_per_core >= FILES_MIN as usize && least.connections >= CONNECTIONS_MIN as usize
            );
        }
    }
}
