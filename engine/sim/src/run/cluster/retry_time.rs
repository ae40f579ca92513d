//! How long a shard may stay offline after the last error of its disk. A clean shutdown does not wait for the retry, so
//! it may fail during that time.

use std::time::Duration;

use base::Instant;
use base::io::FileName;
use sim_machine::Counters;

/// The time within which a broker completes the retry of a failed disk operation. The retry starts after one second.
pub(super) const RETRIED_WITHIN: Duration = Duration::from_secs(2);

/// The journal flushes that a failover waits for in sequence: the new file's preallocation, its header and its frames.
const FAILOVER_FLUSHES: usize = 3;

/// Returns whether the retry after an error on `file` may be incomplete. Only the delays that the shard's own journal
/// flushes have met extend the time, so a slow disk excuses a stuck shard for at most [`FAILOVER_FLUSHES`] delays.
pub(super) fn may_be_retrying(file: &FileName, disk: &Counters, now: Instant) -> bool {
    let Some(last_fault) = disk.last_fault else { return false };

    let is_same_shard = |journal: &FileName| {
        let directory = journal.parent();
        directory == file.parent() || directory.as_ref() == Some(file)
    };
    let flushes = disk.slow_journal_flushes.iter().filter(|(journal, _)| is_same_shard(journal));
    let delay: Duration = flushes.take(FAILOVER_FLUSHES).map(|(_, delay)| delay).sum();

    now.since(last_fault) < RETRIED_WITHIN + delay
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(1);

    /// The whole seconds for which an error on `file` is excused, after slow flushes of `journals`.
    fn excused_seconds(file: &str, journals: &[&str]) -> usize {
        let disk = Counters {
            last_fault: Some(Instant(0)),
            slow_journal_flushes: journals.iter().map(|name| (FileName::new(*name), DELAY)).collect(),
            ..Counters::default()
        };

        let times = (0..100).map(|seconds| Instant(0).after(Duration::from_secs(seconds)));
        times.take_while(|now| may_be_retrying(&FileName::new(file), &disk, *now)).count()
    }

    #[test]
    fn only_the_slow_flushes_of_the_shards_failover_extend_its_time() {
        let failed = "cores/0/journal-00000001";
        let fresh = "cores/0/journal-00000002";

        assert_eq!(excused_seconds(failed, &[]), 2);
        assert_eq!(excused_seconds(failed, &[fresh; 2]), 4);
        assert_eq!(excused_seconds("cores/0", &[fresh; 2]), 4);

        assert_eq!(excused_seconds(failed, &[fresh; 50]), 5);
        assert_eq!(excused_seconds("cores/1/journal-00000001", &[fresh; 2]), 2);
        assert_eq!(excused_seconds("meta/log-1", &[fresh; 2]), 2);
    }
}
