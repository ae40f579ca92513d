//! Combines the remote log changes of all cores into few metadata changes, because every core of the cluster applies
//! each metadata change.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::CoreId;
use base::io::Runtime;
use metadata::{MetadataRecord, RemoteRecord};

use super::log_change::{LogChange, LogFence};
use super::state::{CommitOutcome, RemoteLogManager};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::control::quorum::error::ControlError;

/// The most log changes in one metadata change, which then has about 200 KB.
const CHANGES_MAX: usize = 1000;

/// The longest pause between two metadata changes of one broker. Uploads continue meanwhile.
const PAUSE_MAX: Duration = Duration::from_millis(250);

impl<R: Runtime> RemoteLogManager<R> {
    /// Commits a change, and waits until this core has applied it. Returns false if the change is no longer valid.
    ///
    /// # Errors
    /// The change was not confirmed, but may have been committed.
    pub(super) async fn commit(
        self: &Rc<Self>,
        fence: LogFence,
        change: LogChange,
    ) -> Result<bool, ControlError> {
        let submit = move |manager: Rc<Self>| async move {
            let outcome = Rc::<CommitOutcome>::default();
            let known = outcome.known.wait();
            manager.commits.waiting.borrow_mut().push_back(((fence, change), outcome.clone()));
            if !manager.commits.is_draining.replace(true) {
                manager.context.runtime.spawn(manager.clone().drain_commits());
            }
            known.await;
            outcome.result.get().expect("the result is set before the notification").clone()
        };
        self.context.call(self, CoreId(0), submit).await
    }

    async fn drain_commits(self: Rc<Self>) {
        loop {
            let (changes, outcomes): (Vec<_>, Vec<_>) = {
                let mut waiting = self.commits.waiting.borrow_mut();
                let count = waiting.len().min(CHANGES_MAX);
                waiting.drain(..count).unzip()
            };
            if changes.is_empty() {
                return self.commits.is_draining.set(false);
            }
            let results = if self.may_act(self.context.catalog().image()) {
                let decide = move |catalog: &Catalog| log_records(catalog, &changes);
                self.metadata.change_metadata_confirmed(ChangeCause::Requested, decide).await
            } else {
                Ok(vec![false; changes.len()])
            };
            for (index, outcome) in outcomes.iter().enumerate() {
                outcome
                    .result
                    .get_or_init(|| results.as_ref().map(|valid| valid[index]).map_err(Clone::clone));
                outcome.known.notify();
            }
            self.context.runtime.sleep((self.task_interval() / 4).min(PAUSE_MAX)).await;
        }
    }
}

/// Returns one record for each log that changes, and whether each change is valid.
fn log_records(catalog: &Catalog, changes: &[(LogFence, LogChange)]) -> (Vec<MetadataRecord>, Vec<bool>) {
    let (remote, mut logs) = (catalog.image().remote(), BTreeMap::new());
    let apply = |(fence, change): &(LogFence, LogChange)| {
        let current = logs.get(&fence.key).or(remote.log(fence.key)).copied();
        let Some(log) = change.apply(catalog, fence, current) else { return false };
        assert!(
            log.expired_below <= log.start && log.start <= log.end(),
            "{}: the offsets of {log:?} are out of order",
            fence.key
        );
        assert!(
            current.is_none_or(|old| old.start <= log.start
                && old.end() <= log.end()
                && old.expired_below <= log.expired_below),
            "{}: the remote log moves back from {current:?} to {log:?}",
            fence.key
        );
        logs.insert(fence.key, log);
        true
    };
    let valid = changes.iter().map(apply).collect();
    let changed = logs.into_iter().filter(|(key, log)| remote.log(*key) != Some(log));
    (
        changed.map(|(key, log)| MetadataRecord::Remote(RemoteRecord::LogSet(key, Box::new(log)))).collect(),
        valid,
    )
}
