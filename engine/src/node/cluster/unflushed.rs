//! Records the topics that can lose acknowledged records in a power failure.
//!
//! The settings at the next start do not show that: a topic becomes durable in the metadata before its records are
//! flushed, and the configuration file can change while the broker is down.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use crate::base::{CoreId, TopicId};
use crate::io::Runtime;
use crate::metadata::{read_unflushed, write_unflushed};
use crate::node::catalog::Catalog;
use crate::node::core::Core;

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Keeps `meta/unflushed` current. Runs on core 0, once the registration has used the previous contents.
pub(super) async fn track_unflushed<R: Runtime>(core: &Rc<Core<R>>) {
    let mut stored = read_unflushed(&core.disk).await.unwrap_or_default();
    let (mut topics, mut scanned): (_, Option<Rc<Catalog>>) = (stored.clone(), None);
    loop {
        let (metadata_applied, catalog) = (core.metadata_applied.wait(), core.catalog());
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
            if let Err(error) = write_unflushed(&core.disk, &topics).await {
                if let Some(suppressed) = core.log_limiter.admit(core.monotonic()) {
                    tracing::warn!(suppressed, %error, "failed to record the relaxed topics; retrying");
                }
                core.runtime.sleep(RETRY_BACKOFF).await;
                continue;
            }
            stored.clone_from(&topics);
        }
        if made_durable.is_empty() {
            scanned = Some(catalog);
            metadata_applied.await;
        } else if flush(core, &made_durable).await {
            topics.retain(|id| !made_durable.contains(id));
            scanned = Some(catalog);
        } else {
            core.runtime.sleep(RETRY_BACKOFF).await;
        }
    }
}

/// Whether every core treats `topics` as durable and has checkpointed their earlier records.
async fn flush<R: Runtime>(core: &Rc<Core<R>>, topics: &BTreeSet<TopicId>) -> bool {
    for id in (0..core.node.cores).map(CoreId) {
        let topics = topics.clone();
        let flushed = core.call(id, move |core: Rc<Core<R>>| async move {
            let catalog = core.catalog();
            topics.iter().filter_map(|id| catalog.topic_by_id(*id)).all(|entry| !entry.settings.is_relaxed())
                && core.shard.until_durable(core.shard.journal().last_ticket()).await.is_ok()
                && !core.is_stopping()
                && matches!(core.shard.checkpointer().checkpoint_both().await, Ok(true))
        });
        if !flushed.await {
            return false;
        }
    }
    true
}
