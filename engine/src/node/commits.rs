//! Notifies the components, in a fixed order, after each journal commit or high watermark change.

use std::rc::Rc;

use base::io::Runtime;

use super::core::Core;

impl<R: Runtime> Core<R> {
    /// Sends the produce and replication responses that were waiting for each journal commit. Runs until its task is
    /// cancelled.
    pub(super) async fn run_commit_notifications(self: Rc<Self>) {
        let mut changed = Vec::new();
        loop {
            let wait = self.shard.journal().durable_signal().wait();
            loop {
                let work = self.begin_work();
                self.follower.send_durable_responses();
                self.purgatory.record_flushed_frames();

                let has_followers = self.replicas.has_followers();
                self.purgatory.apply_partition_changes(|key| {
                    if has_followers {
                        changed.push(key);
                    }
                });
                changed.drain(..).for_each(|key| self.replicas.drive_replication(key));

                let more = self.purgatory.complete_ready_produces();
                self.purgatory.flush_deferred_outboxes();
                self.end_work(work).await;
                if !more {
                    break;
                }
            }
            wait.await;
        }
    }
}
