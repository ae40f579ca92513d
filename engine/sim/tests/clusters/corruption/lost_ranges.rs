//! The ISR fills although no replica has an intact copy of a batch, and only the reads of that batch fail.

use base::Offset;
use base::record::{BatchBuilder, Codec};
use wire::ErrorCode;

use super::fixture::{
    STEP, TOPIC, await_isr, elect_preferred, eventually, flip_bit, init_producer, read_replica, stop,
    transact, write,
};
use crate::cluster::{BROKERS, Cluster, SETTLED, WHOLE};
use crate::follower_reads::VERSION;
use crate::txn_client::{create, replica};

fn start(replicas: &[usize], cleanup_policy: &'static str) -> Cluster {
    let settings =
        [("log.scrub.io.max.bytes.per.second", "0"), ("transaction.state.log.num.partitions", "1")];
    let cluster = Cluster::bootstrap_with_settings(1, (BROKERS, BROKERS), &settings);
    let configs = [
        ("min.insync.replicas", "1"),
        ("index.interval.bytes", "1"),
        ("segment.ms", "60000"),
        ("cleanup.policy", cleanup_policy),
    ];
    create(&cluster, TOPIC, replicas, &configs);
    init_producer(&cluster, "writer");
    assert_eq!(write(&cluster, "replicated", None), 0);
    cluster
}

/// Writes an aborted record at offset 1, its marker, and two plain records.
fn write_records(cluster: &Cluster) {
    assert_eq!(transact(cluster, "aborted", false), 1);
    cluster.universe.pass(SETTLED);
    assert_eq!(["flipped", "intact"].map(|key| write(cluster, key, None)), [3, 4]);
    cluster.universe.pass(STEP);
}

/// Appends a record on machine 0, with a timestamp that starts a new segment.
fn roll(cluster: &Cluster) {
    let ((shard, key), now) = (replica(cluster, 0, TOPIC), cluster.universe.machine(0).now());
    let mut builder = BatchBuilder::new(Codec::None);
    builder.push(now.wall.0 + 120_000, Some(b"roll"), Some(&[7; 5_000]), &[]);
    let batch = builder.finish();
    cluster.universe.run_until(0, async move {
        let appended = shard.append(now, key, &batch).expect("machine 0 leads");
        shard.until_durable(appended.ticket).await.expect("the disk works");
    });
}

fn corrupt_txn_index(cluster: &Cluster) {
    let world = cluster.universe.machine(0);
    let index = world.file_names(|name| name.ends_with(".txnindex")).remove(0);
    world.edit_file(&index, |bytes| bytes[9] ^= 4);
}

/// Stops machine 0 and corrupts its batch at `offset`. Returns the intact batch.
fn stop_and_corrupt(cluster: &mut Cluster, offset: i64) -> Vec<u8> {
    let batch = read_batch(cluster, offset);
    stop(cluster, 0);
    corrupt_batch(cluster, &batch);
    batch
}

fn read_batch(cluster: &Cluster, offset: i64) -> Vec<u8> {
    let (shard, key) = replica(cluster, 0, TOPIC);
    cluster.universe.run_until(0, async move {
        let fetched = shard.read(key, Offset(offset), 0, true).await.expect("the batch is intact");
        fetched.slices.iter().flat_map(|slice| slice.iter().copied()).collect()
    })
}

fn corrupt_batch(cluster: &Cluster, batch: &[u8]) {
    let world = cluster.universe.machine(0);
    for (name, bytes) in world.files(|name| name.ends_with(".log")) {
        if let Some(position) = bytes.windows(batch.len()).position(|window| window == batch) {
            world.edit_file(&name, |bytes| bytes[position + batch.len() - 1] ^= 4);
        }
    }
}

#[track_caller]
fn assert_only_lost(cluster: &Cluster, machine: usize, lost: i64) {
    let after = eventually(cluster, "read", || read_replica(cluster, machine, lost + 1..=4));
    let before = read_replica(cluster, machine, 0..=lost - 1).expect("earlier records are readable");
    let expected: Vec<i64> = [0, 3, 4].into_iter().filter(|&offset| offset != lost).collect();
    assert_eq!([before, after].concat(), expected);
    assert_eq!(read_replica(cluster, machine, lost..=lost), None);
}

#[test]
fn a_follower_passes_a_lost_batch_and_an_intact_copy_still_repairs_it() {
    for (lost, cleanup_policy) in [(1, "delete"), (2, "delete"), (3, "compact")] {
        let mut cluster = start(&[0, 1], cleanup_policy);
        stop(&mut cluster, 1);
        write_records(&cluster);
        let intact = stop_and_corrupt(&mut cluster, lost);
        cluster.start_all();
        await_isr(&cluster, 2);
        assert_only_lost(&cluster, 1, lost);
        cluster.crash(1);
        cluster.start_all();
        assert_only_lost(&cluster, 1, lost);

        let (shard, key) = replica(&cluster, 0, TOPIC);
        let rest = cluster.universe.run_until(0, async move { shard.scrubber().repair(key, &intact).await });
        assert_eq!(rest, Ok(None));
        assert_eq!(eventually(&cluster, "repair", || read_replica(&cluster, 1, 0..=4)), [0, 3, 4]);
    }
}

#[test]
fn a_follower_does_not_serve_records_whose_transaction_outcome_is_lost() {
    let mut cluster = start(&[0, 1], "delete");
    stop(&mut cluster, 1);
    write_records(&cluster);
    roll(&cluster);
    stop_and_corrupt(&mut cluster, 2);
    corrupt_txn_index(&cluster);
    cluster.start_all();
    await_isr(&cluster, 2);
    assert_eq!(eventually(&cluster, "read", || read_replica(&cluster, 1, 3..=5)), [3, 4, 5]);
    assert_eq!(read_replica(&cluster, 1, 1..=1), None);
}

#[test]
fn a_follower_is_rebuilt_if_its_truncation_needs_a_batch_that_no_replica_has() {
    let mut cluster = start(&[0, 1, 2], "delete");
    write_records(&cluster);
    (1..BROKERS).for_each(|machine| cluster.kill(machine));
    roll(&cluster);
    stop(&mut cluster, 0);
    cluster.start_some(vec![1, 2]);
    assert_eq!(write(&cluster, "diverging", None), 5);
    (1..BROKERS).for_each(|machine| stop(&mut cluster, machine));
    (0..BROKERS).for_each(|machine| flip_bit(&cluster, machine, "aborted"));
    corrupt_txn_index(&cluster);
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    await_isr(&cluster, BROKERS);
    assert_only_lost(&cluster, 0, 1);
}

#[test]
fn a_follower_that_lacks_files_is_rebuilt_from_a_leader_with_a_lost_batch() {
    let mut cluster = start(&[0, 1], "delete");
    write_records(&cluster);
    let dir = base::io::FileName::partition_dir(replica(&cluster, 1, TOPIC).1).to_string();
    stop(&mut cluster, 1);
    cluster.universe.pass(SETTLED);
    cluster.universe.machine(1).remove_file(&dir);
    stop_and_corrupt(&mut cluster, 3);
    cluster.start_all();
    await_isr(&cluster, 2);
    assert_only_lost(&cluster, 1, 3);
}

#[test]
fn a_rebuilt_follower_sets_aside_its_part_of_a_lost_range() {
    let mut cluster = start(&[0, 1], "compact");
    assert_eq!(["flipped", "rescued", "intact"].map(|key| write(&cluster, key, None)), [1, 2, 3]);
    stop(&mut cluster, 1);
    assert_eq!(["unreplicated", "last"].map(|key| write(&cluster, key, None)), [4, 5]);
    stop(&mut cluster, 0);
    for (machine, key) in [(0, "flipped"), (0, "rescued"), (0, "unreplicated"), (1, "flipped")] {
        flip_bit(&cluster, machine, key);
    }
    cluster.start_all();
    await_isr(&cluster, 2);
    cluster.universe.pass(3 * SETTLED);
    let saved = cluster
        .universe
        .machine(1)
        .file_names(|name| name.starts_with("set-aside/") && name.ends_with(".log"));
    assert!(saved.len() == 1 && saved[0].ends_with("02.log"), "{saved:?}");
    assert_eq!(read_replica(&cluster, 1, 3..=3), Some(vec![3]));
}

/// Whether a segment file whose path starts with `prefix` contains `text`.
fn stores(cluster: &Cluster, machine: usize, prefix: &str, text: &str) -> bool {
    let world = cluster.universe.machine(machine);
    let segments = world.visible_files(|name| name.starts_with(prefix) && name.ends_with(".log"));
    segments.into_iter().any(|(_, bytes)| bytes.windows(text.len()).any(|window| window == text.as_bytes()))
}

#[test]
fn a_reassignment_passes_a_lost_range_and_the_removed_replica_keeps_its_part() {
    let mut cluster = start(&[0, 1], "delete");
    assert_eq!(["flipped", "rescued", "intact"].map(|key| write(&cluster, key, None)), [1, 2, 3]);
    stop(&mut cluster, 1);
    assert_eq!(write(&cluster, "last", None), 4);
    stop(&mut cluster, 0);
    for (machine, key) in [(0, "flipped"), (0, "rescued"), (1, "flipped")] {
        flip_bit(&cluster, machine, key);
    }
    cluster.start_all();
    await_isr(&cluster, 2);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
    let is_kept = || stores(&cluster, 1, "set-aside/", "rescued");
    eventually(&cluster, "removal", || is_kept().then_some(()));
    cluster.universe.pass(2 * WHOLE);
    assert!(is_kept(), "the entry expired although the leader lacks its records");
    assert_eq!(cluster.in_sync(TOPIC), 2);
    assert_eq!(read_replica(&cluster, 2, 1..=1), None);
    assert_eq!(read_replica(&cluster, 2, 3..=4), Some(vec![3, 4]));
}

#[test]
fn a_follower_hides_an_aborted_record_that_the_leader_compacted_before_losing_the_marker() {
    let cluster = start(&[0, 1], "compact");
    assert_eq!(write(&cluster, "aborted", Some(init_producer(&cluster, "writer"))), 1);
    for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 1)] {
        cluster.universe.net().block(from, to, true);
    }
    cluster.universe.pass(WHOLE);
    // A new producer epoch aborts the transaction.
    init_producer(&cluster, "writer");
    cluster.universe.pass(SETTLED);
    assert_eq!(["later", "intact"].map(|key| write(&cluster, key, None)), [3, 4]);
    roll(&cluster);
    assert_eq!(write(&cluster, "last", None), 6);
    eventually(&cluster, "compaction", || (read_batch(&cluster, 1).len() < 5_000).then_some(()));
    cluster.universe.pass(SETTLED);
    corrupt_batch(&cluster, &read_batch(&cluster, 2));
    let (shard, key) = replica(&cluster, 0, TOPIC);
    cluster.universe.run_until(0, async move {
        let epoch = shard.table().leader_epoch(key).expect("machine 0 leads");
        assert!(!shard.scrubber().verify_log(key, epoch).await.expect("the disk works"));
    });
    cluster.universe.net().heal();
    await_isr(&cluster, 2);
    assert_eq!(eventually(&cluster, "read", || read_replica(&cluster, 1, 4..=4)), [4]);
    assert_ne!(read_replica(&cluster, 1, 1..=1), Some(vec![1]));
}

#[test]
fn a_partial_repair_keeps_the_rest_of_an_unreadable_block() {
    let mut cluster = start(&[0], "delete");
    assert_eq!(["only copy", "intact", "last"].map(|key| write(&cluster, key, None)), [1, 2, 3]);
    let (first, key) = (read_batch(&cluster, 0), replica(&cluster, 0, TOPIC).1);
    stop(&mut cluster, 0);
    // The second block has the end of offset 0 and the start of offset 1.
    let segment = base::io::FileName::partition_dir(key).join("00000000000000000000.log");
    cluster.universe.machine(0).faults(|faults| faults.bad_blocks = [(segment.clone(), [1].into())].into());
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    let (shard, _) = replica(&cluster, 0, TOPIC);
    eventually(&cluster, "quarantine", || {
        assert_eq!(read_replica(&cluster, 0, 0..=0), None);
        shard.scrubber().corrupt_ranges(key).pop()
    });
    let rest = cluster.universe.run_until(0, async move { shard.scrubber().repair(key, &first).await });
    assert!(matches!(rest, Ok(Some(_))), "{rest:?}");
    cluster.universe.machine(0).faults(|faults| faults.bad_blocks.clear());
    assert_eq!(eventually(&cluster, "read", || read_replica(&cluster, 0, 0..=3)), [0, 1, 2, 3]);
}

/// Writes `keys` on machine 0, lets it compact offset 1 away, and stops it.
fn compact_and_stop(cluster: &mut Cluster, keys: &[&str]) {
    for key in keys {
        write(cluster, key, None);
    }
    roll(cluster);
    write(cluster, "last", None);
    eventually(cluster, "compaction", || read_replica(cluster, 0, 0..=2).filter(|read| *read == [0, 2]));
    cluster.universe.pass(SETTLED);
    stop(cluster, 0);
}

/// Returns a cluster whose leader, machine 0, has compacted offsets 1 and 4 away and cannot read offset 2. Machine 1 is in
/// sync, has compacted nothing, and cannot read the record with the key `corrupt`.
fn compacted_differently(corrupt: &str) -> Cluster {
    let mut cluster = start(&[0, 1], "compact");
    let keys = ["updated", "unique", "middle", "twice", "intact", "shared", "later"];
    assert_eq!(keys.map(|key| write(&cluster, key, None)), [1, 2, 3, 4, 5, 6, 7]);
    stop(&mut cluster, 1);
    compact_and_stop(&mut cluster, &["updated", "twice"]);
    flip_bit(&cluster, 0, "unique");
    flip_bit(&cluster, 1, corrupt);
    cluster.start_all();
    await_isr(&cluster, 2);
    assert_eq!(cluster.leader(TOPIC), Some(0));
    cluster
}

#[track_caller]
fn await_removal(cluster: &Cluster, machine: usize) {
    eventually(cluster, "reassignment", || cluster.ends_on(machine, TOPIC).is_none().then_some(()));
    cluster.universe.pass(2 * WHOLE);
    assert_eq!(cluster.in_sync(TOPIC), 2);
}

#[test]
fn a_reassignment_finishes_if_all_replicas_are_corrupt_and_compacted_differently() {
    let cluster = compacted_differently("twice");
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
    await_removal(&cluster, 1);
    assert!(stores(&cluster, 1, "set-aside/", "unique"));
    assert_eq!(read_replica(&cluster, 2, 2..=2), None);
    assert_eq!(read_replica(&cluster, 2, 3..=7), Some(vec![3, 5, 6, 7]));
}

#[test]
fn a_copy_that_cannot_repair_the_leader_is_readable_once_its_replica_leads() {
    let cluster = compacted_differently("twice");
    let fails_with = |machine, offset, error| {
        (cluster.fetch(machine, VERSION, machine, offset).error == error).then_some(())
    };
    eventually(&cluster, "a final error", || fails_with(0, 2, ErrorCode::CorruptMessage));
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[1, 0])), ErrorCode::None);
    elect_preferred(&cluster, TOPIC, 1);
    eventually(&cluster, "a fetch", || fails_with(1, 2, ErrorCode::None));
    assert_eq!(read_replica(&cluster, 1, 2..=2), Some(vec![2]));
    eventually(&cluster, "a final error", || fails_with(1, 4, ErrorCode::CorruptMessage));
}

#[test]
fn a_range_is_not_given_up_while_the_replica_with_its_copy_can_be_repaired() {
    let cluster = compacted_differently("shared");
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
    await_removal(&cluster, 1);
    for machine in [0, 2] {
        assert_eq!(read_replica(&cluster, machine, 2..=3), Some(vec![2, 3]));
    }
}

#[test]
fn a_new_follower_waits_until_a_lagging_follower_has_saved_its_differently_compacted_copy() {
    let mut cluster = start(&[0, 1], "compact");
    assert_eq!(["updated", "unique", "updated"].map(|key| write(&cluster, key, None)), [1, 2, 3]);
    stop(&mut cluster, 1);
    compact_and_stop(&mut cluster, &["unreplicated", "updated"]);
    ["unique", "unreplicated"].into_iter().for_each(|key| flip_bit(&cluster, 0, key));
    cluster.start_some(vec![0]);
    cluster.universe.pass(SETTLED);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
    cluster.universe.pass(2 * WHOLE);
    cluster.start_all();
    cluster.universe.machine(1).faults(|faults| faults.eio_writes_of = Some("01.log"));
    cluster.universe.pass(2 * WHOLE);
    assert!(cluster.ends_on(2, TOPIC).is_some_and(|ends| ends.log_end <= Offset(1)), "the range was passed");
    cluster.universe.machine(1).faults(|faults| faults.eio_writes_of = None);
    await_removal(&cluster, 1);
    assert!(stores(&cluster, 1, "set-aside/", "unique"));
}

#[test]
fn a_follower_moves_its_segments_if_a_copy_of_the_lost_range_does_not_fit() {
    let mut cluster = start(&[0, 1], "compact");
    write(&cluster, "flipped", None);
    for _ in 0..400 {
        write(&cluster, "rescued", None);
    }
    stop(&mut cluster, 1);
    assert_eq!(["unreplicated", "intact", "last"].map(|key| write(&cluster, key, None)), [402, 403, 404]);
    let segment =
        base::io::FileName::partition_dir(replica(&cluster, 0, TOPIC).1).join("00000000000000000000.log");
    stop(&mut cluster, 0);
    // Corrupt offsets 1 to 402.
    cluster.universe.machine(0).edit_file(segment.as_str(), |bytes| {
        let end = bytes.len() - 13_000;
        bytes[7_000..end].fill(0xEE);
    });
    flip_bit(&cluster, 1, "flipped");
    cluster.start_all();
    let disk = cluster.universe.machine(1);
    // The broker deletes its ballast file when the disk first fills.
    disk.capacity(Some(disk.used() + (1 << 20)));
    eventually(&cluster, "a full disk", || {
        disk.file_names(|name| name.contains("ballast")).is_empty().then_some(())
    });
    disk.capacity(Some(disk.used() + (1 << 20)));
    let is_complete =
        |name: &str| name.starts_with("set-aside/") && name.ends_with("00.log") && !name.contains(".moving");
    let moved = eventually(&cluster, "the move", || disk.file_names(is_complete).pop());
    cluster.universe.pass(2 * WHOLE);
    assert!(stores(&cluster, 1, "set-aside/", "rescued"));
    // The rebuilt log fits once the operator has archived the entry.
    disk.remove_file(moved.rsplit_once('/').expect("the entry is a directory").0);
    await_isr(&cluster, 2);
    cluster.universe.pass(SETTLED);
    assert_eq!(read_replica(&cluster, 1, 403..=404), Some(vec![403, 404]));
}

#[test]
fn a_shrink_keeps_the_removed_replica_until_the_leader_is_intact() {
    let mut cluster = start(&[0, 1], "delete");
    write_records(&cluster);
    stop(&mut cluster, 1);
    let intact = stop_and_corrupt(&mut cluster, 3);
    cluster.start_all();
    await_isr(&cluster, 2);
    cluster.universe.pass(SETTLED);
    // This read finds the corruption, and the shrink precedes its repair.
    assert_eq!(read_replica(&cluster, 0, 3..=3), None);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
    eventually(&cluster, "the removal", || cluster.ends_on(1, TOPIC).is_none().then_some(()));
    cluster.universe.pass(2 * WHOLE);
    assert!(stores(&cluster, 1, "set-aside/", "flipped"));

    let (shard, key) = replica(&cluster, 0, TOPIC);
    let rest = cluster.universe.run_until(0, async move { shard.scrubber().repair(key, &intact).await });
    assert_eq!(rest, Ok(None));
    eventually(&cluster, "expiry", || (!stores(&cluster, 1, "set-aside/", "flipped")).then_some(()));
}

/// Returns a cluster whose leader, machine 0, has not yet read its corrupt batch, which machine 1 has intact.
fn with_undetected_corruption() -> Cluster {
    let cluster = start(&[0, 1], "delete");
    write_records(&cluster);
    corrupt_running_leader(&cluster);
    cluster
}

fn corrupt_running_leader(cluster: &Cluster) {
    roll(cluster);
    let (shard, _) = replica(cluster, 0, TOPIC);
    let taken = cluster.universe.run_until(0, async move { shard.checkpointer().checkpoint_both().await });
    assert_eq!(taken, Ok(true));
    flip_bit(cluster, 0, "flipped");
}

#[test]
fn a_shrink_keeps_the_only_intact_copy_although_the_leader_has_not_found_its_corruption() {
    for replaces_reassignment in [false, true] {
        let mut cluster = with_undetected_corruption();
        if replaces_reassignment {
            stop(&mut cluster, 2);
            assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
            cluster.universe.pass(SETTLED);
        }
        assert_eq!(cluster.reassign(0, TOPIC, Some(&[0])), ErrorCode::None);
        eventually(&cluster, "the removal", || cluster.ends_on(1, TOPIC).is_none().then_some(()));
        cluster.universe.pass(3 * WHOLE);
        assert!(
            stores(&cluster, 1, "set-aside/", "flipped"),
            "replaces a reassignment: {replaces_reassignment}"
        );
    }
}

#[test]
fn a_broker_that_missed_a_shrink_sets_its_copy_aside_although_the_partition_has_grown_again() {
    let mut cluster = start(&[0, 1], "delete");
    write_records(&cluster);
    stop(&mut cluster, 1);
    for replicas in [&[0][..], &[0, 2]] {
        assert_eq!(cluster.reassign(0, TOPIC, Some(replicas)), ErrorCode::None);
        await_isr(&cluster, replicas.len());
    }
    cluster.start_all();
    eventually(&cluster, "the removal", || stores(&cluster, 1, "set-aside/", "flipped").then_some(()));
    eventually(&cluster, "expiry", || (!stores(&cluster, 1, "set-aside/", "flipped")).then_some(()));
}

#[test]
fn a_cancelled_reassignment_keeps_an_added_replica_that_is_the_only_intact_copy() {
    let mut cluster = start(&[0], "delete");
    write_records(&cluster);
    stop(&mut cluster, 2);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 1, 2])), ErrorCode::None);
    await_isr(&cluster, 2);
    corrupt_running_leader(&cluster);
    assert_eq!(cluster.reassign(0, TOPIC, None), ErrorCode::None);
    cluster.universe.pass(3 * WHOLE);
    assert!(stores(&cluster, 1, "set-aside/", "flipped"));
}

/// Returns a cluster in which a reassignment waits for machine 2, whose disk holds only a part of the log.
fn with_partial_copy() -> Cluster {
    let cluster = start(&[0], "compact");
    for _ in 0..300 {
        write(&cluster, "unreplicated", None);
    }
    // The broker deletes its ballast file when the disk first fills.
    let disk = cluster.universe.machine(2);
    for _ in 0..2 {
        disk.capacity(Some(disk.used() + (1 << 20)));
        cluster.universe.pass(WHOLE);
    }
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
    eventually(&cluster, "a copy", || cluster.ends_on(2, TOPIC).filter(|ends| ends.log_end > Offset::ZERO));
    cluster
}

#[test]
fn a_partial_copy_is_set_aside_if_its_broker_cannot_know_that_the_reassignment_never_completed() {
    let mut cluster = with_partial_copy();
    cluster.universe.pass(SETTLED);
    stop(&mut cluster, 2);
    assert_eq!(cluster.reassign(0, TOPIC, None), ErrorCode::None);
    assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 1])), ErrorCode::None);
    await_isr(&cluster, 2);
    cluster.universe.machine(2).capacity(None);
    cluster.start_all();
    eventually(&cluster, "the removal", || stores(&cluster, 2, "set-aside/", "replicated").then_some(()));
    eventually(&cluster, "expiry", || (!stores(&cluster, 2, "set-aside/", "replicated")).then_some(()));
}

#[test]
fn a_cancelled_reassignment_does_not_set_aside_its_partial_copy() {
    let cluster = with_partial_copy();
    assert_eq!(cluster.reassign(0, TOPIC, None), ErrorCode::None);
    eventually(&cluster, "the removal", || cluster.ends_on(2, TOPIC).is_none().then_some(()));
    assert!(!stores(&cluster, 2, "set-aside/", "replicated"));
}

#[test]
fn a_replaced_follower_outside_the_isr_is_set_aside_only_if_its_topic_is_compacted() {
    for (cleanup_policy, is_kept) in [("compact", true), ("delete", false)] {
        let cluster = start(&[0, 1], cleanup_policy);
        // The broker deletes its ballast file when the disk first fills.
        let disk = cluster.universe.machine(1);
        for _ in 0..2 {
            disk.capacity(Some(disk.used() + (1 << 20)));
            cluster.universe.pass(WHOLE);
        }
        for _ in 0..300 {
            write(&cluster, "unreplicated", None);
        }
        await_isr(&cluster, 1);
        assert_eq!(cluster.reassign(0, TOPIC, Some(&[0, 2])), ErrorCode::None);
        eventually(&cluster, "the removal", || cluster.ends_on(1, TOPIC).is_none().then_some(()));
        assert_eq!(stores(&cluster, 1, "set-aside/", "replicated"), is_kept, "{cleanup_policy}");
        eventually(&cluster, "expiry", || (!stores(&cluster, 1, "set-aside/", "replicated")).then_some(()));
    }
}
