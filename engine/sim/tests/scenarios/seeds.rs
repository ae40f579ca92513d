//! Runs a few seeds of each simulation mode twice, to check the invariants and determinism. The `searches` suite runs
//! thousands of seeds.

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
fn storage_simulation_is_deterministic() {
    hold_and_repeat(40, Plan::of);
}

#[test]
fn broker_simulation_is_deterministic() {
    hold_and_repeat(4, broker::plan::Plan::of);
}

#[test]
fn quorum_simulation_is_deterministic() {
    hold_and_repeat(20, quorum::Plan::of);
}

#[test]
fn cluster_simulation_is_deterministic() {
    hold_and_repeat(3, cluster::plan::Plan::of);
}
