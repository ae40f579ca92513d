//! Tests clusters of local `ringlog serve` processes, including the rejection of unauthorized peers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::brokers::{Broker, SECRET, ports, ringlog};
use crate::harness::{PATIENCE, directory, until};

#[test]
fn each_of_three_brokers_is_killed_in_turn_and_no_record_is_lost() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let listen = [d, e, f];
    let mut brokers = [1, 2, 3].map(|id| Broker::start(dir.path(), id, &[a, b, c], listen[id - 1], SECRET));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let all = listen.map(|port| format!("127.0.0.1:{port}")).join(",");
    ringlog(&all, "topic create orders --partitions 3 --replication-factor 3", "");
    let mut sent = Vec::new();
    for (killed, broker) in brokers.iter_mut().enumerate() {
        let lines: Vec<String> = (0..100).map(|n| format!("order {killed}-{n:02}")).collect();
        let (before, after) = lines.split_at(50);
        ringlog(&all, "produce -t orders", &format!("{}\n", before.join("\n")));
        broker.kill();
        ringlog(&all, "produce -t orders", &format!("{}\n", after.join("\n")));
        broker.start_again();
        broker.until_said("ready BROKERS=", 2);
        sent.extend(lines);
    }
    let said = |cause: &str| brokers.iter().map(|broker| broker.said(cause)).sum::<usize>();
    assert!(said(" is unreachable or cannot write") > 0, "each change of a leader is logged with its cause");
    until("a replica that is back is logged too", || said("a follower caught up") > 0);
    let read = ringlog(&all, "consume -t orders --exit", "");
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, sent);
}

fn lines(what: &str, count: usize) -> Vec<String> {
    (0..count).map(|n| format!("{what} {n:03}")).collect()
}

fn sorted(read: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = read.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn fourth_broker_joins_leads_a_partition_and_rejoins_after_restart() {
    let (dir, [a, b, c, moved, own, d, e, f, listen]) = (directory(), ports::<9>());
    let clients = [d, e, f];
    let mut brokers = [1, 2, 3].map(|id| Broker::start(dir.path(), id, &[a, b, c], clients[id - 1], SECRET));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let mut fourth = Broker::join(dir.path(), 4, (own, Some(a)), listen);
    fourth.until_said("ready BROKERS=", 1);
    let (all, at) =
        (clients.map(|port| format!("127.0.0.1:{port}")).join(","), format!("127.0.0.1:{listen}"));
    let status = ringlog(&at, "cluster status", "");
    assert!(status.contains(", voters 1,2,3\n"), "{status}");
    let row = status.lines().find(|line| line.starts_with('4')).expect("it is there");
    assert!(row.contains(&at) && row.ends_with("observer"), "{status}");
    ringlog(&at, "topic create orders --partitions 8 --replication-factor 2", "");
    let (first, second) = (lines("first", 100), lines("second", 100));
    ringlog(&at, "produce -t orders", &format!("{}\n", first.join("\n")));
    let leads = ringlog(&all, "broker list", "");
    let row = leads.lines().find(|line| line.starts_with('4')).expect("it is there");
    assert!(row.split_whitespace().nth(3).is_some_and(|leads| leads != "0"), "it leads some: {leads}");
    // Restart the fourth broker on another port, while the broker that it bootstrapped from is down.
    fourth.kill();
    brokers[0].kill();
    let said = fourth.said("ready BROKERS=");
    drop(fourth);
    let fourth = Broker::join(dir.path(), 4, (moved, Some(a)), listen);
    fourth.until_said("ready BROKERS=", said + 1);
    ringlog(&at, "produce -t orders", &format!("{}\n", second.join("\n")));
    brokers[0].start_again();
    brokers[0].until_said("ready BROKERS=", 2);
    until("all replicas are in sync", || ringlog(&at, "cluster", "").contains("\nhealthy: "));
    assert_eq!(sorted(&ringlog(&all, "consume -t orders --exit", "")), [first, second].concat());
}

#[test]
fn two_brokers_join_a_standalone_broker_that_has_data() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let mut first = Broker::start_with(dir.path(), 1, d, &[]);
    first.until_said("ready BROKERS=", 1);
    let at = [d, e, f].map(|port| format!("127.0.0.1:{port}"));
    ringlog(&at[0], "topic create old --partitions 3", "");
    let old = lines("old", 100);
    ringlog(&at[0], "produce -t old", &format!("{}\n", old.join("\n")));
    let id = ringlog(&at[0], "cluster id", "");
    first.kill();
    drop(first);
    let first = Broker::join(dir.path(), 1, (a, None), d);
    first.until_said("ready BROKERS=", 2);
    let others = [Broker::join(dir.path(), 2, (b, Some(a)), e), Broker::join(dir.path(), 3, (c, Some(a)), f)];
    others.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    assert_eq!(ringlog(&at[2], "cluster id", ""), id, "it is the same cluster");
    assert_eq!(sorted(&ringlog(&at[1], "consume -t old --exit", "")), old);
    ringlog(&at[1], "topic create new --partitions 3 --replication-factor 3", "");
    let new = lines("new", 100);
    ringlog(&at[2], "produce -t new", &format!("{}\n", new.join("\n")));
    assert_eq!(sorted(&ringlog(&at[0], "consume -t new --exit", "")), new);
}

#[test]
fn topic_grown_to_three_replicas_under_load_survives_losing_its_first_broker() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let listen = [d, e, f];
    let mut brokers = [1, 2, 3].map(|id| Broker::start(dir.path(), id, &[a, b, c], listen[id - 1], SECRET));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let all = listen.map(|port| format!("127.0.0.1:{port}")).join(",");
    ringlog(&all, "topic create orders --partitions 1 --replication-factor 1", "");
    let describe = || -> serde_json::Value {
        serde_json::from_str(&ringlog(&all, "partition describe orders --format json", ""))
            .expect("an object")
    };
    let first = describe()["partitions"][0]["leader"].as_u64().expect("somebody leads") as usize;
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["produce", "-t", "orders", "--brokers", &all]).stdin(Stdio::piped());
    let mut producer = command.spawn().expect("the binary runs");
    let (mut input, mut sent) = (producer.stdin.take().expect("a pipe"), Vec::new());
    let mut send = |count: usize| {
        for _ in 0..count {
            sent.push(format!("order {:05}", sent.len()));
            writeln!(input, "{}", sent[sent.len() - 1]).expect("it reads");
        }
    };
    send(500);
    ringlog(&all, "topic alter orders --replication-factor 3", "");
    until("three replicas are in sync", || {
        send(50);
        let told = &describe()["partitions"][0];
        told["isr"].as_array().map(Vec::len) == Some(3) && told["adding"] == serde_json::json!([])
    });
    send(50);
    brokers[first - 1].kill();
    send(500);
    drop(input);
    assert!(producer.wait().expect("it ends").success(), "every record was taken");
    let read = ringlog(&all, "consume -t orders --exit", "");
    assert_eq!(read.lines().collect::<Vec<_>>(), sent);
}

#[test]
fn wrong_interbroker_secret_is_rejected_and_logged_by_both_brokers() {
    let (dir, [a, b, c, d]) = (directory(), ports::<4>());
    let one = Broker::start(dir.path(), 1, &[a, b], c, SECRET);
    let two = Broker::start(dir.path(), 2, &[a, b], d, "known to one of them");
    for broker in [&one, &two] {
        broker.until_said("set the same interbroker.secret on every broker", 1);
        assert_eq!(broker.said("connected to another broker") + broker.said("ready BROKERS="), 0);
    }
}

#[test]
fn secret_passed_with_set_works_and_is_hidden_from_the_process_list() {
    let (dir, [a, b, c, d]) = (directory(), ports::<4>());
    let first = Broker::join(dir.path(), 1, (a, None), c);
    first.until_said("ready BROKERS=", 1);
    let listed =
        std::fs::read_to_string(format!("/proc/{}/cmdline", first.pid().as_raw_nonzero())).expect("it runs");
    assert!(listed.contains("interbroker.secret=") && !listed.contains(SECRET), "{listed:?}");
    let file = dir.path().join("server.properties");
    std::fs::write(&file, format!("interbroker.secret={SECRET}\n")).expect("a file");
    let command = format!("cluster join 127.0.0.1:{a} --id 2 --interbroker {b} --config {}", file.display());
    let second = Broker::start_by(command.split(' ').map(str::to_owned).collect(), dir.path(), 2, d);
    second.until_said("ready BROKERS=", 1);
}

#[test]
fn kafka_client_on_the_interbroker_port_is_disconnected_and_logged() {
    let (dir, [own, listen]) = (directory(), ports::<2>());
    let broker = Broker::start(dir.path(), 1, &[own], listen, SECRET);
    broker.until_said("ready BROKERS=", 1);
    let mut client = TcpStream::connect(SocketAddr::from(([127, 0, 0, 1], own))).expect("it listens");
    client.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    // An ApiVersions request, which every client sends first.
    client.write_all(b"\0\0\0\x11\0\x12\0\x03\0\0\0\x01\0\x04kcat\0\0\0").expect("sent");
    client.read_to_end(&mut Vec::new()).expect("it is closed");
    broker.until_said("clients connect to a port of `listeners`", 1);
}

#[test]
fn cluster_survives_the_loss_of_its_first_broker() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let at = [d, e, f].map(|port| format!("127.0.0.1:{port}"));
    let mut first = Broker::join(dir.path(), 1, (a, None), d);
    first.until_said("ready BROKERS=", 1);
    ringlog(&at[0], "topic create old --partitions 1", "");
    ringlog(&at[0], "produce -t old", "kept\n");
    let others = [Broker::join(dir.path(), 2, (b, Some(a)), e), Broker::join(dir.path(), 3, (c, Some(a)), f)];
    others.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    ringlog(&at[2], "config set broker/2 cordoned.log.dirs=*", "");
    let planned = ringlog(&at[2], "topic alter old --replication-factor 2 --dry-run", "");
    assert!(planned.contains("1,3"), "the plan avoids the cordoned broker: {planned}");
    ringlog(&at[2], "config set broker/2 cordoned.log.dirs=", "");
    ringlog(&at[1], "topic alter old --replication-factor 3", "");
    until("three vote, and have the topic", || {
        let status = ringlog(&at[0], "cluster", "");
        status.contains(", voters 1,2,3\n") && status.contains("\nhealthy: ")
    });
    first.kill();
    std::fs::remove_dir_all(dir.path().join("broker-1")).expect("its disk is gone");
    ringlog(&at[1], "topic create new --partitions 2 --replication-factor 2", "");
    ringlog(&at[2], "produce -t new", "made\n");
    let rest = at[1..].join(",");
    assert_eq!(ringlog(&rest, "consume -t new --exit", ""), "made\n");
    assert_eq!(ringlog(&rest, "consume -t old --exit", ""), "kept\n");
    // The first broker rejoins with an empty disk and becomes a voter again.
    drop(first);
    let first = Broker::join(dir.path(), 1, (a, Some(b)), d);
    first.until_said("this broker is now a metadata quorum voter", 1);
}

#[test]
fn requested_unclean_election_recovers_a_partition_without_a_live_isr() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let listen = [d, e, f];
    let mut brokers = [1, 2, 3].map(|id| Broker::start(dir.path(), id, &[a, b, c], listen[id - 1], SECRET));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    let all = listen.map(|port| format!("127.0.0.1:{port}")).join(",");
    ringlog(&all, "topic create orders --partitions 1 --replication-factor 2", "");
    let describe = || -> serde_json::Value {
        let told = ringlog(&all, "partition describe orders --format json", "");
        serde_json::from_str::<serde_json::Value>(&told).expect("an object")["partitions"][0].take()
    };
    let node = |value: &serde_json::Value| value.as_u64().expect("a broker") as usize;
    let told = describe();
    let has_all = node(&told["leader"]);
    let replicas: Vec<usize> = told["replicas"].as_array().expect("a list").iter().map(node).collect();
    let has_some = *replicas.iter().find(|id| **id != has_all).expect("there are two");
    ringlog(&all, "produce -t orders", "kept\n");
    brokers[has_some - 1].kill();
    ringlog(&all, "produce -t orders", "lost\n");
    brokers[has_all - 1].kill();
    brokers[has_some - 1].start_again();
    brokers[has_some - 1].until_said("ready BROKERS=", 2);
    until("nobody leads it", || describe()["leader"].is_null());
    let elected = ringlog(&all, "partition elect orders --unclean --yes", "");
    assert_eq!(elected, format!("broker {has_some} leads orders/0\n"));
    let said: usize = brokers.iter().map(|broker| broker.said("RECORDS ARE LOST")).sum();
    assert_eq!(said, 1, "once, by whoever was asked");
    assert_eq!(ringlog(&all, "consume -t orders --exit", ""), "kept\n");
    ringlog(&all, "produce -t orders", "new\n");
    // The former leader, which had all records, returns and truncates its log to match the new leader.
    brokers[has_all - 1].start_again();
    until("both are in sync", || describe()["isr"].as_array().map(Vec::len) == Some(2));
    brokers[has_all - 1].until_said(r#"they are lost","topic":"orders","partition":0,"records":1,"#, 1);
    let log_tool = |arguments: &[&str], path: &Path| {
        let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
            .arg("log")
            .args(arguments)
            .arg(path)
            .output()
            .expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text")
    };
    let listed = log_tool(&["set-aside"], &dir.path().join(format!("broker-{has_all}")));
    let entry = listed.lines().find_map(|line| line.split_once(" path: ")).expect("an entry").1;
    assert!(log_tool(&["dump", "--data"], Path::new(entry)).contains("payload: lost"), "{listed}");
    let exported = log_tool(&["export"], Path::new(entry));
    assert!(exported.lines().count() == 1 && exported.contains(r#""value":"lost""#), "{exported}");
    brokers[has_some - 1].kill();
    // The failure is not detected yet, so this consumer is first directed to the dead broker.
    assert_eq!(ringlog(&all, "consume -t orders --exit", ""), "kept\nnew\n");
}
