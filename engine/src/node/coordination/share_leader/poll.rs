//! Finds the partitions of one core that have records for a fetch, and registers the fetch with them.

use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, Offset};
use wire::ErrorCode;

use super::partition::LoadedPartition;
use super::state::{ShareLeader, isolation};
use super::waiters::Waiter;
use crate::node::client::purgatory::delayed::FetchId;
use crate::node::context::limits::{ITEMS_PER_YIELD, SHARE_STATE_TIMEOUT};
use crate::node::coordination::share_fetch_sessions::{SessionPartition, ShareSession};

/// The state of a partition for one fetch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Availability {
    /// Up to this many bytes and records can be acquired. The fetch is registered for changes.
    Partial {
        bytes: u64,
        records: usize,
    },
    /// Like `Partial`, but the fetch need not wait: these bytes reach its minimum, or appends would not add to them.
    Enough {
        bytes: u64,
    },
    /// The group coordinator did not return the share partition's state in time. Clients accept no coordinator errors
    /// in a ShareFetch response, so the fetch ends without an error.
    Loading,
    Failed(ErrorCode),
}

impl<R: Runtime> ShareLeader<R> {
    /// Loads the partitions if necessary, and returns their states in the same order.
    pub(super) async fn poll_partitions(
        self: &Rc<Self>,
        session: &ShareSession,
        targets: &[SessionPartition],
        waiter: Waiter,
    ) -> Vec<Availability> {
        let deadline = self.context.monotonic().after(SHARE_STATE_TIMEOUT);
        let mut states = vec![Availability::Loading; targets.len()];
        while states.contains(&Availability::Loading) && self.context.monotonic() < deadline {
            // Start loading all share partitions before awaiting any, so that their requests to the coordinator are
            // batched.
            let mut loading = Vec::new();
            let mut work = self.context.begin_work();
            for (index, target) in targets.iter().enumerate() {
                if session.is_closed() {
                    return states;
                }
                if states[index] != Availability::Loading {
                    continue;
                }
                match self.attach(session, *target) {
                    Ok(partition) if partition.serves(session.id) => {
                        states[index] = self.watch(&partition, waiter)
                    }
                    Ok(partition) => loading.push((index, partition)),
                    Err(code) => states[index] = Availability::Failed(code),
                }
                if (index + 1).is_multiple_of(ITEMS_PER_YIELD as usize) {
                    self.context.end_work(work).await;
                    work = self.context.begin_work();
                }
            }
            for (index, partition) in loading {
                states[index] = self.await_load(&partition, session, deadline).await;
            }
        }
        states
    }

    fn attach(
        self: &Rc<Self>,
        session: &ShareSession,
        target: SessionPartition,
    ) -> Result<Rc<LoadedPartition>, ErrorCode> {
        let partition = self.find_or_load(&session.group, target.key)?;
        partition.attach(session.id, target.added_by);
        if !partition.serves(session.id) {
            partition.last_used.set(self.context.monotonic());
        }
        Ok(partition)
    }

    async fn await_load(
        &self,
        partition: &LoadedPartition,
        session: &ShareSession,
        deadline: Instant,
    ) -> Availability {
        let remaining = deadline.since(self.context.monotonic());
        if !remaining.is_zero() {
            self.context.wait_at_most(remaining, partition.until_serving(session.id)).await;
        }
        partition.load_error.get().map_or(Availability::Loading, Availability::Failed)
    }

    fn watch(&self, partition: &LoadedPartition, waiter: Waiter) -> Availability {
        let available = self.available_bytes(partition);
        partition.waiters.borrow_mut().register(waiter, available);
        if available > 0 {
            self.publish_changes(partition);
        }

        match available {
            0 => Availability::Partial { bytes: 0, records: 0 },
            bytes if bytes >= waiter.bytes_min => Availability::Enough { bytes },
            bytes => self.below_min_bytes(partition, bytes),
        }
    }

    /// Decides whether waiting could add to the `bytes` that a partition has available.
    fn below_min_bytes(&self, partition: &LoadedPartition, bytes: u64) -> Availability {
        // The read reports the error.
        let Ok(bounds) = self.shard.bounds(partition.key) else { return Availability::Enough { bytes } };
        let (config, records) = (partition.config(), partition.records.borrow());
        let log_end = bounds.end_for(isolation(&config));

        // A read from the bucket ends with its block, and a record on its last attempt is sent alone.
        let ends_early = |from: Offset| from < bounds.log_start || records.is_last_attempt(from, &config);
        if records.reaches_lock_limit(log_end, &config)
            || records.next_fetch_offset(&config).is_some_and(ends_early)
        {
            return Availability::Enough { bytes };
        }
        Availability::Partial { bytes, records: records.available_records(log_end) }
    }

    /// Unregisters a fetch from its share partitions, and wakes the next waiting fetch if records are still
    /// available.
    pub(super) fn end_poll(&self, group: &str, targets: &[SessionPartition], fetch: FetchId) {
        let now = self.context.monotonic();
        for partition in targets.iter().filter_map(|target| self.find(group, target.key)) {
            partition.last_used.set(now);
            partition.waiters.borrow_mut().remove(fetch);
            self.publish_changes(&partition);
        }
    }
}
