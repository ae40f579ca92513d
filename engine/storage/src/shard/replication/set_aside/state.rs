//! The [`SetAside`] type and its dependencies.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::{Disk, DiskError, FileName};
use base::{LeaderEpoch, PartitionKey, Signal};

use crate::log::set_aside::{SetAsideManifest, SetAsideReason};
use crate::shard::context::env::ShardEnv;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::files::state::SegmentFiles;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::reader::state::LogReader;
use crate::shard::replication::quiesce::state::Quiescer;
use crate::shard::replication::quiesce_error::QuiesceError;
use crate::shard::replication::truncation::state::Truncator;
use crate::shard::replication::truncation::truncate::TruncateError;
use crate::shard::write::backfill::state::Backfiller;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::checkpoint::state::Checkpointer;
use crate::shard::write::writer::state::SegmentWriter;

/// Why records could not be set aside. None of them is lost.
#[derive(Debug, thiserror::Error)]
pub enum SetAsideError {
    /// The copy does not fit on the disk.
    #[error("the log directory does not have enough free space")]
    NoSpace,
    /// The log changed while its records were copied.
    #[error("the log changed during the copy")]
    Changed,
    /// The partition cannot be quiesced or is no longer hosted here.
    #[error(transparent)]
    Unavailable(#[from] QuiesceError),
    /// The records could not be read.
    #[error(transparent)]
    Read(#[from] FetchError),
    /// The records that were already copied could not be truncated.
    #[error(transparent)]
    Truncate(#[from] TruncateError),
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Writes and removes the entries of the log directory's `set-aside/`.
pub struct SetAside<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
    pub(super) backfiller: Rc<Backfiller<D>>,
    pub(super) quiescer: Rc<Quiescer<D>>,
    pub(super) truncator: Rc<Truncator<D>>,
    pub(super) is_copying: Cell<bool>,
    pub(super) copied: Signal,
    /// The manifest and size of each complete entry in `set-aside/`. Complete entries never change, so each is read
    /// only once.
    pub(super) known: RefCell<BTreeMap<FileName, (SetAsideManifest, u64)>>,
}

impl<D: Disk> SetAside<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        recycler: &Rc<FileRecycler<D>>,
        files: &Rc<SegmentFiles<D>>,
        reader: &Rc<LogReader<D>>,
        writer: &Rc<SegmentWriter<D>>,
        checkpointer: &Rc<Checkpointer<D>>,
        backfiller: &Rc<Backfiller<D>>,
        quiescer: &Rc<Quiescer<D>>,
        truncator: &Rc<Truncator<D>>,
    ) -> Rc<Self> {
        Rc::new(SetAside {
            env: Rc::clone(env),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            recycler: Rc::clone(recycler),
            files: Rc::clone(files),
            reader: Rc::clone(reader),
            writer: Rc::clone(writer),
            checkpointer: Rc::clone(checkpointer),
            backfiller: Rc::clone(backfiller),
            quiescer: Rc::clone(quiescer),
            truncator: Rc::clone(truncator),
            is_copying: Cell::new(false),
            copied: Signal::new(),
            known: RefCell::default(),
        })
    }

    /// A manifest for the whole log of a partition, or `None` if the shard does not host it.
    pub fn describe(&self, key: PartitionKey, reason: SetAsideReason) -> Option<SetAsideManifest> {
        let table = self.table.borrow();
        let partition = table.by_key(key)?;
        let (first, end) = (partition.offsets().log_start(), partition.log_end());
        let last_epoch = partition.epochs().epoch_of(end.plus(-1)).unwrap_or(LeaderEpoch(-1));
        let topic = self.env.topic_name(key).to_string();
        Some(SetAsideManifest { reason, topic, key, first, end, last_epoch })
    }
}

pub(super) fn log_entry(manifest: &SetAsideManifest, directory: &FileName) {
    tracing::warn!(
        topic = manifest.topic,
        partition = %manifest.key,
        reason = manifest.reason.name(),
        first_offset = manifest.first.0,
        end_offset = manifest.end.0,
        %directory,
        "set aside records that may exist nowhere else; list them with `ringlog log set-aside`"
    );
}
