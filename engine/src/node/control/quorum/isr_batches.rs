//! Combines the ISR changes of a broker's cores into few metadata commits.
//!
//! A follower that restarts or lags affects all cores at once, and every commit is applied on every core. One commit
//! per core would therefore take quadratic work, and conflict with the other leaders' commits.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::{PartitionKey, Signal};
use cluster::controller::IsrChange;

use super::error::ControlError;
use crate::node::context::sync::local_lock::LocalLock;

/// The maximum number of ISR changes that are combined into one commit. It keeps the metadata log entry small.
const CHANGES_MAX: usize = 1024;

#[derive(Default)]
struct IsrBatch {
    changes: RefCell<BTreeMap<PartitionKey, IsrChange>>,
    result: OnceCell<Result<(), ControlError>>,
    completed: Signal,
}

impl IsrBatch {
    /// Returns whether the ISR changes in `more` can join this batch. A second change to the same partition must go
    /// into a later batch, so that it is validated against the result of the first.
    fn accepts(&self, more: &[IsrChange]) -> bool {
        let changes = self.changes.borrow();
        changes.len() + more.len() <= CHANGES_MAX
            && more.iter().all(|change| !changes.contains_key(&change.key))
    }

    fn add(&self, more: Vec<IsrChange>) {
        self.changes.borrow_mut().extend(more.into_iter().map(|change| (change.key, change)));
    }
}

/// Commits ISR changes one batch at a time. Changes that are requested during a commit share the next batch.
#[derive(Default)]
pub(super) struct IsrBatcher {
    next: RefCell<Option<Rc<IsrBatch>>>,
    committing: LocalLock,
}

impl IsrBatcher {
    /// Adds `changes` to a batch of ISR changes, and returns the result of committing that batch. The first caller in
    /// a batch runs `commit` for the whole batch, so this future must not be cancelled.
    pub(super) async fn submit(
        &self,
        changes: Vec<IsrChange>,
        commit: impl AsyncFnOnce(Vec<IsrChange>) -> Result<(), ControlError>,
    ) -> Result<(), ControlError> {
        let open = self.next.borrow().clone().filter(|batch| batch.accepts(&changes));
        if let Some(batch) = open {
            batch.add(changes);
            batch.completed.wait().await;
            return batch.result.get().cloned().expect("a completed batch has a result");
        }
        let batch = Rc::<IsrBatch>::default();
        batch.add(changes);
        self.next.replace(Some(batch.clone()));
        let _guard = self.committing.lock().await;
        self.next.borrow_mut().take_if(|next| Rc::ptr_eq(next, &batch));
        let result = commit(batch.changes.take().into_values().collect()).await;
        batch.result.get_or_init(|| result.clone());
        batch.completed.notify();
        result
    }
}
