//! Publishes the health of each log directory in the metadata, so that a failed, slow or full disk affects only its own
//! replicas. Problems of the metadata directory [affect the whole broker](super::disk_health).

use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::{DirectoryReport, directory_records};
use metadata::{BrokerDirectory, DirectoryHealth, Image, MetadataRecord};
use uuid::Uuid;

use super::disk_health::{DirectoryProbe, SlowDiskDetector};
use super::planned_change::MaySucceed;
use super::state::BrokerLiveness;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;
use crate::node::replication::moves::abandoned_intent::remove_abandoned_intent;

impl<R: Runtime> BrokerLiveness<R> {
    /// Returns the next metadata records for this broker's log directories. They must be committed before this broker
    /// process registers.
    pub(super) fn startup_directory_records(&self, image: &Image) -> Vec<MetadataRecord> {
        self.next_directory_records(image, &self.context.node.log_dirs.registration(), false)
    }

    /// Publishes changes in the health of this broker's log directories. Runs on core 0 once the broker has
    /// registered, for as long as the broker has replicas in several directories.
    pub(in crate::node) async fn watch_log_dirs(self: Rc<Self>) {
        let node = &self.context.node;
        for intent in &node.abandoned_moves {
            remove_abandoned_intent(&self.context, &self.disk, *intent).await;
        }

        let mut directories = node.log_dirs.registration();
        let mut detectors = vec![self.slow_disk_detector(); directories.len()];
        while node.uses_several_directories(self.context.catalog().image()) {
            self.until_next_disk_check().await;
            for (index, directory) in directories.iter_mut().enumerate().filter(|(_, dir)| dir.cores > 0) {
                let probe = self.probe_directory(index).await;
                let health = self.judge_directory(index, directory.id, &probe, &mut detectors[index]);
                if std::mem::replace(&mut directory.health, health) != health && index > 0 {
                    log_health(directory);
                }
            }
            self.publish_directories(&directories).await;
        }
    }

    fn judge_directory(
        &self,
        index: usize,
        id: Uuid,
        probe: &DirectoryProbe,
        detector: &mut SlowDiskDetector,
    ) -> DirectoryHealth {
        if probe.is_full && index > 0 {
            self.report_full_directory(id);
        }
        let is_slow = detector.observe(self.context.monotonic(), probe.latency);
        if probe.is_offline && index > 0 {
            DirectoryHealth::Offline
        } else if is_slow || probe.is_full {
            DirectoryHealth::Degraded
        } else {
            DirectoryHealth::Healthy
        }
    }

    async fn publish_directories(self: &Rc<Self>, directories: &[BrokerDirectory]) {
        let node = &self.context.node;
        let change = |catalog: &Catalog, _: MaySucceed<'_>| {
            let image = catalog.image();
            let is_current =
                node.incarnation.is_nil() || image.incarnation(node.id) == Some(node.incarnation);
            if !is_current || self.is_shutting_down.get() || self.context.is_stopping() {
                return Vec::new();
            }
            self.next_directory_records(image, directories, true)
        };

        loop {
            let position = self.context.catalog().image().position();
            if let Err(error) = self.commit_planned_change(ChangeCause::LogDirectory(node.id), &change).await
                && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
            {
                tracing::warn!(suppressed, %error, "failed to report the state of the log directories; retrying");
            }

            // An unfinished drain continues after the next check, which may find that the disk has failed.
            if self.context.catalog().image().position() == position {
                return;
            }
        }
    }

    fn next_directory_records(
        &self,
        image: &Image,
        directories: &[BrokerDirectory],
        is_registered: bool,
    ) -> Vec<MetadataRecord> {
        let node = &self.context.node;
        let report = DirectoryReport {
            node: node.id,
            directories,
            abandoned_moves: if is_registered { &[] } else { &node.abandoned_moves },
            is_registered,
            is_available: &|other| self.is_broker_available(other),
            is_degraded: &|other| self.is_degraded(other),
        };
        directory_records(image, report)
    }
}

fn log_health(BrokerDirectory { path, health, .. }: &BrokerDirectory) {
    match health {
        DirectoryHealth::Healthy => tracing::info!(path, "log directory is healthy again"),
        DirectoryHealth::Degraded => tracing::warn!(
            path,
            "log directory is slow or full; leadership of its partitions moves to other in-sync replicas where possible"
        ),
        DirectoryHealth::Offline => tracing::error!(
            path,
            "log directory is offline; its partitions change leader, or go offline if they have no other in-sync replica"
        ),
    }
}
