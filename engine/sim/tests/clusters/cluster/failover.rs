//! How long a partition takes nothing once its leader is gone, in the simulator's time.

use std::time::Duration;

use super::{BROKERS, Cluster};

/// In all runs but one of a hundred.
const WITHIN: Duration = Duration::from_secs(3);

/// In all.
const AT_LAST: Duration = Duration::from_secs(10);

#[test]
fn a_new_leader_takes_records_within_three_seconds_however_the_old_one_went() {
    let mut pauses: Vec<(Duration, u64)> = (0..100).map(|seed| (pause(seed), seed)).collect();
    pauses.sort_unstable();
    println!("shortest {:.2?}, longest {:.2?}", pauses[0].0, pauses[99].0);
    assert!(pauses[98].0 <= WITHIN, "the longest, with their seeds: {:?}", &pauses[90..]);
}

/// Each broker is killed, loses its power, hangs, has its disk hang and is cut off, the one that leads the quorum among them, at any moment between two signs of life.
fn pause(seed: u64) -> Duration {
    let (mut cluster, gone) = (Cluster::start(seed), seed as usize % BROKERS);
    cluster.create_replicated("orders", 3, 3);
    cluster.universe.pass(Duration::from_millis(1000 + seed * 7));
    let partition = cluster.led("orders").iter().position(|leader| *leader == gone).expect("each leads one");
    let began = cluster.universe.now();
    // One that is cut off or stands still is there, and no client finds it.
    let mut _unheard = None;
    match seed / 3 % 5 {
        0 => cluster.kill(gone),
        1 => cluster.crash(gone),
        2 => {
            cluster.universe.freeze(gone, AT_LAST);
            _unheard = cluster.nodes[gone].take();
        }
        3 => {
            cluster.universe.machine(gone).faults(|faults| faults.flushes_late = AT_LAST);
            // Nobody knows before somebody writes.
            cluster.send("orders", partition as i32, "hangs", 1);
            _unheard = cluster.nodes[gone].take();
        }
        _ => {
            for other in (0..BROKERS).filter(|other| *other != gone) {
                cluster.universe.net().block(gone, other, true);
                cluster.universe.net().block(other, gone, true);
            }
            _unheard = cluster.nodes[gone].take();
        }
    }
    while cluster.produce_to("orders", partition as i32, "again").is_none() {
        assert!(cluster.universe.now() - began < AT_LAST, "seed {seed}: nobody takes over");
        cluster.universe.pass(Duration::from_millis(20));
    }
    cluster.universe.now() - began
}
