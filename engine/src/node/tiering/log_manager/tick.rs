//! The periodic check that starts all other work, and the status that it collects.

use std::rc::Rc;

use base::io::Runtime;
use base::{PartitionKey, WallMs};
use storage::shard::UploadBacklog;

use super::log_change::LogFence;
use super::state::{PartitionJobs, RemoteLogManager};
use super::status::{TieringStatus, UploadLag};
use crate::node::context::catalog::Catalog;

/// The number of partitions checked before yielding to other tasks.
const PARTITIONS_PER_YIELD: usize = 128;

impl<R: Runtime> RemoteLogManager<R> {
    /// Allows the manager to work. Call it once the broker has registered, so that its metadata is current.
    pub(in crate::node) fn start(self: &Rc<Self>) {
        self.is_started.set(true);
        self.reconcile();
    }

    /// Makes all tasks end at their next step, without waiting for them.
    pub(in crate::node) fn stop(&self) {
        self.is_started.set(false);
    }

    /// Starts ticking if tiered storage has come into use. Call it after each metadata change.
    pub(in crate::node) fn reconcile(self: &Rc<Self>) {
        if self.is_needed() && !self.is_ticking.replace(true) {
            self.context.runtime.spawn(self.clone().run_ticks());
        }
    }

    /// Returns the state of tiered storage on this core. The upload lag is that of the last tick.
    #[must_use]
    pub fn status(&self) -> TieringStatus {
        let read_bytes = self.reader.as_ref().map_or(0, |reader| reader.memory_bytes());
        TieringStatus {
            upload_lag_bytes: self.lag.get().bytes,
            upload_lag_seconds: self.lag.get().seconds,
            is_deletion_blocked: self.is_ticking.get() && self.claims.is_blocked(),
            is_store_unusable: self.is_ticking.get() && self.identity.is_unusable(),
            bucket: self.bucket.as_ref().map(|bucket| bucket.stats()).unwrap_or_default(),
            memory_bytes: (self.upload_memory.used() + read_bytes) as u64,
        }
    }

    /// Returns a partition's upload lag, or `None` unless its topic is tiered and this core leads it. The lag is zero
    /// while `remote.log.copy.disable` is set.
    #[must_use]
    pub fn upload_lag(&self, key: PartitionKey) -> Option<UploadLag> {
        let catalog = self.context.catalog();
        let tiered = catalog.topic_by_id(key.topic)?.settings.tiered?;
        let backlog = self.backlog(catalog.image(), key)?;
        Some(if tiered.copy_disabled { UploadLag::default() } else { lag_of(&backlog, self.trusted_time()) })
    }

    /// The time for retention, which ignores jumps of the wall clock.
    pub(super) fn trusted_time(&self) -> WallMs {
        self.shard.clock().trusted_time(self.context.runtime.now())
    }

    fn is_needed(&self) -> bool {
        self.is_running() && !self.context.catalog().image().remote().is_unused()
    }

    async fn run_ticks(self: Rc<Self>) {
        while self.is_needed() {
            self.tick().await;
            self.context.runtime.sleep_until_tick(self.task_interval()).await;
        }
        self.is_ticking.set(false);
        self.lag.take();
        self.partitions.take();
        self.claims.reset();
    }

    async fn tick(self: &Rc<Self>) {
        let work = self.context.begin_work();
        let keys = self.tiered_partitions();
        self.poll_identity(!keys.is_empty());
        self.poll_claims();
        self.poll_sweep();
        self.context.end_work(work).await;
        let mut total = UploadLag::default();
        for keys in keys.chunks(PARTITIONS_PER_YIELD) {
            let (work, catalog) = (self.context.begin_work(), self.context.catalog());
            for lag in keys.iter().filter_map(|&key| self.poll_partition(&catalog, key)) {
                total = UploadLag { bytes: total.bytes + lag.bytes, seconds: total.seconds.max(lag.seconds) };
            }
            self.context.end_work(work).await;
        }
        self.lag.set(total);
        self.poll_reports();
    }

    /// Lists this core's tiered partitions in order, and forgets the jobs of all others.
    fn tiered_partitions(&self) -> Vec<PartitionKey> {
        let catalog = self.context.catalog();
        let topics = catalog.image().remote().topics().filter_map(|tiered| catalog.topic_by_id(tiered.topic));
        let keys: Vec<_> = topics.flat_map(|entry| self.context.own_partitions(entry)).collect();
        self.partitions.borrow_mut().retain(|key, jobs| {
            let is_hosted = keys.binary_search(key).is_ok();
            if !is_hosted && self.may_act(catalog.image()) {
                self.report_superseded(catalog.image(), *key, jobs);
            }
            is_hosted
        });
        keys
    }

    /// Starts the work that a partition needs, and returns its upload lag if this core uploads it.
    fn poll_partition(self: &Rc<Self>, catalog: &Catalog, key: PartitionKey) -> Option<UploadLag> {
        let image = catalog.image();
        let tiered = catalog.topic_by_id(key.topic)?.settings.tiered?;
        let backlog = self.backlog(image, key);
        let jobs: Rc<PartitionJobs> = self.partitions.borrow_mut().entry(key).or_default().clone();
        if self.may_act(image) {
            self.report_initial_start(image, key);
            self.poll_orphans(image, key, backlog.as_ref(), &jobs);
        }
        if let Some(store) = self.usable_store(image).filter(|_| !self.shard.is_offline()) {
            self.poll_local_retention(catalog, key, &jobs);
            if let Some(backlog) = &backlog
                && let Some(fence) = LogFence::new(image, &self.context.node, key)
                && !self.poll_initial_gap(catalog, fence, backlog, &jobs)
            {
                self.poll_total_retention(catalog, &store, fence, backlog, &jobs);
                if !tiered.copy_disabled {
                    self.expire_backlog(catalog, fence, backlog);
                    self.poll_upload(&store, fence, backlog, &jobs);
                }
            }
        }
        backlog.filter(|_| !tiered.copy_disabled).map(|backlog| lag_of(&backlog, self.trusted_time()))
    }
}

fn lag_of(backlog: &UploadBacklog, now: WallMs) -> UploadLag {
    let waited_ms = backlog.waiting_since.map_or(0, |since| now.0.saturating_sub(since.0));
    UploadLag { bytes: backlog.closed_bytes, seconds: u64::try_from(waited_ms / 1000).unwrap_or(0) }
}
