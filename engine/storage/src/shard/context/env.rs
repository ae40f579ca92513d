//! The environment that every component runs in: the disk, the settings, the signals and the counters.

use std::cell::{OnceCell, RefCell, RefMut};
use std::rc::Rc;

use base::io::Disk;
use base::{CoreId, PartitionKey, Signal, TopicId};
use rustc_hash::FxHashMap;

use super::counters::ShardStats;
use super::settings::ShardSettings;
use crate::partition::assignment::HostedPartition;
use crate::shard::scheduler::scheduled_disk::ScheduledDisk;

/// Logged as the topic of a partition that is no longer hosted.
pub(in crate::shard) const UNKNOWN_TOPIC: &str = "(unknown)";

/// Signals that wake tasks in other components. A component cannot call the components that are constructed after it,
/// so it notifies them through these signals.
#[derive(Default)]
pub(in crate::shard) struct Signals {
    /// Notified when a group commit completes or the shard goes offline.
    pub(in crate::shard) committed: Signal,
    /// Wakes the commit workers: the open frame got its first entry or is large enough to seal, a frame was
    /// acknowledged, or the shard is closing.
    pub(in crate::shard) commit_wakeup: Signal,
    /// Notified when a commit worker releases the journal's `placing` lock, which guards sealing a frame and
    /// switching journal files.
    pub(in crate::shard) placed: Signal,
    /// Wakes the task that flushes the relaxed lane.
    pub(in crate::shard) flush_wakeup: Signal,
    /// Wakes the segment writer, the checkpointer and the task that preallocates journal files.
    pub(in crate::shard) writer_wakeup: Signal,
    /// Notified when buffer memory is freed or the open frame is sealed, so that blocked appends can retry.
    pub(in crate::shard) capacity_freed: Signal,
    /// Notified when the ring of journal files changes, a partition is unlocked, or a flush or checkpoint ends.
    pub(in crate::shard) files: Signal,
    /// Notified when a reader requests read-ahead.
    pub(in crate::shard) read_ahead_wakeup: Signal,
    /// Notified on every clock tick and when the shard closes.
    pub(in crate::shard) ticked: Signal,
    /// Notified after each free-space check and when the shard closes.
    pub(in crate::shard) space_checked: Signal,
    /// Notified when a file is queued for deletion and when the shard closes.
    pub(in crate::shard) deleted: Signal,
}

/// The facilities that all components of a shard use. It holds no storage state.
pub(in crate::shard) struct ShardEnv<D: Disk> {
    pub(in crate::shard) disk: ScheduledDisk<D>,
    pub(in crate::shard) core: CoreId,
    pub(in crate::shard) signals: Signals,
    settings: OnceCell<ShardSettings>,
    /// The default settings, which apply during recovery, until the shard is opened.
    recovery_settings: ShardSettings,
    stats: RefCell<ShardStats>,
    /// For log lines: the name of each topic, and the number of its partitions on this core.
    topic_names: RefCell<FxHashMap<TopicId, (Rc<str>, usize)>>,
}

impl<D: Disk> ShardEnv<D> {
    pub(in crate::shard) fn new(disk: D, core: CoreId) -> Rc<Self> {
        Rc::new(ShardEnv {
            disk: ScheduledDisk::new(disk),
            core,
            signals: Signals::default(),
            settings: OnceCell::new(),
            recovery_settings: ShardSettings::default(),
            stats: RefCell::default(),
            topic_names: RefCell::default(),
        })
    }

    pub(in crate::shard) fn settings(&self) -> &ShardSettings {
        self.settings.get().unwrap_or(&self.recovery_settings)
    }

    /// Whether the shard has not been opened yet.
    pub(in crate::shard) fn is_recovering(&self) -> bool {
        self.settings.get().is_none()
    }

    pub(in crate::shard) fn configure(&self, settings: ShardSettings) {
        self.disk.join(&settings.scheduler);
        assert!(self.settings.set(settings).is_ok(), "a shard is opened only once");
    }

    /// Borrows the counters. The borrow must end before the next call to a component.
    pub(in crate::shard) fn stats(&self) -> RefMut<'_, ShardStats> {
        self.stats.borrow_mut()
    }

    /// The name of the partition's topic, for log lines.
    pub(in crate::shard) fn topic_name(&self, key: PartitionKey) -> Rc<str> {
        self.topic_names
            .borrow()
            .get(&key.topic)
            .map_or_else(|| UNKNOWN_TOPIC.into(), |(name, _)| Rc::clone(name))
    }

    /// Remembers the topic name of a partition that is being added.
    pub(in crate::shard) fn retain_topic_name(&self, hosted: &HostedPartition) {
        let mut names = self.topic_names.borrow_mut();
        names.entry(hosted.key.topic).or_insert_with(|| (hosted.topic_name.as_str().into(), 0)).1 += 1;
    }

    /// Forgets the topic name if `key` was the topic's last partition on this core.
    pub(in crate::shard) fn release_topic_name(&self, key: PartitionKey) {
        let mut names = self.topic_names.borrow_mut();
        let Some((_, partitions)) = names.get_mut(&key.topic) else { return };
        *partitions -= 1;
        if *partitions == 0 {
            names.remove(&key.topic);
        }
    }
}
