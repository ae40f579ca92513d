//! Changes of `flush.messages`, which switch partitions between the durable and the relaxed journal, and the records
//! that a power loss may lose.

use std::time::Duration;

use sim_machine::disk::SimDisk;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::shard::Shard;

use super::Op;

/// A `flush.messages` value that is higher than the number of records in any run.
pub(super) const NEVER_FLUSHED: u64 = 1_000_000;

/// [`insert_changes`] adds one action for this many existing actions.
const CHANGE_EVERY: usize = 8;

/// Picks a random `flush.messages`. Half of the time it is 1, which flushes every write.
pub(super) fn draw_flush_messages(random: &mut Random) -> u64 {
    [1, 1, random.within(2..30), NEVER_FLUSHED][random.index(4)]
}

/// Inserts additional actions at random positions. Each starts while the previous action is still in flight.
pub(super) fn insert_changes<A>(ops: &mut Vec<Op<A>>, random: &mut Random, draw: impl Fn(&mut Random) -> A) {
    for _ in 0..ops.len() / CHANGE_EVERY {
        let op = Op { after: Duration::from_micros(random.within(0..500)), act: draw(random) };
        ops.insert(random.index(ops.len()), op);
    }
}

/// Returns the offset below which a log must survive a power loss.
///
/// `promised` yields the end offset of each acknowledged or consumed batch, with the `flush.messages` under which it
/// was appended. Of the records up to the end of such a batch, fewer than `flush.messages` may be lost. A durable
/// batch therefore also protects all earlier batches.
///
/// Only durable batches count while a shard [`awaits_checkpoint`].
pub(super) fn flushed_end(promised: impl Iterator<Item = (i64, u64)>, awaits_checkpoint: bool) -> i64 {
    let promised = promised.filter(|(_, flush_messages)| *flush_messages == 1 || !awaits_checkpoint);
    promised.map(|(end, flush_messages)| end.saturating_sub_unsigned(flush_messages - 1)).fold(0, i64::max)
}

/// Returns whether a shard has had an I/O error in its journal for relaxed topics, and no checkpoint since. The error
/// may have dropped acknowledged journal frames, and later flushes do not restore them.
pub(super) fn awaits_checkpoint<'a>(
    world: &World,
    shards: impl IntoIterator<Item = &'a Shard<SimDisk>>,
) -> bool {
    world.has_errors() && shards.into_iter().any(|shard| shard.journal().has_suspect_frames())
}
