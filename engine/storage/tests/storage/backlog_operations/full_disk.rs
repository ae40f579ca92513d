//! Retention on a disk without free space, and the remedies that the errors about a lack of space name.

use std::time::Duration;

use base::Offset;
use base::io::{BLOCK, DiskFault, FileName};
use metadata::config::TopicSettings;
use sim_machine::script::key;
use sim_machine::{World, recover};
use storage::shard::{RecoveryError, SpaceLimits};

use super::fixture::{
    END, POOL, assert_unchanged, batch, checkpoint, close, open, placed, settings, start, topic, verify,
    with_backlog, write,
};

fn leave_free(world: &World, bytes: u64) {
    world.capacity(Some(world.used() + bytes));
}

#[test]
fn closed_segments_expire_although_the_active_one_has_no_space_to_roll() {
    with_backlog(0, 1).run(async |w| {
        let shard = open(&w).await;
        write(&w, &shard, 1, END..END + 1, 2).await;
        leave_free(&w, 0);
        shard.update(key(0), TopicSettings { retention_bytes: Some(0), ..topic() });
        shard.retention().apply_retention(w.now()).await;
        let log_start = shard.bounds(key(0)).expect("hosted").log_start;
        assert!(Offset::ZERO < log_start && log_start < Offset(END), "{log_start}");
        leave_free(&w, 1 << 20);
        shard.retention().apply_retention(w.now()).await;
        assert_eq!(shard.bounds(key(0)).expect("hosted").log_start, Offset(END));
    });
}

#[test]
fn a_start_that_lacked_space_succeeds_with_space_for_the_journal() {
    let world = World::new(1);
    world.run(async |w| write(&w, &open(&w).await, 0, 0..5, 1).await);
    world.crash();
    world.run(async |w| {
        leave_free(&w, 0);
        let refused = recover(&w.disk(POOL), &placed(0), 1, w.now()).await.err();
        assert!(matches!(refused, Some(RecoveryError::Disk(error)) if error.fault == DiskFault::NoSpace));
        leave_free(&w, settings().journal_bytes * settings().journal_files as u64);
        assert_eq!(verify(&open(&w).await, 0, |_| 1).await.len(), 5);
    });
}

#[test]
fn a_backlog_that_did_not_fit_at_shutdown_is_copied_once_space_is_free() {
    let world = with_backlog(0, 1);
    world.run(async |w| {
        let shard = open(&w).await;
        leave_free(&w, 100_000);
        shard.refresh_disk_space(w.now()).await.expect("the free space");
        assert_eq!(shard.close(w.now()).await.map_err(|error| error.fault), Err(DiskFault::NoSpace));
    });
    world.crash();
    world.run(async |w| {
        leave_free(&w, 1 << 20);
        close(&w, &open(&w).await).await;
    });
}

#[test]
fn sealing_allows_a_change_of_cores_that_lacked_space() {
    let world = with_backlog(1, 2);
    // This creates the journal files that every start needs.
    world.run(async |w| drop(start(&w, &placed(1), 2).await));
    world.crash();
    world.run(async |w| {
        leave_free(&w, 400_000);
        let refused = recover(&w.disk(POOL), &placed(0), 1, w.now()).await.err();
        assert!(matches!(refused, Some(RecoveryError::NoSpaceForBacklog { .. })), "{refused:?}");
        for shard in start(&w, &placed(1), 2).await {
            shard.refresh_disk_space(w.now()).await.expect("the free space");
            shard.close(w.now()).await.expect("sealed");
        }
    });
    world.crash();
    world.run(async |w| assert_unchanged(&open(&w).await, 0).await);
}

#[test]
fn only_the_unrecovered_part_of_a_segment_needs_space_to_be_set_aside() {
    set_aside_unrecovered(false);
}

#[test]
fn unrecovered_data_is_set_aside_despite_a_bad_sector() {
    set_aside_unrecovered(true);
}

fn set_aside_unrecovered(has_bad_sector: bool) {
    let world = World::new(1);
    world.run(async |w| {
        let shard = open(&w).await;
        write(&w, &shard, 0, 0..5, 1).await;
        checkpoint(&shard).await;
        write(&w, &shard, 0, 5..6, 0xEE).await;
        write(&w, &shard, 0, 6..8, 1).await;
    });
    world.crash();
    for name in world.file_names(|name| name.contains("/journal-")) {
        world.edit_file(&name, |bytes| {
            if let Some(at) = bytes.windows(16).position(|window| window == [0xEE; 16]) {
                bytes[at] = 0;
            }
        });
    }
    world.run(async move |w| {
        let mut recovered = recover(&w.disk(POOL), &placed(0), 1, w.now()).await.expect("recovery");
        let shard = recovered.cores.remove(0).open(settings(), w.now()).await.expect("open");
        w.run_shard(&shard);
        w.edit_file(&w.file_names(|name| name.ends_with(".log"))[0], |bytes| {
            bytes.resize((0..5).map(|offset| batch(offset, 1).len()).sum(), 0);
            bytes.extend(batch(5, 2));
        });
        leave_free(&w, 60_000);
        shard.space().set_space_limits(SpaceLimits { floor: Some(20_000), ballast: 0, shards: 1 });
        shard.refresh_disk_space(w.now()).await.expect("the free space");
        let mut expected = batch(5, 2);
        if has_bad_sector {
            let start: usize = (0..5).map(|offset| batch(offset, 1).len()).sum();
            let segment = FileName::new(w.file_names(|name| name.ends_with(".log")).remove(0));
            w.faults(|f| f.bad_blocks = [(segment, [(start / BLOCK) as u64].into())].into());
            expected[..BLOCK - start % BLOCK].fill(0);
            shard.set_aside().keep_unrecovered(key(0)).await.expect_err("the error may be transient");
            w.sleep(Duration::from_secs(11)).await;
        }
        shard.set_aside().keep_unrecovered(key(0)).await.expect("the batch fits");
        let saved = w.visible_files(|name| name.starts_with("set-aside/") && name.ends_with(".log"));
        assert!(saved[0].1 == expected);
    });
}
