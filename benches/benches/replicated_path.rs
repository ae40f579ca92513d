//! Counts the instructions that three brokers execute to produce, replicate and fetch a batch, by function.
//!
//! Callgrind runs a simulated cluster on one thread with virtual time and a fixed seed, so machine load does not affect
//! the result. Each count is the difference between a run with many requests and one with few. Ringlog's share is the
//! engine's crates and any code inlined into them, even where the client calls them. The total adds libraries, memory
//! copies and the simulator.

use std::collections::BTreeMap;
use std::process::Command;

use benches::{batch, real_dir};
use sim::replicated_topic::{ReplicatedTopic, TopicLayout};
use sim_machine::world::WALL_AT_START;

/// Number of warm-up requests, which let all collections grow to their final size before counting.
const WARM: usize = 100;

const COUNTED: usize = 200;

/// Number of functions to print per case.
const FUNCTIONS: usize = 15;

/// Each case's name, shards per broker, batches per request, and records of 512 bytes per batch.
const CASES: [(&str, u16, i32, usize); 4] = [
    ("one small batch per request", 1, 1, 1),
    ("100 small batches per request", 1, 100, 1),
    ("100 small batches per request, 8 shards", 8, 100, 1),
    ("8 batches of 16 KiB per request", 1, 8, 31),
];

/// Sends `requests` produce requests with `acks=all`, and fetches their batches. This code runs under callgrind.
fn send(case: usize, requests: usize) {
    let (_, shards, partitions, records) = CASES[case];
    let mut topic = ReplicatedTopic::start(TopicLayout { shards, partitions, ..TopicLayout::default() });
    topic.disable_invariant_checks();
    let batch = batch(records, 512, WALL_AT_START);

    for _ in 0..requests {
        topic.produce(&batch);
        assert_eq!(topic.fetch(), partitions as usize);
    }
}

/// Runs `send` under callgrind, and returns each function's instruction count, excluding its callees.
fn count(case: usize, requests: usize) -> BTreeMap<String, i64> {
    let dir = real_dir();
    let out = dir.path().join("callgrind.out");
    let program = std::env::current_exe().expect("this program has a path");
    let ended = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet", "--compress-strings=no", "--compress-pos=no"])
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(program)
        .args(["send", &case.to_string(), &requests.to_string()])
        .status()
        .expect("valgrind is installed");
    assert!(ended.success(), "the program ended with {ended}");
    let (mut costs, mut function, mut is_call) = (BTreeMap::new(), String::new(), false);
    for line in std::fs::read_to_string(out).expect("a profile").lines() {
        if let Some(name) = line.strip_prefix("fn=") {
            name.clone_into(&mut function);
        } else if line.starts_with("calls=") {
            is_call = true;
        } else if line.starts_with(|first: char| first.is_ascii_digit()) && !std::mem::take(&mut is_call) {
            let cost: i64 = line.split(' ').nth(1).and_then(|n| n.parse().ok()).expect("a line and its cost");
            *costs.entry(function.clone()).or_default() += cost;
        }
    }
    costs
}

fn is_ours(function: &str) -> bool {
    let name = function.trim_start_matches('<');
    ["base::", "cluster::", "engine::", "metadata::", "storage::", "wire::"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
}

fn main() {
    let args: Vec<String> = std::env::args().collect();
    if let [_, send_, case, requests] = &args[..]
        && send_ == "send"
    {
        return send(case.parse().expect("a case"), requests.parse().expect("a number"));
    }

    for (case, (what, _, partitions, _)) in CASES.iter().enumerate() {
        let (few, many) = (count(case, WARM), count(case, WARM + COUNTED));
        let batches = COUNTED as f64 * f64::from(*partitions);
        let total = (many.values().sum::<i64>() - few.values().sum::<i64>()) as f64 / batches;

        let mut ours: Vec<(f64, &String)> = many
            .iter()
            .filter(|(function, _)| is_ours(function))
            .map(|(function, cost)| (cost - few.get(function).unwrap_or(&0), function))
            .map(|(cost, function)| (cost as f64 / batches, function))
            .collect();
        ours.sort_by(|a, b| b.0.total_cmp(&a.0));

        let share: f64 = ours.iter().map(|(cost, _)| cost).sum();
        println!("{what}: {share:.0} instructions per batch in Ringlog, {total:.0} in total");
        for (cost, function) in ours.iter().take(FUNCTIONS) {
            println!("    {cost:>6.0}  {function}");
        }
    }
}
