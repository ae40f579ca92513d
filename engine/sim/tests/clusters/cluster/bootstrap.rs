//! Tests broker failures during cluster bootstrap.

use std::time::Duration;

use base::io::DiskOp;
use wire::ErrorCode;

use super::{BROKERS, Cluster, SETTLED, WHOLE, id};

#[test]
fn initial_voter_killed_during_bootstrap_votes_after_restart() {
    let mut counted = 0;
    for step in 0..40 {
        let mut cluster = Cluster::unstarted(step, BROKERS, vec![2; BROKERS], 1, &[]);
        let others = [0, 1].map(|machine| cluster.starts_as(machine, id(machine)));
        let dies = cluster.starts_as(2, id(2));
        cluster.universe.pass(Duration::from_micros(500 * step));
        let has = |name| !cluster.universe.machine(2).files(|file| file == name).is_empty();
        counted += usize::from(has("meta/offered") && !has("meta/quorum"));
        drop(dies);
        cluster.universe.kill(2);
        cluster.start_some(vec![2]);
        for (machine, starts) in others.into_iter().enumerate() {
            let node = cluster.universe.run_until(machine, async move { starts.join().await });
            cluster.nodes[machine] = Some(node.expect("it starts"));
        }
        cluster.universe.pass(WHOLE);
        // Kill another voter. The quorum then keeps its majority only if the restarted broker votes.
        cluster.kill(0);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.create(1, "with-its-vote", 1), ErrorCode::None, "killed at step {step}");
    }
    assert!(counted > 0, "it always died too early or too late");
}

#[test]
fn a_failed_write_of_the_bootstrap_marker_is_retried() {
    let cluster = Cluster::unstarted(1, BROKERS, vec![2; BROKERS], 1, &[]);
    let world = cluster.universe.machine(1).clone();
    let has_marker = || !world.files(|file| file == "meta/offered").is_empty();
    world.faults(|faults| {
        faults.eio_ops = vec![DiskOp::Replace];
        faults.eio_ppm = 1_000_000;
    });
    // The third voter stays down, so the bootstrap cannot finish.
    let _starting = [0, 1].map(|machine| cluster.starts_as(machine, id(machine)));
    cluster.universe.pass(SETTLED);
    assert!(!has_marker());

    world.faults(|faults| faults.eio_ppm = 0);
    cluster.universe.pass(SETTLED);
    assert!(has_marker(), "the broker accepted another voter without persisting the marker");
}
