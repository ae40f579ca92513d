//! Reads the producer state at the end of a remote log, for a leader whose own log lacks uploaded records.

use base::PartitionKey;
use base::io::Runtime;
use storage::log::ProducerTable;
use tiering::{ProducerReplay, ReplayStep};

use super::state::RemoteLogManager;

impl<R: Runtime> RemoteLogManager<R> {
    /// Returns the encoded producer state at the end of the remote log. It waits for the bucket, and returns `None` once
    /// the broker shuts down or `is_needed` returns false.
    pub(in crate::node) async fn uploaded_producers(
        &self,
        key: PartitionKey,
        is_needed: &dyn Fn() -> bool,
    ) -> Option<Vec<u8>> {
        let mut permit = self.replay_tasks.acquire(1).await;
        let remote = self.context.catalog().image().remote_partition(key)?;
        let expired_before = self.shard.retention().producers_expire_before(self.context.runtime.now());
        let (mut replay, mut producers) = (ProducerReplay::new(remote, expired_before), ProducerTable::new());
        loop {
            let store = self.usable_store(self.context.catalog().image());
            let step = match store {
                _ if remote.log.start == remote.log.end() => Ok(ReplayStep::Done),
                Some(store) => replay.step(&store.bucket).await.map_err(|error| error.to_string()),
                // In a wrong bucket, every object would seem to be lost.
                None => Err("this broker has not yet read the cluster's marker from its bucket".to_owned()),
            };
            if self.context.is_stopping() || !is_needed() {
                return None;
            }
            match step {
                Ok(ReplayStep::Searching) => {}
                Ok(ReplayStep::Snapshot(bytes)) => match ProducerTable::decode(&bytes) {
                    Ok((snapshot, _)) => producers = snapshot,
                    Err(error) => self.log_skipped_producers(key, &error.to_string()),
                },
                Ok(ReplayStep::Batches(batches)) => {
                    let work = self.context.begin_work();
                    producers.replay_uploaded(&batches);
                    self.context.end_work(work).await;
                }
                Ok(ReplayStep::Skipped(error)) => self.log_skipped_producers(key, &error.to_string()),
                Ok(ReplayStep::Done) => return Some(producers.encode_uploaded(remote.log.end())),
                Err(error) => {
                    if let Some(suppressed) = self.admit_log_line() {
                        tracing::warn!(
                            topic = self.context.topic_name(key),
                            partition = %key,
                            error,
                            suppressed,
                            "the leader lacks uploaded records; the partition is unavailable until it can read their \
                             producers from the bucket. If the object is archived, restore it"
                        );
                    }
                    // The fault may affect only this partition, so it must not keep the others waiting.
                    drop(permit);
                    self.context.runtime.sleep(self.task_interval()).await;
                    permit = self.replay_tasks.acquire(1).await;
                }
            }
        }
    }

    fn log_skipped_producers(&self, key: PartitionKey, error: &str) {
        if let Some(suppressed) = self.admit_log_line() {
            tracing::error!(
                topic = self.context.topic_name(key),
                partition = %key,
                error,
                suppressed,
                "failed to read producer state from an object; the leader will not recognize retries of lost batches"
            );
        }
    }
}
