//! The loads of fetches, which cannot wait for them.
//!
//! A task stands in for each such fetch. It pins the loaded block until the fetch has come back for it, so other
//! readers cannot evict the block first.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::{Offset, Signal};
use metadata::RemotePartition;

use super::cache::LogId;
use super::hooks::until;
use super::loader::{FAILURE_MEMORY, Loader};
use super::search::load_block;
use crate::error::RemoteError;

/// Bounds the tasks that clients can start by fetching at many offsets. Further fetches get no records, and try again.
const PENDING_READS_MAX: usize = 4096;

/// How long a loaded block waits for its fetch. That fetch may have timed out, and its consumer may be gone.
const COLLECTION_TIME: Duration = Duration::from_secs(1);

/// How long a block stays pinned after a fetch has taken a part of it. When memory is short, a consumer with small
/// fetches would otherwise download the block again for each of them.
const CONSUMPTION_TIME: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct PendingRead {
    error: OnceCell<RemoteError>,
    is_collected: Cell<bool>,
    collected: Signal,
}

#[derive(Debug)]
pub(super) struct PendingReads {
    loader: Rc<Loader>,
    reads: RefCell<BTreeMap<(LogId, Offset), Rc<PendingRead>>>,
}

impl PendingReads {
    pub(super) fn new(loader: Rc<Loader>) -> Rc<PendingReads> {
        Rc::new(PendingReads { loader, reads: RefCell::default() })
    }

    /// Makes sure that the block at `from` is loading, or returns the recent failure of that load.
    pub(super) fn request(
        self: &Rc<Self>,
        partition: &RemotePartition,
        from: Offset,
    ) -> Result<(), RemoteError> {
        let key = (LogId::of(partition), from);
        let mut reads = self.reads.borrow_mut();
        if let Some(read) = reads.get(&key) {
            return read.error.get().cloned().map_or(Ok(()), Err);
        }
        if reads.len() < PENDING_READS_MAX {
            let read = reads.entry(key).or_default().clone();
            drop(reads);
            (self.loader.hooks.spawn)(Box::pin(self.clone().run(*partition, from, read)));
        }
        Ok(())
    }

    /// Records that a fetch at `from` has received records.
    pub(super) fn collect(&self, log: LogId, from: Offset) {
        if let Some(read) = self.reads.borrow().get(&(log, from)) {
            read.is_collected.set(true);
            read.collected.notify();
        }
    }

    async fn run(self: Rc<Self>, partition: RemotePartition, from: Offset, read: Rc<PendingRead>) {
        let hooks = &self.loader.hooks;
        let should_retry = match load_block(&self.loader, &partition, from).await {
            Ok(pin) => {
                (hooks.on_loaded)(partition.key);
                hooks.wait_at_most(COLLECTION_TIME, until(&read.collected, || read.is_collected.get())).await;
                if read.is_collected.get() {
                    let finished = until(&pin.slot.changed, || pin.slot.is_finished());
                    hooks.wait_at_most(CONSUMPTION_TIME, finished).await;
                }
                false
            }
            Err(error) => {
                let is_transient = read.error.get_or_init(|| error).is_transient();
                (hooks.on_loaded)(partition.key);
                (hooks.sleep)(FAILURE_MEMORY).await;
                is_transient
            }
        };
        self.reads.borrow_mut().remove(&(LogId::of(&partition), from));
        // A fetch keeps waiting while the bucket is unavailable, and nothing else would wake it.
        if should_retry {
            (hooks.on_loaded)(partition.key);
        }
    }
}
