//! Tests `ringlog clock` and the broker's handling of wall-clock jumps.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use wire::ErrorCode;

use crate::commands::{Said, World, said};
use crate::harness::{self, until};

const DAY_MS: u64 = 86_400_000;

/// The ListOffsets timestamp that requests the log start offset.
const EARLIEST: i64 = -2;

fn clock(world: &World, args: &[&str]) -> Said {
    let admin = world.broker.admin().expect("admin.listen is set").to_string();
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
    said(command.arg("clock").args(args).args(["--admin", &admin]).output().expect("the binary runs"))
}

/// Returns the JSON output of `ringlog clock`.
#[track_caller]
fn judged(world: &World) -> Value {
    let said = clock(world, &["--format", "json"]);
    assert_eq!(said.code, Some(0), "{}", said.err);
    serde_json::from_str(&said.out).expect("one JSON object")
}

fn starts_at(world: &World, topic: &str) -> i64 {
    let found = world.broker.client().list_offset(topic, 0, EARLIEST);
    assert_eq!(found.error_code, ErrorCode::None);
    found.offset
}

/// Waits for a retention pass, by producing a record to `topic` and waiting until size-based retention deletes it.
fn await_round(world: &World, topic: &str) {
    let (code, offset) = world.broker.client().produce(topic, 0, -1, &harness::batch(&[b"x"]));
    assert_eq!(code, ErrorCode::None);
    until("a round of retention", || starts_at(world, topic) > offset);
}

#[test]
fn retention_ignores_a_clock_jump_until_an_operator_accepts_it() {
    let set = ["admin.listen=127.0.0.1:0", "log.retention.check.interval.ms=50"];
    let mut world = World::with("0", &set);
    assert_eq!(judged(&world)["held"], false);
    assert!(clock(&world, &[]).out.starts_with("The wall clock is trusted: "));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as u64;
    let mut client = world.broker.client();
    client.create_topic("events", 1, &[("retention.ms", "-1")]);
    client.create_topic("sized", 1, &[("retention.bytes", "0")]);
    let old = harness::batch_at((now - 5 * DAY_MS) as i64, &[b"old"]);
    assert_eq!(client.produce("events", 0, -1, &old), (ErrorCode::None, 0));
    drop(client);

    // Write the state that a restart after a ten-day forward jump would leave behind.
    world.broker.stop();
    let believed = now - 10 * DAY_MS;
    std::fs::write(world.broker.data().join("clock"), format!("version: 0\nbelieved: {believed}\nheld: 1\n"))
        .expect("written");
    world.broker.restart();
    world.address = world.broker.addr().to_string();
    until("the jump's alarm", || {
        let page = world.broker.metrics();
        page.contains("ringlog_clock_held{core=\"0\"} 1\n")
    });
    let told = judged(&world);
    assert_eq!(told["held"], true);
    assert!(told["believed_ms"].as_u64().expect("a time") < believed + DAY_MS, "{told}");
    assert!(clock(&world, &[]).out.starts_with("HELD: the wall clock jumped 10 d "));
    world.ok(&["config", "set", "topic/events", "retention.ms=3600000"]);
    await_round(&world, "sized");
    await_round(&world, "sized");
    assert_eq!(starts_at(&world, "events"), 0);

    let accepted = clock(&world, &["accept"]);
    assert_eq!(accepted.code, Some(0), "{}", accepted.err);
    until("the end of the hold", || judged(&world)["held"] == false);
    until("the deletion of what is old", || starts_at(&world, "events") == 1);
    // The accepted clock stays trusted after a restart.
    world.broker.restart();
    until("the first report", || clock(&world, &[]).code == Some(0));
    assert_eq!(judged(&world)["held"], false);
}

#[test]
fn the_admin_client_ignores_proxy_variables() {
    let world = World::with("0", &["admin.listen=127.0.0.1:0"]);
    let admin = world.broker.admin().expect("admin.listen is set").to_string();
    let silent_proxy = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");

    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.env("ALL_PROXY", format!("http://{}", silent_proxy.local_addr().expect("an address")));
    command.env_remove("NO_PROXY").env_remove("no_proxy");
    let said = said(command.args(["clock", "--admin", &admin]).output().expect("the binary runs"));

    assert_eq!(said.code, Some(0), "{}", said.err);
}

#[test]
fn unreachable_admin_endpoint_gives_a_one_line_error() {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let said = said(command.args(["clock", "--admin", "127.0.0.1:1"]).output().expect("the binary runs"));
    assert_eq!(said.code, Some(4));
    assert!(said.err.contains("admin.listen") && said.err.lines().count() == 1, "{}", said.err);
}

#[test]
fn current_timestamps_are_accepted_when_the_clock_is_behind_the_stored_time() {
    let mut world = World::start();
    world.topic("orders", &[0]);
    world.broker.stop();
    let now = server::runtime::clock::now().wall.0;
    let known = now + 3 * DAY_MS as i64;
    std::fs::write(world.broker.data().join("clock"), format!("version: 0\nbelieved: {known}\nheld: 0\n"))
        .expect("written");
    world.broker.restart();
    let mut client = world.broker.client();
    let mut sent = |at| client.produce("orders", 0, -1, &harness::batch_at(at, &[b"x"])).0;
    assert_eq!((sent(now), sent(known)), (ErrorCode::None, ErrorCode::None));
    assert_eq!(sent(known + DAY_MS as i64), ErrorCode::InvalidTimestamp);
}
