//! Runs the simulator with many seeds, and checks that no acknowledged data is lost.
//!
//! A failing seed is printed. `cargo run --profile sim -p sim -- --seed N` shrinks and reports it. The searches take
//! minutes, so they run only by name: `cargo test-sim --test searches`. `SIM_SEEDS=n` sets the number of
//! seeds.

#[path = "scenarios/allocator.rs"]
mod allocator;

use sim::quorum;
use sim::run::event_counts::EventCounts;
use sim::run::plan::Plan;
use sim::run::search::{complete_coverage, cores, search, stop_everywhere, try_plan};
use sim::run::{SimulationPlan, broker, cluster, transactions};

/// The default number of seeds. `.ci/run --full` uses more.
const SEEDS: u64 = 300;

/// The maximum number of failures to print.
const FAILURES_SHOWN: usize = 20;

/// One in this many seeds also runs with disk errors, hangs, full disks, corruption and misdirected writes.
const ROUGH_EVERY: u64 = 2;

fn seeds() -> u64 {
    std::env::var("SIM_SEEDS").ok().map_or(SEEDS, |n| n.parse().expect("SIM_SEEDS is a number"))
}

/// Runs `seeds` seeds and asserts that none fails. A failure prints a replay command with `flags`. Returns the event
/// counts and the number of runs.
fn none_fails(
    seeds: u64,
    flags: &str,
    one: impl Fn(u64) -> Result<EventCounts, String> + Sync,
) -> (EventCounts, u64) {
    let (story, runs, mut failures) = search(0..seeds, cores(), || true, one);
    println!("{runs} seeds: {story}");
    failures.sort_unstable();
    for (seed, error) in failures.iter().take(FAILURES_SHOWN) {
        println!("{error}\n    cargo run --profile sim -p sim -- {flags} --seed {seed} --trace");
    }
    assert!(failures.is_empty(), "{} of {runs} seeds failed", failures.len());
    (story, runs)
}

/// Runs `seeds` plans. If `missing` then reports events that occurred too rarely, runs extra plans that are adjusted
/// to trigger those events.
fn holds_with_coverage<P: SimulationPlan>(
    seeds: u64,
    flags: &str,
    plan: impl Fn(u64) -> P + Sync,
    missing: impl Fn(&EventCounts, u64) -> Vec<String>,
) {
    let (mut story, runs) = none_fails(seeds, flags, |seed| try_plan(&plan(seed)));
    let aimed = |event: &str, seed| {
        let mut plan = plan(seed);
        plan.aim_at(event);
        try_plan(&plan).unwrap_or_else(|error| {
            panic!(
                "{error}\n    cargo run --profile sim -p sim -- {flags} --aim {event} --seed {seed} --trace"
            )
        })
    };
    let missing = complete_coverage(&mut story, seeds, |story| missing(story, runs), aimed);
    println!("buggify sites fired: {}", story.fired);
    assert_eq!(missing, Vec::<String>::new(), "too little happened: {story}");
}

/// Runs a storage search. `idle` lists the events that these plans never produce, which the coverage check ignores.
fn all_hold(seeds: u64, rough: bool, plan: fn(u64) -> Plan, idle: &[&str]) {
    holds_with_coverage(seeds, if rough { "--rough" } else { "" }, plan, |story, runs| {
        story.missing(runs, rough).into_iter().filter(|name| !idle.contains(&name.as_str())).collect()
    });
}

#[test]
fn the_shortest_search_requires_the_same_events_as_the_longest() {
    let modes: [fn(&EventCounts, u64) -> Vec<String>; 7] = [
        |story, runs| story.missing(runs, false),
        |story, runs| story.missing(runs, true),
        |story, runs| story.missing_by_backlog(runs, true),
        |story, runs| story.missing_by_frames(runs, true),
        EventCounts::missing_by_quorum,
        EventCounts::missing_by_transactions,
        EventCounts::missing_by_cluster,
    ];
    for missing in modes {
        let idle = EventCounts::default;
        let unreached = complete_coverage(&mut idle(), 0, |story| missing(story, 1), |_, _| idle());
        assert_eq!(unreached, missing(&idle(), 1_000_000));
    }
}

#[test]
fn acknowledged_records_are_never_lost() {
    all_hold(seeds(), false, Plan::of, &[]);
}

/// The minimum number of whole-broker runs.
const BROKERS: u64 = 50;

/// How many storage runs take as long as one whole-broker run.
const SHARDS_PER_BROKER: u64 = 40;

/// Runs a search on whole brokers, whose clients use the Kafka protocol.
fn brokers_hold(rough: bool, plan: fn(u64) -> broker::plan::Plan) {
    let flags = if rough { "--frames --rough" } else { "--frames" };
    let seeds = (seeds() / SHARDS_PER_BROKER).max(BROKERS) / if rough { ROUGH_EVERY } else { 1 };
    holds_with_coverage(seeds, flags, plan, |story, runs| story.missing_by_frames(runs, rough));
}

#[test]
fn broker_responses_stay_valid_across_restarts() {
    brokers_hold(false, broker::plan::Plan::of);
}

#[test]
fn broker_responses_stay_valid_on_a_faulty_disk() {
    brokers_hold(true, broker::plan::Plan::rough);
}

/// The minimum number of cluster runs.
const CLUSTERS: u64 = 33;

/// How many storage runs take as long as one cluster run.
const SHARDS_PER_CLUSTER: u64 = 60;

#[test]
fn cluster_keeps_acknowledged_records_despite_broker_failures() {
    let seeds = (seeds() / SHARDS_PER_CLUSTER).max(CLUSTERS);
    holds_with_coverage(seeds, "--cluster", cluster::plan::Plan::of, EventCounts::missing_by_cluster);
}

/// The number of quorum runs, regardless of `SIM_SEEDS`.
const QUORUMS: u64 = 400;

#[test]
fn quorum_never_loses_committed_entries() {
    holds_with_coverage(QUORUMS, "--quorum", quorum::Plan::of, EventCounts::missing_by_quorum);
}

/// To reproduce a failing seed, run `cargo run --profile sim -p sim -- --rough --seed N`.
#[test]
fn faulty_disk_keeps_intact_records_and_reports_corrupt_ones() {
    all_hold(seeds() / ROUGH_EVERY, true, Plan::rough, &[]);
}

#[test]
fn acknowledged_direct_segment_writes_are_never_lost() {
    // These plans have no compacted topics, so compaction events cannot occur.
    let idle = ["CleanerPauses", "compactions", "compacted", "keys_ended", "rounds_cut", "swaps_cut"];
    all_hold(seeds() / ROUGH_EVERY, false, Plan::large, &idle);
    // These plans already keep segment files of any size for reuse, so the `KeepSmallFiles` code path is never
    // forced.
    all_hold(seeds() / ROUGH_EVERY, false, Plan::recycled, &[&idle[..], &["KeepSmallFiles"]].concat());
}

#[test]
fn relaxed_journal_frames_are_overwritten_only_after_their_segments_are_durable() {
    let (story, runs) = none_fails(seeds() / ROUGH_EVERY, "--relaxed", |seed| try_plan(&Plan::relaxed(seed)));
    assert!(story.crashes >= runs && story.acknowledged >= 4 * runs, "too little happened: {story}");
}

/// The searches for deferred segment writes and for transactions divide the number of seeds by this value.
const FOCUSED_EVERY: u64 = 8;

#[test]
fn deferred_records_survive_crashes_and_disk_faults() {
    for (flags, rough) in [("--backlog", false), ("--backlog --rough", true)] {
        let plan = |seed| if rough { Plan::rough(seed) } else { Plan::of(seed) }.with_backlog();
        holds_with_coverage(seeds() / FOCUSED_EVERY, flags, plan, |story, runs| {
            story.missing_by_backlog(runs, rough)
        });
    }
}

#[test]
fn transactions_survive_crashes_with_deferred_writes_and_durability_changes() {
    let seeds = seeds() / FOCUSED_EVERY;
    holds_with_coverage(
        seeds,
        "--transactions",
        transactions::Plan::of,
        EventCounts::missing_by_transactions,
    );
}

/// The number of runs in which all topics are compacted.
const COMPACTED_SEEDS: u64 = 100;

#[test]
fn tombstones_are_kept_for_their_retention_time() {
    let expected = [
        "crashes",
        "acknowledged",
        "lane_changes",
        "two_lane_crashes",
        "compactions",
        "compacted",
        "rounds_cut",
    ];
    holds_with_coverage(COMPACTED_SEEDS, "", Plan::compacted, |story, runs| {
        story.missing(runs, false).into_iter().filter(|name| expected.contains(&name.as_str())).collect()
    });
}

/// The minimum number of workloads that are crashed before and after each disk modification, including those made by
/// the following recovery.
const SYSTEMATIC_SEEDS: u64 = 2;

/// How many storage runs take as long as one workload that is repeated with a crash at every disk modification.
const SHARDS_PER_SYSTEMATIC_SEED: u64 = 1000;

#[test]
fn storage_survives_a_crash_before_and_after_every_disk_step() {
    let mut stops = 0;
    let seeds = (seeds() / SHARDS_PER_SYSTEMATIC_SEED).max(SYSTEMATIC_SEEDS);
    for seed in 0..seeds {
        let plan = if seed % 2 == 0 { Plan::of(seed) } else { Plan::of(seed).with_backlog() };
        let (story, failure) = stop_everywhere(&plan, try_plan);
        assert_eq!(failure, None, "seed {seed}");
        stops += story.stops_at_steps;
    }
    println!("{stops} stops");
    assert!(stops > seeds * 100, "only {stops} stops");
}
