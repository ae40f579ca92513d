//! Tests that `ringlog log` reads records that are still only in journal files, because their copy to the segment was
//! deferred.

use std::fs;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use sim_machine::{World, WriteCap};
use storage::journal::file_name;
use storage::shard::Checkpoint;

use super::{PARTITIONS, POOL, create_topic, export, first_segment, flip, key, open_shard, verify};
use crate::ringlog::ringlog;

const ROUNDS: u64 = 200;

/// The directory of a shard that lost power while its disk was saturated.
fn with_backlog() -> tempfile::TempDir {
    let world = World::new(1);
    world.run(async |w| {
        create_topic(w.disk(POOL)).await;
        let shard = open_shard(&w).await;
        w.run_clock(&shard, Duration::from_millis(50));
        w.faults(|faults| faults.write_cap = Some(WriteCap::cgroup(1 << 20)));
        for round in 0..ROUNDS {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(1_000, None, Some(&[round as u8; 16_000]), &[]);
            let batch = builder.finish();
            for index in 0..PARTITIONS {
                while shard.append(w.now(), key(index), &batch).is_err() {
                    shard.wait_for_capacity().await;
                }
            }
            if round % 5 == 4 {
                shard.until_durable(shard.journal().last_ticket()).await.expect("online");
            }
        }
        assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
    });
    world.crash();
    let dir = tempfile::tempdir().expect("a temporary directory");
    world.run_until(export(world.disk(POOL), dir.path().to_owned()));
    dir
}

#[test]
fn dump_and_verify_read_journal_only_records_with_and_without_journal_map_files() {
    let dir = with_backlog();
    let (damages, report) = verify(dir.path());
    assert_eq!((damages, report["batches"].as_u64()), (0, Some(3 * ROUNDS)), "{report}");
    assert!(report["backlogBytes"].as_u64() > Some(4 << 20), "{report}");

    let segment = first_segment(dir.path()).with_file_name("00000000000000000130.log");
    let (damages, lines) = ringlog(&["dump", segment.to_str().expect("text")]);
    assert_eq!((damages, lines.iter().filter(|line| line["isvalid"] == true).count()), (0, 65));

    let core = dir.path().join("cores/0");
    let checkpoint = fs::read(core.join("checkpoint-0")).expect("readable");
    let retained = Checkpoint::decode(&checkpoint).expect("valid").retained;
    let file = retained.iter().rfind(|file| file.covered).expect("a retained file");
    flip(&core.join(format!("map-{}", file.incarnation)), 30);
    assert_eq!(verify(dir.path()), (0, report));

    flip(&core.join(file_name(file.number)), 10_000);
    assert!(verify(dir.path()).0 > 0);
    fs::remove_file(core.join(file_name(file.number))).expect("removed");
    assert!(verify(dir.path()).0 > 0);
}
