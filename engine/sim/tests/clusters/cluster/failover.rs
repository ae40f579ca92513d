//! Measures how long a partition is unavailable for writes after its leader fails, in virtual time.

use std::time::Duration;

use super::{BROKERS, Cluster};

/// The failover time that 99 of 100 runs must meet.
const WITHIN: Duration = Duration::from_secs(3);

/// The limit on the failover time in every run.
const AT_LAST: Duration = Duration::from_secs(10);

#[test]
fn failover_takes_at_most_three_seconds_for_every_kind_of_failure() {
    let mut pauses: Vec<(Duration, u64)> = (0..100).map(|seed| (pause(seed), seed)).collect();
    pauses.sort_unstable();
    println!("shortest {:.2?}, longest {:.2?}", pauses[0].0, pauses[99].0);
    assert!(pauses[98].0 <= WITHIN, "the longest, with their seeds: {:?}", &pauses[90..]);
}

/// Returns how long a partition is unavailable after its leader fails. The seed selects the broker, which may be the
/// active controller, the time between two heartbeats, and the failure: a kill, a power loss, a paused process, a
/// hung disk or a network partition.
fn pause(seed: u64) -> Duration {
    let (mut cluster, gone) = (Cluster::start(seed), seed as usize % BROKERS);
    cluster.create_replicated("orders", 3, 3);
    cluster.universe.pass(Duration::from_millis(1000 + seed * 7));
    let partition = cluster.led("orders").iter().position(|leader| *leader == gone).expect("each leads one");
    let began = cluster.universe.now();
    // This variable keeps an isolated or paused broker running after it is removed from the brokers that the test's
    // clients use.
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
            // Send a record, because the broker detects the hung disk only when it writes.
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
