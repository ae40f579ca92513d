//! The [`LogReader`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use base::PartitionKey;
use base::io::Disk;

use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::read::segment_reader::state::SegmentReader;
use crate::shard::read::verifier::state::SegmentVerifier;

/// The logs that coordinators are currently loading on this core.
#[derive(Default)]
pub(crate) struct ActiveLoads(Vec<(PartitionKey, Weak<()>)>);

impl ActiveLoads {
    /// Registers a load, which stays active until `token` is dropped.
    pub(crate) fn begin(&mut self, key: PartitionKey, token: &Rc<()>) {
        self.0.retain(|(_, token)| token.strong_count() > 0);
        self.0.push((key, Rc::downgrade(token)));
    }

    /// Whether the partition is being loaded.
    pub(crate) fn contains(&self, key: PartitionKey) -> bool {
        self.0.iter().any(|(loaded, token)| *loaded == key && token.strong_count() > 0)
    }
}

/// Serves fetches and offset lookups, from memory if possible and otherwise from segments.
pub struct LogReader<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) loads: RefCell<ActiveLoads>,
}

impl<D: Disk> LogReader<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        files: &Rc<SegmentFiles<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
        verifier: &Rc<SegmentVerifier<D>>,
    ) -> Rc<Self> {
        Rc::new(LogReader {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            files: Rc::clone(files),
            segment_reader: Rc::clone(segment_reader),
            verifier: Rc::clone(verifier),
            loads: RefCell::default(),
        })
    }

    /// Whether a coordinator is loading its state from the partition.
    pub(in crate::shard) fn is_loading(&self, key: PartitionKey) -> bool {
        self.loads.borrow().contains(key)
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        if let Some(((key, newest), others)) = self.loads.borrow().0.split_last() {
            assert!(
                others.iter().all(|(_, other)| !other.ptr_eq(newest)),
                "a load of {key} was registered twice"
            );
        }
    }
}
