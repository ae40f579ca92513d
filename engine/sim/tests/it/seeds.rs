//! A few seeds of each kind of world, twice: what must hold does, and a seed is the same run each time. `searches` has thousands.
//! And seeds that found faults which no short script shows.

use sim::quorum;
use sim::run::plan::Plan;
use sim::run::{Planned, broker, cluster, run};

#[track_caller]
fn hold_and_repeat<P: Planned>(seeds: u64, plan: fn(u64) -> P) {
    let mut hashes = Vec::new();
    for seed in 0..seeds {
        let [first, again] = [(); 2].map(|()| run(&plan(seed), None, false));
        assert_eq!(first.failure, None, "seed {seed}");
        assert_eq!((first.hash, first.story), (again.hash, again.story), "seed {seed}");
        assert!(!hashes.contains(&first.hash), "seed {seed} is the run of an earlier one");
        hashes.push(first.hash);
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    hold_and_repeat(40, Plan::of);
}

#[test]
fn the_same_seed_is_the_same_broker() {
    hold_and_repeat(4, broker::plan::Plan::of);
}

#[test]
fn the_same_seed_is_the_same_quorum() {
    hold_and_repeat(20, quorum::Plan::of);
}

#[test]
fn the_same_seed_is_the_same_cluster() {
    hold_and_repeat(3, cluster::plan::Plan::of);
}

/// A write that went astray put the next segment of a compacted log over one. Its batches passed, for offsets may be missing there.
#[test]
fn batches_of_a_later_segment_are_damage_in_a_compacted_log_too() {
    let outcome = run(&broker::plan::Plan::rough(11_562), Some(&"0-19".parse().expect("acts")), false);
    assert_eq!(outcome.failure, None);
}

/// A core had taken a partition and given it back, and its checkpoint covered both. The frame behind told of it, as of something lost.
#[test]
fn a_move_that_failed_fences_nothing_at_the_next_start() {
    let acts = "0-18,20,22,29-32,33!".parse().expect("acts");
    assert_eq!(run(&broker::plan::Plan::rough(11_248), Some(&acts), false).failure, None);
}

/// It went on with the high watermark of before, and took a batch that reached over that for damage.
#[test]
fn a_read_that_a_cut_overtakes_begins_again() {
    let acts = "0-13,14!,15,16!,17-23,25-41,48-55,58-59,70,75-79,81-89,94,95!".parse().expect("acts");
    assert_eq!(run(&Plan::of(26_643), Some(&acts), false).failure, None);
}

/// A broker was killed while its journal moved. A later start could not read the new file's header, and what it had called void was back.
#[test]
fn void_frames_stay_void_without_the_header_that_said_so() {
    let acts = "0-22,24,28-33,34!".parse().expect("acts");
    assert_eq!(run(&Plan::rough(1_058_433), Some(&acts), false).failure, None);
}

/// It took its own failure to write for the proof that nobody had taken over, and had a transaction aborted that was in order.
#[test]
fn a_coordinator_that_is_cut_off_does_not_deny_what_its_successor_has_let_in() {
    let outcome = run(&cluster::plan::Plan::of(1968), Some(&"0-1".parse().expect("acts")), false);
    assert_eq!((outcome.failure, outcome.story.isolated), (None, 1));
}
