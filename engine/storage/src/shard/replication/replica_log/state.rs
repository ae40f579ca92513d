//! The [`ReplicaLog`] type and its dependencies.

use std::rc::Rc;

use base::io::Disk;

use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::read::reader::state::LogReader;
use crate::shard::replication::copier::state::SegmentCopier;
use crate::shard::replication::truncation::state::Truncator;
use crate::shard::write::append::state::Appender;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;

/// The storage interface for replication: roles, high watermarks, leader reads and follower appends.
pub struct ReplicaLog<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) appender: Rc<Appender<D>>,
    pub(super) truncator: Rc<Truncator<D>>,
    pub(super) copier: Rc<SegmentCopier<D>>,
}

impl<D: Disk> ReplicaLog<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        table: &Rc<PartitionTable<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        reader: &Rc<LogReader<D>>,
        journal: &Rc<Journal<D>>,
        appender: &Rc<Appender<D>>,
        truncator: &Rc<Truncator<D>>,
        copier: &Rc<SegmentCopier<D>>,
    ) -> Rc<Self> {
        Rc::new(ReplicaLog {
            env: Rc::clone(env),
            table: Rc::clone(table),
            buffer: Rc::clone(buffer),
            reader: Rc::clone(reader),
            journal: Rc::clone(journal),
            appender: Rc::clone(appender),
            truncator: Rc::clone(truncator),
            copier: Rc::clone(copier),
        })
    }
}
