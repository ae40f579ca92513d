//! Tests that a replicated partition's high watermark is restored when its leader restarts.

use std::time::Duration;

use base::{LeaderEpoch, Offset};
use metadata::config::TopicSettings;
use sim_machine::World;
use sim_machine::script::{batch, hosted, journals, key, open, produce};
use storage::partition::Role;

const POOL: usize = 8 << 20;

/// The batch counts to test. With 3, all batches are only in the journal. With 900, the shard takes several
/// checkpoints.
const BATCHES: [i64; 2] = [3, 900];

/// A way to stop a machine, such as a kill or a power loss.
type End = fn(&World);

/// Writes `batches` batches as the leader, advances the high watermark past all but the last, and stops the machine
/// with `end`.
fn lead_again(world: &World, batches: i64, end: End, is_clean: bool) {
    world.run(|w| async move {
        let hosted = hosted(1, &TopicSettings::default());
        let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
        w.run_clock(&shard, Duration::from_millis(50));
        shard.replica_log().set_role(key(0), Role::Leader, LeaderEpoch(0));
        for number in 0..batches {
            assert_eq!(produce(&w, &shard, key(0), &batch(1, 5_000)).await, Offset(number));
        }
        shard.replica_log().raise_high_watermark(key(0), Offset(batches - 1));
        if is_clean {
            shard.close(w.now()).await.expect("closed");
        } else {
            w.sleep(Duration::from_secs(2)).await;
        }
    });
    end(world);
}

#[test]
fn leader_restores_its_high_watermark_after_a_restart() {
    let ends = [(World::kill as End, false), (World::crash, false), (World::kill, true)];
    for (seed, (end, is_clean)) in ends.into_iter().enumerate() {
        for batches in BATCHES {
            let world = World::new(seed as u64);
            lead_again(&world, batches, end, is_clean);
            // The second restart reads the high watermark that the first one stored.
            for epoch in 1..3 {
                world.run(|w| async move {
                    let hosted = hosted(1, &TopicSettings::default());
                    let (shard, _) = open(&w, POOL, &hosted, journals(1 << 20)).await;
                    let shown = || shard.bounds(key(0)).expect("hosted").high_watermark;
                    shard.replica_log().reset_high_watermark(key(0));
                    assert_eq!(shown(), Offset(0));
                    shard.replica_log().set_role(key(0), Role::Leader, LeaderEpoch(epoch));
                    assert_eq!(shown(), Offset(batches - 1), "start {epoch} behind {seed}");
                });
                world.kill();
            }
        }
    }
}

#[test]
fn stored_high_watermark_is_ignored_after_an_unclean_election() {
    let world = World::new(1);
    lead_again(&world, 3, World::kill, false);
    world.run(|w| async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &TopicSettings::default()), journals(1 << 20)).await;
        shard.replica_log().reset_high_watermark(key(0));
        shard.replica_log().discard_stored_high_watermark(key(0), LeaderEpoch(1));
        shard.replica_log().set_role(key(0), Role::Leader, LeaderEpoch(2));
        assert_eq!(shard.bounds(key(0)).expect("hosted").high_watermark, Offset(0));
    });
}
