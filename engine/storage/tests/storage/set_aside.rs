//! Tests that a set-aside copy keeps the readable batches of a corrupt log, and finishes despite bad sectors.

use std::time::Duration;

use base::io::{BLOCK, FileName};
use base::record::{BatchHeader, crc_matches};
use metadata::config::TopicSettings;
use sim_machine::script::{self, batch, hosted, journals, key, produce};
use sim_machine::{SimDisk, World};
use storage::log::set_aside::SetAsideReason;
use storage::shard::Shard;

const VALUE_BYTES: usize = 13_000;
const SEGMENT_BATCHES: usize = 200;
const BATCHES: usize = 2 * SEGMENT_BATCHES + 2;

fn batch_bytes() -> usize {
    batch(1, VALUE_BYTES).len()
}

async fn open(world: &World) -> Shard<SimDisk> {
    let segment_bytes = (SEGMENT_BATCHES * batch_bytes() + 1).try_into().expect("a small size");
    let topic = TopicSettings { segment_bytes, retention_ms: None, ..TopicSettings::default() };
    let (shard, _) = script::open(world, 8 << 20, &hosted(1, &topic), journals(256 << 10)).await;
    world.run_clock(&shard, Duration::from_millis(50));
    shard
}

/// Returns a stopped machine and the name of its first segment. An incomplete replica lacks the second one.
fn written(is_incomplete: bool) -> (World, String) {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w).await;
        for _ in 0..BATCHES {
            produce(&w, &shard, key(0), &batch(1, VALUE_BYTES)).await;
        }
        shard.close(w.now()).await.expect("closed");
    });
    world.crash();
    let mut segments = world.file_names(|name| name.ends_with(".log"));
    if is_incomplete {
        world.remove_file(&segments[1]);
    }
    (world, segments.remove(0))
}

/// Copies the log with retries, and returns the offsets that the copy lacks.
fn left_out(world: &World, is_transient: bool) -> Vec<usize> {
    world.run(async move |w| {
        let shard = open(&w).await;
        let log = shard.set_aside().describe(key(0), SetAsideReason::Truncated).expect("a hosted partition");
        for attempt in 0.. {
            let Err(error) = shard.set_aside().copy_records(&log).await else { break };
            assert!(attempt < 10, "{error}");
            w.faults(|f| f.bad_blocks.retain(|_, _| !is_transient));
            w.sleep(Duration::from_secs(3)).await;
        }
    });
    let mut saved = Vec::new();
    for (_, bytes) in world.files(|name| name.starts_with("set-aside/") && name.ends_with(".log")) {
        for batch in bytes.chunks(batch_bytes()) {
            assert!(crc_matches(batch));
            saved.push(BatchHeader::peek(batch).expect("a header").base_offset().0 as usize);
        }
    }
    assert!(saved.is_sorted_by(|a, b| a < b));
    (0..BATCHES).filter(|offset| !saved.contains(offset)).collect()
}

fn make_unreadable(world: &World, segment: &str, offsets: &[usize]) {
    let blocks = offsets.iter().map(|offset| (offset * batch_bytes() / BLOCK + 2) as u64).collect();
    world.faults(|f| f.bad_blocks = [(FileName::new(segment.to_owned()), blocks)].into());
}

#[test]
fn an_incomplete_replica_keeps_the_batches_behind_corruption() {
    for has_index in [true, false] {
        let (world, segment) = written(true);
        // Only the index leads past a corrupt header.
        let within = if has_index { 8 } else { 500 };
        for offset in [3, 70] {
            world.edit_file(&segment, |bytes| bytes[offset * batch_bytes() + within] ^= 0x40);
        }
        if !has_index {
            world.remove_file(&segment.replace(".log", ".index"));
        }
        let lost = [3, 70].into_iter().chain(SEGMENT_BATCHES..2 * SEGMENT_BATCHES);
        assert_eq!(left_out(&world, false), Vec::from_iter(lost));
    }
}

#[test]
fn bad_sectors_cost_only_their_own_batches() {
    for is_incomplete in [true, false] {
        let (world, segment) = written(is_incomplete);
        // This many exhaust the probes.
        let mut lost = Vec::from_iter((1..SEGMENT_BATCHES).step_by(3));
        make_unreadable(&world, &segment, &lost);
        lost.extend((SEGMENT_BATCHES..2 * SEGMENT_BATCHES).filter(|_| is_incomplete));
        assert_eq!(left_out(&world, false), lost);
    }
}

#[test]
fn an_earlier_read_error_does_not_shorten_the_retries_of_another_block() {
    let (world, segment) = written(false);
    world.run(async move |w| {
        let shard = open(&w).await;
        let log = shard.set_aside().describe(key(0), SetAsideReason::Truncated).expect("a hosted partition");
        for offsets in [&[5][..], &[5, 90]] {
            make_unreadable(&w, &segment, offsets);
            shard.set_aside().copy_records(&log).await.expect_err("the new error may be transient");
            w.sleep(Duration::from_secs(11)).await;
        }
        make_unreadable(&w, &segment, &[5]);
        assert!(shard.set_aside().copy_records(&log).await.expect("a copy"));
    });
    let saved = world.files(|name| name.starts_with("set-aside/") && name.ends_with(".log"));
    assert_eq!(saved[0].1.len(), (BATCHES - 1) * batch_bytes());
}

#[test]
fn a_transient_read_error_costs_no_batch() {
    let (world, segment) = written(false);
    make_unreadable(&world, &segment, &[5]);
    assert_eq!(left_out(&world, true), [0_usize; 0]);
}
