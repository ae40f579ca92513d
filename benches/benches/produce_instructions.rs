//! Counts the instructions that Ringlog's own code executes per produce request, by function.
//!
//! Callgrind runs a simulated node on one thread with virtual time and a fixed seed, so machine load does not affect
//! the result. Each count is the difference between a run with many requests and one with few. It includes the
//! functions of `engine` and `wire` and any code inlined into them, even where the client encodes requests and
//! decodes responses. It excludes the simulator, the allocator and memory copies.

use std::collections::BTreeMap;
use std::process::Command;

use benches::{batch, real_dir};
use sim::SimNode;
use sim::node::{Connection, setup};
use sim_machine::World;
use wire::{ApiKey, ErrorCode, List, Message, Reader, Records, create_topics, produce};

/// Number of warm-up requests, which let all collections grow to their final size before counting.
const WARM: usize = 400;

const COUNTED: usize = 800;

/// Number of requests that the client keeps in flight.
const DEPTH: usize = 16;

const PARTITIONS: i32 = 4;
const VERSION: i16 = 9;

/// Number of functions to print per case.
const FUNCTIONS: usize = 15;

/// Each case's name, records per batch, bytes per record and `acks`.
const CASES: [(&str, usize, usize, i16); 4] = [
    ("one record of 100 bytes, acks=all", 1, 100, -1),
    ("one record of 100 bytes, acks=1", 1, 100, 1),
    ("a batch of 16 KiB, acks=all", 15, 1024, -1),
    ("a batch of 16 KiB, acks=1", 15, 1024, 1),
];

/// Sends `requests` requests of the given case. This is the code that runs under callgrind.
fn send(case: usize, requests: usize) {
    let (_, records, bytes, acks) = CASES[case];
    let world = World::new(1);
    let start = world.clone();
    let node =
        world.run_until(async move { SimNode::start(&start, setup(1, &[])).await.expect("it starts") });
    world.disable_invariant_checks();
    world.run_until(async move {
        let mut client = node.connect(0);
        create(&mut client).await;
        let batch = batch(records, bytes, 1_000);
        for _ in 0..requests / DEPTH {
            let first = client.correlation() + 1;
            for correlation in first..first + DEPTH as i32 {
                let partitions = [produce::PartitionData {
                    index: correlation % PARTITIONS,
                    records: Records::copied(&batch),
                }];
                let topics = [produce::TopicData {
                    name: "t",
                    partition_data: List::of(&partitions),
                    ..Default::default()
                }];
                let request = produce::Request {
                    acks,
                    timeout_ms: 30_000,
                    topic_data: List::of(&topics),
                    ..Default::default()
                };
                client.send(VERSION, &request);
            }
            for correlation in first..first + DEPTH as i32 {
                let body = client.receive(ApiKey::Produce, VERSION, correlation).await.expect("an answer");
                let answer = produce::Response::decode(VERSION, &mut Reader::new(&body)).expect("an answer");
                let topic = answer.responses.iter().next().expect("one topic");
                let partition = topic.partition_responses.iter().next().expect("one partition");
                assert_eq!(partition.error_code, ErrorCode::None);
            }
        }
    });
}

async fn create(client: &mut Connection) {
    let topic = create_topics::Topic {
        name: "t",
        num_partitions: PARTITIONS,
        replication_factor: -1,
        ..Default::default()
    };
    let request = create_topics::Request { topics: vec![topic], timeout_ms: 1_000, ..Default::default() };
    let body = client.call(7, &request).await.expect("an answer");
    let answer = create_topics::Response::decode(7, &mut Reader::new(&body)).expect("an answer");
    assert_eq!(answer.topics[0].error_code, ErrorCode::None);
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
    ["base::", "engine::", "metadata::", "storage::", "wire::"].iter().any(|prefix| name.starts_with(prefix))
}

fn main() {
    let args: Vec<String> = std::env::args().collect();
    if let [_, send_, case, requests] = &args[..]
        && send_ == "send"
    {
        return send(case.parse().expect("a case"), requests.parse().expect("a number"));
    }
    for (case, (what, ..)) in CASES.iter().enumerate() {
        let (few, many) = (count(case, WARM), count(case, WARM + COUNTED));
        let mut ours: Vec<(f64, &String)> = many
            .iter()
            .filter(|(function, _)| is_ours(function))
            .map(|(function, cost)| (cost - few.get(function).unwrap_or(&0), function))
            .map(|(cost, function)| (cost as f64 / COUNTED as f64, function))
            .collect();
        ours.sort_by(|a, b| b.0.total_cmp(&a.0));
        println!("{what}: {:.0} instructions a request", ours.iter().map(|(cost, _)| cost).sum::<f64>());
        for (cost, function) in ours.iter().take(FUNCTIONS) {
            println!("    {cost:>6.0}  {function}");
        }
    }
}
