//! A few seeds of each kind of world, twice: what must hold does, and a seed is the same run each time. `searches` has thousands.

use sim::quorum;
use sim::run::plan::Plan;
use sim::run::{SimulationPlan, broker, cluster, run};

#[track_caller]
fn hold_and_repeat<P: SimulationPlan>(seeds: u64, plan: fn(u64) -> P) {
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
