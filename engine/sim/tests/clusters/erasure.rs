//! Deleted records leave the disk of every broker, and idle brokers then stop writing.

use std::time::Duration;

use crate::cluster::{BROKERS, Cluster, SETTLED};

const GUARANTEE: Duration = Duration::from_secs(600);

/// The files on a machine that contain `text`.
fn holders(cluster: &Cluster, machine: usize, text: &str) -> Vec<String> {
    let files = cluster.universe.machine(machine).visible_files(|_| true).into_iter();
    let contains_text = |bytes: &[u8]| bytes.windows(text.len()).any(|window| window == text.as_bytes());
    files.filter(|(_, bytes)| contains_text(bytes)).map(|(name, _)| name).collect()
}

/// Asserts that no broker writes anything for a minute.
fn assert_no_writes(cluster: &Cluster) {
    let steps =
        || Vec::from_iter((0..BROKERS).map(|machine| cluster.universe.machine(machine).persist_steps()));
    let before = steps();
    cluster.universe.pass(Duration::from_secs(60));
    assert_eq!(steps(), before);
}

#[test]
fn deleted_topic_leaves_every_replica_and_idle_brokers_stop_writing() {
    // The other tests scrub every second, and the scrubber records its progress.
    let mut cluster =
        Cluster::with_cores(1, BROKERS, vec![2; BROKERS], &[("log.scrub.interval.ms", "86400000")]);
    for (topic, value) in [("deleted", "card-number"), ("kept", "other")] {
        cluster.create_replicated(topic, 1, 3);
        cluster.universe.pass(SETTLED);
        assert_eq!(cluster.produce(topic, value), Some(0));
    }

    // The high watermarks are journaled and the last frames confirmed in this time.
    cluster.universe.pass(SETTLED);
    assert_no_writes(&cluster);

    cluster.delete(0, "deleted");
    cluster.crash(2);
    cluster.start_all();
    assert!((0..BROKERS).all(|machine| !holders(&cluster, machine, "card-number").is_empty()));

    cluster.universe.pass(GUARANTEE);
    for machine in 0..BROKERS {
        assert_eq!(holders(&cluster, machine, "card-number"), [""; 0], "machine {machine}");
    }
    assert_no_writes(&cluster);
    assert_eq!(cluster.produce("kept", "next"), Some(1));
}
