//! Tests `ringlog consume`: start positions and group membership.

use std::collections::BTreeSet;
use std::io::BufRead;

use crate::commands::{World, committed};

#[test]
fn offset_out_of_range_in_one_partition_does_not_block_the_others() {
    let world = World::start();
    world.topic("orders", &[3, 7]);
    let said = world.run(&["consume", "-t", "orders", "-o", "5", "-e", "-f", "%p/%o\\n"]);
    assert_eq!((said.code, said.out.as_str()), (Some(0), "1/5\n1/6\n"), "{}", said.err);
    assert!(said.err.contains("out of range for orders/0 (0 to 3); starting at 3"), "{}", said.err);
    let said = world.run(&["consume", "-t", "orders", "-p", "1", "-o", "5", "-e", "-f", "%p/%o\\n"]);
    assert_eq!((said.out.as_str(), said.err.as_str()), ("1/5\n1/6\n", ""));
}

#[test]
fn rpk_and_kafka_style_arguments_are_accepted() {
    let world = World::start();
    world.ok(&["topics", "create", "orders", "--replicas", "1"]);
    let said = world.feed(&["produce", "orders", "-H", "origin:shop"], b"one\ntwo\n");
    assert_eq!(said.code, Some(0), "{}", said.err);
    let read = ["consume", "orders", "--from-beginning", "--max-messages", "1", "-f", "%v %h"];
    assert_eq!(world.ok(&read), "one origin=shop");
    world.refused(&["consume", "orders", "-t", "orders", "-e"], 2, "cannot be used");
    world.refused(&["consume", "-e"], 2, "--topic");
    world.refused(&["consume", "ordres", "-e"], 1, "did you mean orders?");
}

#[test]
fn start_position_can_be_relative_to_start_end_or_a_timestamp() {
    let world = World::start();
    world.topic("orders", &[5]);
    let read = |from: &str| world.ok(&["consume", "-t", "orders", "-e", "-f", "%o", "-o", from]);
    assert_eq!(read("start"), "01234");
    assert_eq!(read("+3"), "34");
    assert_eq!(read("-2"), "34");
    assert_eq!(read("end"), "");
    assert_eq!(read("@3000"), "234");
    assert_eq!(read("@1970-01-01T00:00:04"), "34");
    assert_eq!(read("@-1h"), "");
}

#[test]
fn group_resumes_from_its_committed_offset() {
    let world = World::start();
    world.topic("orders", &[5]);
    let read = |args: &[&str]| world.ok(&[&["consume", "-t", "orders", "-g", "pay"], args].concat());
    assert_eq!(read(&["-n", "2"]), "0-0\n0-1\n");
    assert_eq!(read(&["-e"]), "0-2\n0-3\n0-4\n");
    assert_eq!(read(&["-e"]), "");
    assert_eq!(world.ok(&["consume", "-t", "orders", "-g", "late", "-e", "-o", "end"]), "");
    world.refused(&["consume", "-t", "orders", "-g", "pay", "-o", "3"], 2, "start or end");
    world.refused(&["consume", "-t", "orders", "-g", "pay", "-p", "0"], 2, "cannot be used");
}

#[test]
fn two_members_share_a_topic_and_one_takes_over_from_the_other() {
    let world = World::start();
    world.topic("orders", &[0, 0]);
    let first = world.spawn(&["consume", "-t", "orders", "-g", "pay"]);
    world.await_group("pay", "Stable", 1);
    let second = world.spawn(&["consume", "-t", "orders", "-g", "pay"]);
    world.await_group("pay", "Stable", 2);
    let mut client = world.broker.client();
    let mut produce = |partition: i32, value: &str| {
        client.produce("orders", partition, -1, &crate::harness::batch(&[value.as_bytes()]));
    };
    for n in 0..10 {
        produce(0, &format!("a{n}"));
        produce(1, &format!("b{n}"));
    }
    let deadline = std::time::Instant::now() + crate::commands::PATIENCE;
    while world.json(&["group", "describe", "pay"])["groups"][0]["lag"] != 0
        || committed(&world.json(&["group", "describe", "pay"])["groups"][0], 1) != 10
    {
        assert!(std::time::Instant::now() < deadline, "{}", world.ok(&["group", "describe", "pay"]));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let first = first.interrupt();
    assert_eq!(first.code, Some(130), "{}", first.err);
    world.await_group("pay", "Stable", 1);
    produce(0, "a-last");
    produce(1, "b-last");
    while committed(&world.json(&["group", "describe", "pay"])["groups"][0], 0) != 11
        || committed(&world.json(&["group", "describe", "pay"])["groups"][0], 1) != 11
    {
        assert!(std::time::Instant::now() < deadline, "{}", world.ok(&["group", "describe", "pay"]));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let second = second.interrupt();
    let (one, two): (Vec<&str>, Vec<&str>) = (first.out.lines().collect(), second.out.lines().collect());
    let all: BTreeSet<&str> = one.iter().chain(&two).copied().collect();
    assert_eq!((one.len(), two.len(), all.len()), (10, 12, 22), "{one:?} {two:?}");
    assert!(one.iter().all(|v| v.starts_with(&one[0][..1])), "one partition each: {one:?}");
}

#[test]
fn start_timestamp_in_unix_seconds_is_recognized() {
    let world = World::start();
    world.ok(&["topic", "create", "orders", "-p", "1"]);
    assert_eq!(world.feed(&["produce", "-t", "orders"], b"now\n").code, Some(0));
    let now = server::runtime::clock::now().wall.0 / 1000;
    let read = |from: i64| world.ok(&["consume", "-t", "orders", "-e", "-o", &format!("@{from}")]);
    assert_eq!((read(now - 100).as_str(), read(now + 100).as_str()), ("now\n", ""));
    world.refused(&["consume", "-t", "orders", "-e", "-o", "@946684800"], 2, "is ambiguous");
    let said = world.run(&["consume", "-t", "orders", "-e", "-o", "@3000"]);
    assert!(said.err.contains("1 January 1970, 00:00:03"), "{}", said.err);
}

#[test]
fn one_consumer_reads_several_topics_and_patterns() {
    let world = World::start();
    for topic in ["orders.eu", "orders.us", "returns", "other"] {
        world.topic(topic, &[1]);
    }
    let read = |args: &[&str]| {
        let out = world.ok(&[&["consume", "-e", "-f", "%t "], args].concat());
        let topics: BTreeSet<String> = out.split_whitespace().map(str::to_owned).collect();
        topics.into_iter().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(read(&["-t", "orders.eu", "-t", "other"]), "orders.eu other");
    assert_eq!(read(&["-t", "orders.eu,other"]), "orders.eu other");
    assert_eq!(read(&["-t", "orders.*"]), "orders.eu orders.us");
    assert_eq!(read(&["-t", "^(orders|returns)", "-g", "all"]), "orders.eu orders.us returns");
    let group = world.json(&["group", "describe", "all"]);
    assert_eq!(group["groups"][0]["partitions"].as_array().map(Vec::len), Some(3));
    world.refused(&["consume", "-e", "-t", "nothing*"], 1, "no topic matches nothing*");
    world.refused(
        &["consume", "-e", "-t", "orders*,none"],
        1,
        "describe topic none: UNKNOWN_TOPIC_OR_PARTITION",
    );
}

#[test]
fn newly_added_partitions_and_topics_are_read_from_the_start() {
    let world = World::start();
    world.topic("orders", &[1]);
    let followers = [
        world.spawn(&["consume", "-t", "orders*", "-o", "end"]),
        world.spawn(&["consume", "-t", "orders*", "-o", "end", "-g", "pay"]),
    ];
    world.await_group("pay", "Stable", 1);
    world.ok(&["topic", "alter", "orders", "--partitions", "2"]);
    let send = |topic: &str, partition: &str, value: &str| {
        assert_eq!(world.feed(&["produce", "-t", topic, "-p", partition], value.as_bytes()).code, Some(0));
    };
    send("orders", "1", "to a new partition\n");
    world.ok(&["topic", "create", "orders-late", "-p", "1"]);
    send("orders-late", "0", "to a new topic\n");
    let deadline = std::time::Instant::now() + crate::commands::PATIENCE;
    let committed = || world.json(&["group", "describe", "pay"])["groups"][0]["partitions"].to_string();
    while committed().matches(r#""committed_offset":1"#).count() < 2 {
        assert!(std::time::Instant::now() < deadline, "{}", committed());
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    for mut follower in followers {
        let (mut out, mut lines) = (follower.output(), Vec::new());
        for _ in 0..2 {
            let mut line = String::new();
            out.read_line(&mut line).expect("text");
            lines.push(line);
        }
        lines.sort();
        assert_eq!(lines, ["to a new partition\n", "to a new topic\n"]);
    }
}

#[test]
fn consumer_survives_a_broker_restart() {
    let mut world = World::start();
    world.topic("orders", &[1]);
    let alone = world.spawn(&["consume", "-t", "orders", "-n", "2"]);
    let member = world.spawn(&["consume", "-t", "orders", "-g", "pay", "-n", "2"]);
    world.await_group("pay", "Stable", 1);
    world.until_printed(
        &["topic", "offsets", "orders", "--at", "end"],
        "TOPIC   PARTITION  OFFSET\norders  0          1\n",
    );
    world.restart();
    assert_eq!(world.feed(&["produce", "-t", "orders"], b"behind the restart\n").code, Some(0));
    for consumer in [alone, member] {
        let said = consumer.finish();
        assert_eq!(said.code, Some(0), "{}", said.err);
        assert!(said.out.ends_with("behind the restart\n"), "{:?} {}", said.out, said.err);
    }
}
