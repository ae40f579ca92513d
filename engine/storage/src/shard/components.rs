//! Constructs and connects the components of a shard.

use std::rc::Rc;

use base::Now;
use base::io::Disk;

use super::cache::state::RecordCache;
use super::context::clock::state::ShardClock;
use super::context::env::ShardEnv;
use super::context::health::state::Health;
use super::context::settings::CoreState;
use super::context::table::state::PartitionTable;
use super::disk::files::state::SegmentFiles;
use super::disk::recycler::state::FileRecycler;
use super::disk::remover::state::FileRemover;
use super::disk::space::state::SpaceMonitor;
use super::maintenance::cleaner::state::Cleaner;
use super::maintenance::eraser::Eraser;
use super::maintenance::retention::state::Retention;
use super::maintenance::scrubber::state::Scrubber;
use super::maintenance::trimmer::Trimmer;
use super::read::reader::state::LogReader;
use super::read::segment_reader::state::SegmentReader;
use super::read::verifier::state::SegmentVerifier;
use super::replication::copier::state::SegmentCopier;
use super::replication::host::state::PartitionHost;
use super::replication::quiesce::state::Quiescer;
use super::replication::replica_log::state::ReplicaLog;
use super::replication::set_aside::state::SetAside;
use super::replication::truncation::state::Truncator;
use super::write::append::state::Appender;
use super::write::backfill::state::Backfiller;
use super::write::backlog::state::Backlog;
use super::write::buffer::state::WriteBuffer;
use super::write::checkpoint::state::Checkpointer;
use super::write::commit::state::Committer;
use super::write::journal::state::Journal;
use super::write::writer::state::SegmentWriter;
use crate::partition::hosted::Partition;

/// One core's partitions, journal and reads. Cloning gives another handle to the same shard.
///
/// Call [`recover`](super::recover), [`Shard::open`] and [`Shard::start_tasks`] once each, in that order, and
/// [`Shard::close`] at shutdown.
pub struct Shard<D: Disk> {
    pub(super) inner: Rc<Components<D>>,
}

impl<D: Disk> Clone for Shard<D> {
    fn clone(&self) -> Self {
        Shard { inner: Rc::clone(&self.inner) }
    }
}

/// The components of a shard, in dependency order.
pub(super) struct Components<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) cache: Rc<RecordCache<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) remover: Rc<FileRemover<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) backlog: Rc<Backlog<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) files: Rc<SegmentFiles<D>>,
    pub(super) segment_reader: Rc<SegmentReader<D>>,
    pub(super) verifier: Rc<SegmentVerifier<D>>,
    pub(super) reader: Rc<LogReader<D>>,
    pub(super) writer: Rc<SegmentWriter<D>>,
    pub(super) backfiller: Rc<Backfiller<D>>,
    pub(super) committer: Rc<Committer<D>>,
    pub(super) appender: Rc<Appender<D>>,
    pub(super) checkpointer: Rc<Checkpointer<D>>,
    pub(super) cleaner: Rc<Cleaner<D>>,
    pub(super) scrubber: Rc<Scrubber<D>>,
    pub(super) quiescer: Rc<Quiescer<D>>,
    pub(super) trimmer: Rc<Trimmer<D>>,
    pub(super) truncator: Rc<Truncator<D>>,
    pub(super) copier: Rc<SegmentCopier<D>>,
    pub(super) retention: Rc<Retention<D>>,
    pub(super) eraser: Rc<Eraser<D>>,
    pub(super) replica_log: Rc<ReplicaLog<D>>,
    pub(super) set_aside: Rc<SetAside<D>>,
    pub(super) host: Rc<PartitionHost<D>>,
}

impl<D: Disk> Shard<D> {
    /// Builds a shard without journal files, for recovery to replay into. [`Shard::open`] applies the settings later.
    ///
    /// A component can only receive components that were built before it, which rules out call cycles.
    pub(super) fn assemble(disk: D, core: CoreState, now: Now) -> Shard<D> {
        let env = ShardEnv::new(disk, core.core);
        let cache = RecordCache::new(&env);
        let clock = ShardClock::new(&env, now);
        let health = Health::new(&env);
        let table = PartitionTable::new(&env);
        let space = SpaceMonitor::new(&env, &clock);
        let remover = FileRemover::new(&env, &health, &space);
        let buffer = WriteBuffer::new(&env, &health, &table);
        let journal = Journal::new(&env, &clock, &health, &table, &space, &remover, &buffer, &core);
        let backlog = Backlog::new(&env, &cache, &health, &table, &space, &remover, &buffer, &journal);
        let recycler = FileRecycler::new(&env, &clock, &table, &space, &remover, &journal);
        let files = SegmentFiles::new(&env, &table, &buffer, &health);
        let segment_reader =
            SegmentReader::new(&env, &cache, &clock, &health, &table, &buffer, &backlog, &files);
        let verifier = SegmentVerifier::new(&env, &clock, &table, &segment_reader);
        let reader = LogReader::new(&env, &clock, &health, &table, &files, &segment_reader, &verifier);
        let writer = SegmentWriter::new(
            &env,
            &cache,
            &clock,
            &health,
            &table,
            &space,
            &buffer,
            &recycler,
            &backlog,
            &files,
            &segment_reader,
            &verifier,
        );
        let committer = Committer::new(&env, &clock, &health, &table, &buffer, &journal, &writer);
        let appender = Appender::new(&env, &clock, &health, &table, &space, &buffer, &journal, &recycler);
        let checkpointer = Checkpointer::new(
            &env,
            &clock,
            &health,
            &table,
            &space,
            &buffer,
            &journal,
            &backlog,
            &files,
            &writer,
            core.checkpoint_generation,
        );
        let backfiller = Backfiller::new(
            &env,
            &clock,
            &health,
            &table,
            &space,
            &buffer,
            &backlog,
            &recycler,
            &files,
            &segment_reader,
            &writer,
            &checkpointer,
        );
        let cleaner = Cleaner::new(
            &env,
            &clock,
            &health,
            &table,
            &space,
            &buffer,
            &recycler,
            &files,
            &segment_reader,
            &verifier,
            &reader,
            &checkpointer,
            &backfiller,
        );
        let scrubber = Scrubber::new(
            &env,
            &clock,
            &health,
            &table,
            &buffer,
            &recycler,
            &segment_reader,
            &verifier,
            &reader,
            &writer,
            &backfiller,
        );
        let quiescer = Quiescer::new(&env, &clock, &health, &table, &buffer, &journal, &files, &cleaner);
        let trimmer = Trimmer::new(&env, &clock, &health, &table, &space, &remover, &writer, &quiescer);
        let truncator = Truncator::new(
            &env,
            &clock,
            &table,
            &journal,
            &recycler,
            &files,
            &segment_reader,
            &verifier,
            &reader,
            &checkpointer,
            &quiescer,
        );
        let copier = SegmentCopier::new(
            &env, &clock, &health, &table, &space, &buffer, &recycler, &files, &writer, &quiescer, &truncator,
        );
        let retention = Retention::new(
            &env,
            &clock,
            &health,
            &table,
            &space,
            &buffer,
            &journal,
            &recycler,
            &segment_reader,
            &writer,
            &copier,
        );
        let eraser = Eraser::new(
            &env,
            &clock,
            &health,
            &table,
            &buffer,
            &journal,
            &backlog,
            &recycler,
            &checkpointer,
            &retention,
        );
        let replica_log =
            ReplicaLog::new(&env, &table, &buffer, &reader, &journal, &appender, &truncator, &copier);
        let set_aside = SetAside::new(
            &env,
            &table,
            &space,
            &buffer,
            &recycler,
            &files,
            &reader,
            &writer,
            &checkpointer,
            &backfiller,
            &quiescer,
            &truncator,
        );
        let host = PartitionHost::new(
            &env,
            &clock,
            &health,
            &space,
            &table,
            &buffer,
            &journal,
            &recycler,
            &files,
            &segment_reader,
            &checkpointer,
            &quiescer,
            &copier,
            &backfiller,
        );
        for (hosted, stored) in core.partitions {
            env.retain_topic_name(&hosted);
            let mut table = table.borrow_mut();
            let partition = Partition::from_state(hosted, stored, table.shared_settings());
            table.insert(partition);
        }
        Shard {
            inner: Rc::new(Components {
                env,
                cache,
                clock,
                health,
                table,
                space,
                remover,
                buffer,
                journal,
                backlog,
                recycler,
                files,
                segment_reader,
                verifier,
                reader,
                writer,
                backfiller,
                committer,
                appender,
                checkpointer,
                cleaner,
                scrubber,
                quiescer,
                trimmer,
                truncator,
                copier,
                retention,
                eraser,
                replica_log,
                set_aside,
                host,
            }),
        }
    }
}
