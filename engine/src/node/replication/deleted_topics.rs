//! Removes the files of deleted topics that the previous run left on disk, and retries after a disk error.
//!
//! Every retry checks the metadata again, because a quorum recovery may have restored the topic.

use std::rc::Rc;
use std::time::Duration;

use base::TopicId;
use base::io::Runtime;

use crate::node::core::Core;

/// The pause after a failed removal.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

impl<R: Runtime> Core<R> {
    /// Removes the files of deleted topics that the previous run left on disk.
    pub(in crate::node) async fn remove_deleted_topics(self: Rc<Self>, deleted: Vec<TopicId>) {
        let dirs = &self.node.log_dirs;
        let inputs = (0..dirs.len()).filter_map(|index| Some((dirs.cores(index).next()?, deleted.clone())));
        self.context.call_each(&self, inputs, Self::remove_from_log_dir).await;
    }

    async fn remove_from_log_dir(self: Rc<Self>, mut deleted: Vec<TopicId>) {
        let Err(error) = self.mover.remove_leftovers(&deleted).await else { return };
        tracing::warn!(%error, "failed to remove the files of deleted topics; retrying");

        loop {
            self.runtime.sleep(RETRY_BACKOFF).await;
            deleted.retain(|topic| self.may_retry_removal(*topic));
            if self.mover.remove_leftovers(&deleted).await.is_ok() {
                return;
            }
        }
    }

    fn may_retry_removal(&self, topic: TopicId) -> bool {
        !self.context.is_stopping() && self.catalog().image().was_deleted(topic)
    }
}
