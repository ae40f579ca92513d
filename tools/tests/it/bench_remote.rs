//! Tests the report of `ringlog bench --brokers` about a broker that it did not start.

use serde_json::Value;

use crate::bench::{bench_with, is_clean};
use crate::bench_dir::directory;
use crate::brokers::{Broker, ports};

fn report(port: u16, flags: &str) -> Value {
    let dir = crate::harness::directory();
    std::fs::create_dir(dir.path().join("data")).unwrap();
    let line = format!("-b 127.0.0.1:{port} --rate 200 --warmup 0 --duration 500ms --partitions 2 {flags}");
    let (_, report) = bench_with(dir.path(), &line.split_whitespace().collect::<Vec<_>>());
    is_clean(&report);
    report
}

#[test]
fn a_remote_broker_is_described_and_an_unreachable_admin_port_only_adds_a_note() {
    let (dir, [listen, admin, closed]) = (directory(), ports());
    let broker = Broker::start_with(dir.path(), 1, listen, &[format!("admin.listen={admin}")]);
    broker.until_said("ready BROKERS", 1);

    let full = report(listen, "");
    let (topic, described) = (&full["remote"]["topic"], &full["remote"]["brokers"][0]);
    assert_eq!([&topic["replication_factor"], &topic["min_insync_replicas"]], [1, 1], "{}", full["remote"]);
    assert_eq!(full["durability"]["mode"], "flushed");
    assert_eq!(full["broker"]["name"], format!("ringlog {}", tools::BUILD));
    assert_eq!(described["machine"]["hardware_id"], full["machine"]["hardware_id"]);
    assert_eq!(described["machine"]["kernel_command_line"], "");
    assert_eq!(full["broker"]["shards"][0]["reasons"][0], "cpus");
    assert!(described["io_backend"].is_string(), "{described}");
    assert!(described["stages"]["cores"][0]["busy_share"].is_number(), "{described}");

    let degraded = report(listen, &format!("--broker-admin {closed} --topic-config flush.messages=500"));
    assert_eq!(degraded["durability"]["flush_messages"], 500);
    let note = degraded["remote"]["brokers"][0]["note"].as_str().unwrap();
    assert!(note.contains(&format!("cannot reach the admin endpoint at 127.0.0.1:{closed}")), "{note}");
}
