//! A report has the same sections for one local broker, a local cluster and an existing cluster.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::bench::{bench_with, is_clean};
use crate::bench_dir::directory;
use crate::brokers::{Broker, SECRET, ports};

/// The leader rolls several segments during this load, unless the machine is so busy that it has slow flushes instead.
const LOAD: &str = "--warmup 0s --duration 3s --rate 1500 --record-size 1KiB --partitions 1 --producers 1 \
                    --consumers 1 --acks 1 --topic-config segment.bytes=1048576";

/// Headings that compare several leaders or replicas, or depend on knowing the brokers' processes.
const OPTIONAL_SECTIONS: [&str; 6] = [
    "Latency per broker",
    "Slowest partitions",
    "Cluster",
    "Disk",
    "Broker and machine",
    "Broker and client machine",
];

/// Runs the load and checks the figures of each broker. Returns the report and the headings of its page.
fn run(dir: &Path, flags: &str, brokers: usize) -> (Value, BTreeSet<String>) {
    std::fs::create_dir_all(dir.join("data")).unwrap();
    let line = format!("{LOAD} {flags}");
    let (_, report) = bench_with(dir, &line.split_whitespace().collect::<Vec<_>>());
    is_clean(&report);
    let page = std::fs::read_to_string(dir.join("run/index.html")).unwrap();

    let observed = report["brokers"].as_array().expect("a list of brokers");
    assert_eq!(observed.len(), brokers, "{flags}");
    for (index, broker) in observed.iter().enumerate() {
        assert!(broker["stages"]["marks"].is_array(), "{flags}: {broker}");
        assert!(broker["cpu_seconds"].is_number() && broker["backlog"].is_object(), "{flags}: {broker}");
        assert!(broker["machine"].is_object() && broker["buffers"] != "unknown", "{flags}: {broker}");
        assert!(page.contains(&format!("brokers.{index}.stages.cores.0.busy_share")), "{flags}");
    }

    let leader = observed.iter().position(|broker| broker["id"] == report["per_broker"][0]["id"]).unwrap();
    let events = observed[leader]["stages"]["marks"].as_array().unwrap();
    assert!(!events.is_empty(), "{flags}: {}", observed[leader]);
    assert!(observed[leader]["commit_wait_us"].is_number(), "{flags}: {}", observed[leader]);
    assert!(page.contains(&format!("brokers.{leader}.stages.time_us.0.p50")), "{flags}");
    assert!(page.contains("background work over time"), "{flags}: the page shows no events");
    assert_eq!(report["topic"]["replication_factor"], brokers);
    assert_eq!(report["durability"]["mode"], "flushed");

    let headings = page.split("<h2>").skip(1).filter_map(|rest| Some(rest.split_once("</h2>")?.0));
    (report, headings.filter(|heading| !OPTIONAL_SECTIONS.contains(heading)).map(str::to_owned).collect())
}

fn start_cluster(dir: &Path) -> (Vec<Broker>, u16) {
    let (listen, peer, admin) = (ports::<3>(), ports::<3>(), ports::<3>());
    let voters: Vec<String> = (1..).zip(peer).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();

    let start = |index: usize| {
        let settings = [
            format!("interbroker.listen={}", peer[index]),
            format!("interbroker.secret={SECRET}"),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("admin.listen={}", admin[index]),
        ];
        Broker::start_with(dir, index + 1, listen[index], &settings)
    };
    let brokers: Vec<Broker> = (0..3).map(start).collect();

    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS", 1));
    (brokers, listen[0])
}

#[test]
fn one_local_broker_three_local_brokers_and_an_existing_cluster_have_the_same_sections() {
    let dir = directory();
    let (single, sections) = run(&dir.path().join("single"), "", 1);
    for section in ["Brokers", "Stages in the broker", "CPU per core", "Bytes sent"] {
        assert!(sections.contains(section), "no {section} in {sections:?}");
    }
    assert_eq!(single["broker"]["stages"], single["brokers"][0]["stages"]);

    let (local, local_sections) = run(&dir.path().join("local"), "--nodes 3", 3);
    assert_eq!(local_sections, sections);
    assert_eq!(local["broker"]["nodes"][2]["cores"], local["brokers"][2]["stages"]["cores"]);
    assert!(single["remote"].is_null() && local["remote"].is_null() && local["broker"]["stages"].is_null());

    let (_brokers, port) = start_cluster(dir.path());
    let flags = format!("--brokers 127.0.0.1:{port} --replication-factor 3");
    let (existing, existing_sections) = run(&dir.path().join("existing"), &flags, 3);
    assert_eq!(existing_sections, sections);
    assert_eq!(existing["remote"]["brokers"], existing["brokers"]);
}
