//! Checks on the background work of shards.

use std::time::Duration;

use sim_machine::disk::SimDisk;
use sim_machine::world::World;
use storage::shard::{KnownCorruption, Shard};

use super::event_counts::EventCounts;
use super::topic::CheckResult;

/// The polling interval and the maximum number of polls when checking that the engine has persisted an ignored clock
/// jump. The engine tries to persist it every five seconds.
const LOOK: Duration = Duration::from_millis(250);
const WRITTEN_WITHIN: u32 = 30;

/// Checks a shard's background work when the machine stops. If `works` is set, the disk has no faults, so no
/// background job may fail or find corruption.
pub(super) fn judge(shard: &Shard<SimDisk>, works: bool, story: &mut EventCounts) -> CheckResult {
    let (stats, scrub) = (shard.stats(), shard.scrubber().scrub_report());
    story.compactions += stats.compactions;
    story.scrubbed += u64::from(scrub.pass > 0);
    if !works {
        return Ok(());
    }
    if stats.compaction_errors > 0 {
        return Err("a round of compaction failed on a disk that works".to_owned());
    }
    let listed =
        shard.known_corruptions().into_iter().find(|part| matches!(part, KnownCorruption::Range(..)));
    if scrub.corrupt_ranges > 0 || listed.is_some() {
        return Err(format!("damage is listed on a disk that works: {listed:?}, {scrub:?}"));
    }
    Ok(())
}

/// Checks that core 0 writes to disk whether it is currently ignoring a jump of the wall clock.
pub(super) async fn see_time_written(world: World, shard: Shard<SimDisk>) -> CheckResult {
    let mut differs = 0;
    while !world.has_errors() {
        // Count polls instead of elapsed time, because the shard cannot write during a time skip.
        world.sleep(LOOK).await;
        let held = shard.clock().clock_report(world.now()).held;
        let is_written = world.remembered().map(|time| time.held) == Some(held);
        differs = if is_written { 0 } else { differs + 1 };
        if differs > WRITTEN_WITHIN {
            let told = if held { "held" } else { "believed" };
            return Err(format!("a clock that is {told} is not written down as that"));
        }
    }
    Ok(())
}
