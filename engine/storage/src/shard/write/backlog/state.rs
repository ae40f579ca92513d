//! The [`Backlog`] type, and the decision to defer.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use base::io::{BLOCK, Disk, DiskError, IO_BYTES_MAX};
use base::{Signal, Site, buggify};

use super::map::{JournalMap, MappedBatch};
use super::readers::Readers;
use crate::partition::hosted::Partition;
use crate::partition::next_write::GatheredWrite;
use crate::shard::cache::state::RecordCache;
use crate::shard::context::counters::ShardStats;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::remover::state::FileRemover;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;

/// Segment writes are deferred only if their batches average at least this size, because the reader of a single
/// partition needs a separate disk read for each batch in the journal.
const AVERAGE_BATCH_BYTES_MIN: usize = BLOCK;

/// The number of checkpoint files of a core.
pub(super) const CHECKPOINT_SLOTS: u8 = 2;

/// Keeps records in their journal files while the disk is saturated or until their upload, and reads them from there.
pub(crate) struct Backlog<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) cache: Rc<RecordCache<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) remover: Rc<FileRemover<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    /// A task is loading a map. Loading one at a time bounds memory and avoids duplicate work.
    pub(super) loading: Cell<bool>,
    /// Notified when `loading` is cleared.
    pub(super) loaded: Signal,
    /// Open journal files by incarnation, oldest first.
    pub(super) handles: RefCell<VecDeque<(u64, D::File)>>,
    pub(super) readers: RefCell<Readers>,
    pub(super) state: RefCell<BacklogState>,
}

/// The mutable state of the [`Backlog`].
#[derive(Default)]
pub(super) struct BacklogState {
    /// The retained journal files by incarnation.
    pub(super) files: BTreeMap<u64, BacklogFile>,
    /// The numbers of files that the backlog no longer needs, and that are kept until the journal needs another file.
    pub(super) spare: Vec<u32>,
    /// The number of journal files released so far. A read compares it before and after, to detect a concurrent
    /// release.
    pub(super) releases: u64,
    /// An upper bound on the size of all deferred ranges. It is exact after `Backlog::refresh`.
    pub(super) bytes: u64,
    /// The total length of the journal files that are retained only because deferred ranges refer to them.
    pub(super) spanned_file_bytes: u64,
    /// The number of files that are retained only because a checkpoint lists them.
    pub(super) obsolete_files: usize,
    /// The cached maps, least recently used first.
    pub(super) maps: VecDeque<CachedMap>,
}

/// A retained journal file.
pub(super) struct BacklogFile {
    pub(super) number: u32,
    /// The file's length. It is set once a checkpoint covers all the file's frames, so that the file is kept only for
    /// the backlog.
    pub(super) covered_bytes: Option<u64>,
    /// The map of the file's batches. It is kept here until it is complete and saved to disk.
    pub(super) unsaved_map: Option<Rc<JournalMap>>,
    /// Whether the latest checkpoint, which may still be in progress, lists the file.
    pub(super) listed: bool,
    /// How many of the core's two checkpoints may still list this journal file.
    pub(super) listing_slots: u8,
    /// Whether the journal may reuse the file. This is false after a read error, and for a file from an earlier run,
    /// because recovery may have set it aside.
    pub(super) reusable: bool,
    /// Whether a read of the file has failed. Fetches then read only the blocks that they need.
    pub(super) has_read_errors: bool,
}

/// A map in memory.
#[derive(Clone)]
pub(super) struct CachedMap {
    pub(super) incarnation: u64,
    pub(super) map: Rc<JournalMap>,
    pub(super) memory_bytes: usize,
    /// Set if the map was rebuilt from a partly unreadable file, and may therefore lack batches that still exist.
    pub(super) read_error: Option<DiskError>,
}

impl<D: Disk> Backlog<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        cache: &Rc<RecordCache<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        remover: &Rc<FileRemover<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
    ) -> Rc<Self> {
        Rc::new(Backlog {
            env: Rc::clone(env),
            cache: Rc::clone(cache),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            remover: Rc::clone(remover),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            loading: Cell::new(false),
            loaded: Signal::new(),
            handles: RefCell::default(),
            readers: RefCell::default(),
            state: RefCell::default(),
        })
    }

    /// Whether there is no deferred range and no file to release.
    pub(in crate::shard) fn is_empty(&self) -> bool {
        let state = self.state.borrow();
        state.bytes == 0 && state.files.is_empty() && state.spare.is_empty()
    }

    /// Whether the gathered batches should stay in the journal, provided that [`Self::admits`] allows it.
    pub(in crate::shard) fn should_defer(
        &self,
        partition: &Partition<D>,
        write: &GatheredWrite<D::Chunk>,
    ) -> bool {
        // Records with a short local retention are usually deleted before they need a copy.
        let avoids_copy = self.buffer.is_disk_saturated() || partition.settings().has_short_local_retention();
        let is_worthwhile = avoids_copy && write.bytes >= write.batches.len() * AVERAGE_BATCH_BYTES_MIN;
        write.sources.len() == write.batches.len()
            && !partition.settings().cleanup.compacts()
            && !partition.files().is_being_copied()
            && (is_worthwhile || buggify(Site::DeferCopy))
            // Never defer very large batches. They are read outside the buffer pool, and only
            // `Disk::read_outside_pool` limits that memory.
            && write.sources.iter().all(|(_, bytes)| *bytes as usize <= IO_BYTES_MAX)
    }

    /// Leaves the blocks of `write` from segment position `start` on in the journal, and retains the journal files
    /// that hold them. The caller must apply the write to the partition before its next await.
    pub(in crate::shard) fn defer(
        &self,
        partition: &mut Partition<D>,
        write: &GatheredWrite<D::Chunk>,
        start: u64,
    ) {
        let mut state = self.state.borrow_mut();
        for ((_, place), &(source, bytes)) in write.batches.iter().zip(&write.sources) {
            let file = state.files.entry(source.incarnation).or_insert_with(|| {
                self.journal.files.hold(source.file);
                let unsaved_map = Some(Rc::new(JournalMap::new(source.incarnation)));
                BacklogFile { unsaved_map, ..BacklogFile::new(source.file) }
            });
            file.list();
            let map = file.unsaved_map.as_mut().expect("a map is saved only after its last batch");
            let batch = MappedBatch { position: place.position, bytes, journal_position: source.position };
            Rc::make_mut(map).push(partition.key(), place.segment, batch);
        }
        let bytes = partition.defer(write, start);
        state.bytes += bytes;
        self.env.stats().backlog_bytes_deferred += bytes;
    }

    /// Asserts the invariants of the retained files, which hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            state.obsolete_files <= state.files.len(),
            "a released journal file still counts as obsolete"
        );
        for BacklogFile { number, listed, listing_slots, .. } in state.files.values() {
            let slots_min = if *listed { CHECKPOINT_SLOTS } else { 1 };
            assert!(
                *listing_slots >= slots_min,
                "journal file {number} would be released while a checkpoint lists it"
            );
            assert!(!state.spare.contains(number), "retained journal file {number} is offered for reuse");
        }
    }

    /// Asserts that the backlog's size includes the partition's deferred ranges.
    pub(in crate::shard) fn check_partition(&self, partition: &Partition<D>) {
        let (own, total) = (partition.deferred().bytes(), self.state.borrow().bytes);
        assert!(own <= total, "{} defers {own} bytes of a backlog of {total}", partition.key());
    }

    /// Fills in the backlog's gauges.
    pub(in crate::shard) fn fill_stats(&self, stats: &mut ShardStats) {
        if self.is_empty() {
            return;
        }
        let state = self.state.borrow();
        let retained = state.files.values().filter_map(|file| file.covered_bytes);
        let spare = state.spare.iter().filter_map(|number| self.journal.files.retained_bytes(*number));
        stats.backlog_file_bytes = retained.chain(spare).sum();
        stats.backlog_bytes = self.table.borrow().iter().map(|partition| partition.deferred().bytes()).sum();
    }
}

impl BacklogFile {
    pub(super) fn new(number: u32) -> Self {
        BacklogFile {
            number,
            covered_bytes: None,
            unsaved_map: None,
            listed: true,
            listing_slots: CHECKPOINT_SLOTS,
            reusable: true,
            has_read_errors: false,
        }
    }

    /// Adds this journal file to the checkpoint in progress, if any, and retains the file until two later checkpoints
    /// omit it.
    pub(super) fn list(&mut self) {
        (self.listed, self.listing_slots) = (true, CHECKPOINT_SLOTS);
    }
}

impl BacklogState {
    /// Whether a file is retained and gets no further frames.
    pub(super) fn is_covered(&self, incarnation: u64) -> bool {
        self.files.get(&incarnation).is_some_and(|file| file.covered_bytes.is_some())
    }
}
