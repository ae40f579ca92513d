//! The [`SegmentVerifier`] type and its dependencies.

use std::rc::Rc;

use base::io::Disk;

use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::read::segment_reader::state::SegmentReader;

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
