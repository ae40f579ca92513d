//! The [`Scrubber`] type, its state and its invariants.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Disk;
use base::{Instant, PartitionKey};

use crate::log::CorruptRange;
use crate::log::scrub::Scrub;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::read::reader::state::LogReader;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::read::verifier::state::SegmentVerifier;
use crate::shard::write::backfill::state::Backfiller;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::writer::state::SegmentWriter;

/// How fast and how often a core scrubs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ScrubLimits {
    /// The maximum read rate. 0 disables scrubbing.
    pub bytes_per_second: u64,
    /// The minimum time between the starts of two passes.
    pub interval_ms: u64,
}

/// The partitions that the current pass has yet to visit.
#[derive(Default)]
pub(super) struct ScrubQueue {
    /// May include partitions that were removed, or that the pass has already passed.
    pub(super) keys: BTreeSet<PartitionKey>,
    /// The number of table slots that have been queued. Slots are never reused, so later ones hold new partitions.
    pub(super) queued_slots: usize,
}

/// Searches segments for corruption in the background, and repairs it with data from other replicas.
pub struct Scrubber<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) backfiller: Rc<Backfiller<D>>,
    pub(super) limits: Cell<ScrubLimits>,
    pub(super) progress: RefCell<Scrub>,
    pub(super) queue: RefCell<ScrubQueue>,
    /// Whether the saved progress has been loaded from disk.
    pub(super) progress_loaded: Cell<bool>,
    /// The number of bytes checked when progress was last saved.
    pub(super) saved: Cell<u64>,
    /// The cached total size of all segments, and when it was computed.
    pub(super) total: Cell<Option<(Instant, u64)>>,
    /// The latest repair data that ended within an unreadable block, with the part of its range that it lacks.
    pub(super) held_piece: RefCell<Option<(PartitionKey, CorruptRange, Vec<u8>)>>,
}

impl<D: Disk> Scrubber<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        recycler: &Rc<FileRecycler<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        verifier: &Rc<SegmentVerifier<D>>,
        reader: &Rc<LogReader<D>>,
        writer: &Rc<SegmentWriter<D>>,
        backfiller: &Rc<Backfiller<D>>,
    ) -> Rc<Self> {
        Rc::new(Scrubber {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            recycler: Rc::clone(recycler),
            segment_reader: Rc::clone(segment_reader),
            verifier: Rc::clone(verifier),
            reader: Rc::clone(reader),
            writer: Rc::clone(writer),
            backfiller: Rc::clone(backfiller),
            limits: Cell::default(),
            progress: RefCell::default(),
            queue: RefCell::default(),
            progress_loaded: Cell::default(),
            saved: Cell::default(),
            total: Cell::default(),
            held_piece: RefCell::default(),
        })
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        assert!(
            self.progress_loaded.get() || self.progress.borrow().at.is_none(),
            "a scrub began before the saved progress was loaded"
        );
    }
}
