//! When a journal file fails, the header of its replacement invalidates the frames that were in flight. Once recovery
//! has discarded such a frame, the frame must stay discarded even if that header becomes unreadable.

use std::time::Duration;

use base::Offset;
use base::io::DiskOp;
use metadata::config::TopicSettings;
use sim_machine::faults::{CrashPoint, StepSide};
use sim_machine::script::{append, batch, hosted, journals, key, open, produce};
use sim_machine::{PageCorruption, World, recover};
use storage::journal::FileHeader;

const POOL: usize = 8 << 20;

/// Acknowledges some records, fails the journal flush of the next record, and kills the broker `steps` disk
/// operations later.
fn kill_during_journal_switch(seed: u64, steps: u64, acknowledged: i64) -> World {
    let world = World::new(seed);
    let w = world.clone();
    world.run_until_crash_point(async move {
        let (shard, _) = open(&w, POOL, &hosted(1, &TopicSettings::default()), journals(64 * 1024)).await;
        for _ in 0..acknowledged {
            produce(&w, &shard, key(0), &batch(0, 600)).await;
        }
        w.sleep(Duration::from_secs(1)).await;
        let ticket = append(&w, &shard, key(0), &batch(1, 600)).await;
        // The first append also writes the file's header, and that flush has to succeed.
        while journals_with_header(&w).is_empty() {
            w.sleep(Duration::from_micros(50)).await;
        }
        w.faults(|f| (f.eio_ppm, f.eio_ops) = (1_000_000, vec![DiskOp::Flush]));
        while shard.stats().journals_failed == 0 && !shard.durable().covers(ticket) {
            w.sleep(Duration::from_micros(5)).await;
        }
        w.faults(|f| f.eio_ppm = 0);
        w.set_crash_point(Some(CrashPoint { step: w.persist_steps() + steps, side: StepSide::Before }));
        w.sleep(Duration::from_secs(1)).await;
    });
    world.kill();
    world
}

/// The journal files whose header is durable, in name order.
fn journals_with_header(world: &World) -> Vec<String> {
    let files = world.files(|name| name.contains("/journal-"));
    files.into_iter().filter(|(_, bytes)| FileHeader::read(bytes).is_some()).map(|(name, _)| name).collect()
}

/// Runs recovery without opening the shard, so that no further journal header is written.
fn recovered_log_end(world: &World) -> Offset {
    let end = world.run(async |w| {
        let recovered = recover(&w.disk(POOL), &hosted(1, &TopicSettings::default()), 1, w.now()).await;
        recovered.expect("recovery").end_of(key(0)).expect("hosted")
    });
    world.kill();
    end
}

#[test]
fn a_discarded_frame_stays_discarded_when_the_next_header_becomes_unreadable() {
    // Test both cases: recovery skips the failed journal file if its first frame was invalidated, and reads the file
    // otherwise.
    for acknowledged in [0, 1] {
        let mut exercised = 0;
        // Try several seeds, because with some disk latencies the flush completes before the fault is injected.
        for seed in 0..4 {
            // Find the step at which the replacement journal file has a durable header and no frame yet.
            let Some((steps, replacement)) = (1..32).find_map(|steps| {
                let world = kill_during_journal_switch(seed, steps, acknowledged);
                Some((steps, journals_with_header(&world).into_iter().nth(1)?))
            }) else {
                continue;
            };
            let case = format!("seed {seed}, {acknowledged} acknowledged");
            let world = kill_during_journal_switch(seed, steps, acknowledged);
            assert_eq!(recovered_log_end(&world), Offset(acknowledged), "{case}");
            assert!(world.harm(&replacement, 0, PageCorruption::Unreadable));
            assert_eq!(recovered_log_end(&world), Offset(acknowledged), "the frame was replayed: {case}");

            // Control case: if no earlier recovery has read the replacement file's header, the frame is replayed.
            let control = kill_during_journal_switch(seed, steps, acknowledged);
            assert!(control.harm(&replacement, 0, PageCorruption::Unreadable));
            exercised += u32::from(recovered_log_end(&control) == Offset(acknowledged + 1));
        }
        assert!(exercised > 0, "no run left a void frame after {acknowledged} acknowledged records");
    }
}
