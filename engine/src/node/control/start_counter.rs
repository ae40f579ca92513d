//! Advances the [start counter](StartCounter) of the broker's directories.
//!
//! A copy of a directory is recognized as stale only if the counter has advanced since the copy was taken. The
//! counter therefore advances not only at startup, but also at shutdown, when a replica is added, and periodically
//! under load.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::Signal;
use base::io::{DiskFault, Runtime, join_all_boxed};
use cluster::controller::has_replicas;
use metadata::{Image, Partition};
use storage::shard::StartCounter;

use crate::node::context::core_context::CoreContext;
use crate::node::context::last_write::LastWrite;
use crate::node::context::process::Node;
use crate::node::context::sync::local_lock::LocalLock;

/// How often the start counter advances while records are being written. Each advance replaces one small file per
/// data directory and two in the metadata directory.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a slow disk may delay the startup or the shutdown of the other directories.
const ADVANCE_WAIT: Duration = Duration::from_secs(2);

/// Writes the start counters. It exists only on core 0.
pub(in crate::node) struct StartCounterWriter<R: Runtime> {
    context: Rc<CoreContext<R>>,
    counter: RefCell<StartCounter>,
    advancing: LocalLock,
    /// The directories whose last write failed.
    failing: RefCell<BTreeSet<usize>>,
    /// The directories in which a counter write timed out. They get no further writes, because the pending write
    /// could still complete and overwrite a newer counter.
    timed_out: RefCell<BTreeSet<usize>>,
}

impl<R: Runtime> StartCounterWriter<R> {
    pub(in crate::node) fn new(context: &Rc<CoreContext<R>>) -> Rc<Self> {
        Rc::new(StartCounterWriter {
            context: context.clone(),
            counter: RefCell::new(context.node.start_counter.clone()),
            advancing: LocalLock::default(),
            failing: RefCell::default(),
            timed_out: RefCell::default(),
        })
    }

    /// Advances the start counter whenever an advance is due, until the broker stops.
    pub(in crate::node) async fn run(self: Rc<Self>, last_write: LastWrite) {
        let context = &self.context;
        let (mut image, mut checked_at) = (Image::default(), context.monotonic());
        while !context.is_stopping() {
            let (metadata_applied, now) = (context.metadata_applied.wait(), context.monotonic());
            let previous = std::mem::replace(&mut image, context.catalog().image().clone());
            let mut is_due = self.is_outdated() && adds_replica(&context.node, &previous, &image);
            drop(previous);
            if now.since(checked_at) >= ADVANCE_INTERVAL {
                is_due |= self.is_outdated() || !last_write.is_idle(checked_at);
                checked_at = now;
            }
            if is_due {
                self.advance().await;
            }
            context.wait_at_most(ADVANCE_INTERVAL - now.since(checked_at), metadata_applied).await;
        }
    }

    /// Advances the counter, and waits at most [`ADVANCE_WAIT`] for that.
    pub(in crate::node) async fn advance_now(self: &Rc<Self>) {
        let done = Rc::new(Signal::new());
        let (writer, notifier, finished) = (self.clone(), done.clone(), done.wait());
        self.context.runtime.spawn(async move {
            writer.advance().await;
            notifier.notify();
        });
        self.context.wait_at_most(ADVANCE_WAIT, finished).await;
    }

    /// Returns whether the metadata directory's `start-counter` file is out of date, because the metadata has
    /// advanced or the last write failed.
    fn is_outdated(&self) -> bool {
        self.counter.borrow().metadata_index() != self.context.catalog().image().position().index
            || self.failing.borrow().contains(&0)
    }

    async fn advance(&self) {
        let _advancing = self.advancing.lock().await;
        let dirs = &self.context.node.log_dirs;
        let online: Vec<usize> = (1..dirs.len()).filter(|&at| dirs[at].cores > 0).collect();
        if self.context.node.read_only || (online.is_empty() && !self.is_outdated()) {
            return;
        }
        let next = {
            let catalog = self.context.catalog();
            let (ids, image) = (online.iter().map(|&at| dirs[at].id), catalog.image());
            let history = has_replicas(image, self.context.node.id).then(|| image.mark());
            self.counter.borrow_mut().advance(ids, image.position().index, history, self.context.now())
        };
        let current = || self.counter.borrow().clone();
        if !self.write(0, current()).await || online.is_empty() {
            return;
        }
        let written = join_all_boxed(online.iter().map(|&at| self.write(at, next.clone()))).await;
        for (&at, _) in online.iter().zip(written).filter(|(_, is_written)| *is_written) {
            self.counter.borrow_mut().confirm(dirs[at].id);
        }
        self.write(0, current()).await;
    }

    /// Writes the start counter to log directory `at`, and returns whether that succeeded. The write runs on one of
    /// that directory's own cores, so that a hung disk does not block the other directories.
    async fn write(&self, at: usize, counter: StartCounter) -> bool {
        let dirs = &self.context.node.log_dirs;
        let is_usable = dirs[at].status.lost_reason().is_none() && !self.timed_out.borrow().contains(&at);
        let Some(core) = dirs.cores(at).next().filter(|_| is_usable) else {
            return false;
        };
        let written = self
            .context
            .call_shard(core, move |shard| async move { shard.write_start_counter(&counter).await });
        let Err(error) = written.await else {
            self.failing.borrow_mut().remove(&at);
            return true;
        };
        if error.fault == DiskFault::Timeout {
            self.timed_out.borrow_mut().insert(at);
        }
        if self.failing.borrow_mut().insert(at) {
            tracing::warn!(
                path = dirs[at].path,
                %error,
                "failed to advance the start counter; a restore of only some log directories may go undetected"
            );
        }
        false
    }
}

/// Whether `new` assigns a replica to a directory of this broker that did not have it in `old`.
fn adds_replica(node: &Node, old: &Image, new: &Image) -> bool {
    let directory = |state: &Partition| node.has_replica(state).then(|| node.directory_of(state));
    let mut changed = new.topics_unlike(Some(old)).flat_map(|topic| topic.keyed());
    changed.any(|(key, state)| {
        node.has_replica(state) && directory(state) != old.partition(key).and_then(directory)
    })
}
