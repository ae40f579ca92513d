//! The [`SegmentVerifier`] type and its dependencies.

use std::rc::Rc;

use crate::io::Disk;
use crate::shard::clock::state::ShardClock;
use crate::shard::env::ShardEnv;
use crate::shard::segment_reader::state::SegmentReader;
use crate::shard::table::state::PartitionTable;

/// Verifies the batches of a segment and quarantines corrupt ranges.
pub struct SegmentVerifier<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
}

impl<D: Disk> SegmentVerifier<D> {
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        table: &Rc<PartitionTable<D>>,
        segment_reader: &Rc<SegmentReader<D>>,
    ) -> Rc<Self> {
        Rc::new(SegmentVerifier {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            table: Rc::clone(table),
            segment_reader: Rc::clone(segment_reader),
        })
    }
}
