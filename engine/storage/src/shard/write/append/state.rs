//! The [`Appender`] type, its state and its invariants.

use std::cell::RefCell;
use std::rc::Rc;

use base::Instant;
use base::io::Disk;

use super::precedence::MemoryPrecedence;
use crate::shard::context::clock::state::ShardClock;
use crate::shard::context::env::ShardEnv;
use crate::shard::context::health::state::Health;
use crate::shard::context::table::state::PartitionTable;
use crate::shard::disk::recycler::state::FileRecycler;
use crate::shard::disk::space::state::SpaceMonitor;
use crate::shard::write::buffer::state::WriteBuffer;
use crate::shard::write::journal::state::Journal;
use crate::shard::write::journal::ticket::Ticket;

/// The most recent batch that was allocated outside the buffer pool.
#[derive(Clone, Copy)]
pub(super) struct LargeBatch {
    pub(super) slot: u32,
    pub(super) ticket: Ticket,
    /// Set once the batch's frame is acknowledged, to the number of that group commit or a later one.
    pub(super) commit: Option<u64>,
    pub(super) since: Instant,
}

/// Checks batches against producer state, assigns their offsets and adds them to the open frame.
pub struct Appender<D: Disk> {
    pub(super) env: Rc<ShardEnv<D>>,
    pub(super) clock: Rc<ShardClock<D>>,
    pub(super) health: Rc<Health<D>>,
    pub(super) table: Rc<PartitionTable<D>>,
    pub(super) space: Rc<SpaceMonitor<D>>,
    pub(super) buffer: Rc<WriteBuffer<D>>,
    pub(super) journal: Rc<Journal<D>>,
    pub(super) recycler: Rc<FileRecycler<D>>,
    pub(super) state: RefCell<AppendState>,
}

/// The mutable state of the [`Appender`].
pub(super) struct AppendState {
    /// The most recent batch that was too large for the buffer pool.
    pub(super) large: Option<LargeBatch>,
    pub(super) precedence: MemoryPrecedence,
}

impl<D: Disk> Appender<D> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::shard) fn new(
        env: &Rc<ShardEnv<D>>,
        clock: &Rc<ShardClock<D>>,
        health: &Rc<Health<D>>,
        table: &Rc<PartitionTable<D>>,
        space: &Rc<SpaceMonitor<D>>,
        buffer: &Rc<WriteBuffer<D>>,
        journal: &Rc<Journal<D>>,
        recycler: &Rc<FileRecycler<D>>,
    ) -> Rc<Self> {
        Rc::new(Appender {
            env: Rc::clone(env),
            clock: Rc::clone(clock),
            health: Rc::clone(health),
            table: Rc::clone(table),
            space: Rc::clone(space),
            buffer: Rc::clone(buffer),
            journal: Rc::clone(journal),
            recycler: Rc::clone(recycler),
            state: RefCell::new(AppendState::new()),
        })
    }

    /// Asserts the invariants that hold at every await point.
    pub(in crate::shard) fn check(&self) {
        let state = self.state.borrow();
        assert!(
            self.health.is_closing()
                || state.large.is_none_or(|batch| self.journal.last_ticket().covers(batch.ticket)),
            "a large batch is in a frame that does not exist yet"
        );
    }
}

impl AppendState {
    fn new() -> Self {
        AppendState { large: None, precedence: MemoryPrecedence::default() }
    }
}
