//! A client deletes records: it is told so once no in-sync replica would serve them as the next leader.

use std::rc::Rc;
use std::time::Duration;

use crate::base::{Bug, Offset, PartitionKey, planted};
use crate::controller::demote_elr_record;
use crate::io::Runtime;
use crate::node::core::Core;
use crate::shard::{DeleteRecords, DeleteRecordsError};

/// How often it looks.
const LOOK_EVERY: Duration = Duration::from_millis(10);

impl<R: Runtime> Core<R> {
    /// Deletes records here, and waits for other in-sync replicas up to `limit`. Each outcome is the log start, or why there is
    /// none; `None` where others take longer. They follow all the same.
    pub(in crate::node) async fn delete_everywhere(
        self: &Rc<Self>,
        wants: &[DeleteRecords],
        limit: Duration,
    ) -> Vec<Option<Result<Offset, DeleteRecordsError>>> {
        let outcomes = self.shard.delete_records(wants).await;
        let told = |(want, outcome): (&DeleteRecords, Result<_, _>)| {
            Some(outcome.map_err(|error| self.refusal_to_delete(want.key, error)))
        };
        let mut outcomes: Vec<_> = wants.iter().zip(outcomes).map(told).collect();
        let give_up = self.monotonic().after(limit);
        for (want, outcome) in wants.iter().zip(&mut outcomes) {
            let Some(Ok(log_start)) = *outcome else { continue };
            self.replicas.stir_one(want.key, self.monotonic());
            *outcome = loop {
                match self.has_deleted(want.key, log_start) {
                    None => break Some(Err(DeleteRecordsError::Moved)),
                    Some(true) if !self.has_elr(want.key) => break Some(Ok(log_start)),
                    Some(_) if self.monotonic() >= give_up => break None,
                    Some(true) => self.demote_elr(want.key).await,
                    Some(false) => self.runtime.sleep(LOOK_EVERY).await,
                }
            };
        }
        outcomes
    }

    fn has_elr(&self, key: PartitionKey) -> bool {
        self.catalog().image().partition(key).is_some_and(|state| !state.elr.is_empty())
    }

    /// An ELR member that missed the deletion would serve the deleted records again if it were elected.
    async fn demote_elr(self: &Rc<Self>, key: PartitionKey) {
        let node = self.node.id;
        // The caller retries until its request times out.
        let _ = self
            .change(move |catalog| (demote_elr_record(catalog.image(), key, node).into_iter().collect(), ()))
            .await;
        self.runtime.sleep(LOOK_EVERY).await;
    }

    /// Whether all in-sync replicas have; `None` if another broker leads.
    fn has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        let catalog = self.catalog();
        // Of a partition that has gone elsewhere meanwhile, this broker knows nothing any more.
        let state = catalog.image().partition(key).filter(|state| state.leader == Some(self.node.id))?;
        if state.replicas.len() > 1 && !planted(Bug::DeleteAlone) {
            self.replicas.has_deleted(key, log_start)
        } else {
            Some(true)
        }
    }
}
