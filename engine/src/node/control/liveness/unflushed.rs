//! Records on disk which topics can lose acknowledged records in a power failure.
//!
//! The next start cannot derive this from the settings. A topic becomes durable in the metadata before its records
//! are flushed, and the configuration file can change while the broker is down.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, TopicId};
use metadata::{read_unflushed, write_unflushed};

use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

impl<R: Runtime> BrokerLiveness<R> {
    /// Keeps the list of topics in `meta/unflushed` up to date. Runs on core 0, after startup has read the previous
    /// list.
    pub(in crate::node) async fn track_unflushed(self: &Rc<Self>) {
        let mut stored = read_unflushed(&self.disk).await.unwrap_or_default();
        let (mut topics, mut scanned): (_, Option<Rc<Catalog>>) = (stored.clone(), None);
        loop {
            let (metadata_applied, catalog) = (self.context.metadata_applied.wait(), self.context.catalog());
            let mut made_durable = BTreeSet::new();
            for entry in catalog.topics_changed_from(scanned.as_deref()) {
                if entry.settings.is_relaxed() {
                    topics.insert(entry.topic.id);
                } else if topics.contains(&entry.topic.id) {
                    made_durable.insert(entry.topic.id);
                }
            }
            if topics != stored {
                topics.retain(|id| catalog.topic_by_id(*id).is_some());
                if let Err(error) = write_unflushed(&self.disk, &topics).await {
                    if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) {
                        tracing::warn!(suppressed, %error, "failed to record the relaxed topics; retrying");
                    }
                    self.context.runtime.sleep(RETRY_BACKOFF).await;
                    continue;
                }
                stored.clone_from(&topics);
            }
            if made_durable.is_empty() {
                scanned = Some(catalog);
                metadata_applied.await;
            } else if self.flush(&made_durable).await {
                topics.retain(|id| !made_durable.contains(id));
                scanned = Some(catalog);
            } else {
                self.context.runtime.sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Whether every core treats `topics` as durable and has checkpointed their earlier records.
    async fn flush(self: &Rc<Self>, topics: &BTreeSet<TopicId>) -> bool {
        for id in (0..self.context.node.cores).map(CoreId) {
            let topics = topics.clone();
            let flushed =
                self.context.call(&self.replicas, id, move |replicas| replicas.flush_topics(topics));
            if !flushed.await {
                return false;
            }
        }
        true
    }
}
