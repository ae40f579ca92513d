//! Tests that resizing a cluster under load keeps every record, in order.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::brokers::{Broker, ports, ringlog};
use crate::harness::{directory, until};

/// A growing cluster, with ports reserved for each of its brokers.
struct Growing<'a> {
    dir: &'a Path,
    between: [u16; 4],
    clients: [u16; 4],
}

impl<'a> Growing<'a> {
    fn new(dir: &'a Path) -> Growing<'a> {
        let [a, b, c, d, e, f, g, h] = ports::<8>();
        Growing { dir, between: [a, b, c, d], clients: [e, f, g, h] }
    }

    fn start(&self, id: usize) -> Broker {
        let known = (id > 1).then(|| self.between[0]);
        let broker = Broker::join(self.dir, id, (self.between[id - 1], known), self.clients[id - 1]);
        broker.until_said("ready BROKERS=", 1);
        broker
    }

    /// Returns the client addresses of the brokers in `ids`, separated by commas.
    fn at(&self, ids: &[usize]) -> String {
        ids.iter().map(|id| format!("127.0.0.1:{}", self.clients[id - 1])).collect::<Vec<_>>().join(",")
    }
}

/// A background producer that writes numbered lines on request.
struct Writer {
    process: Child,
    input: Option<ChildStdin>,
    sent: Vec<String>,
}

impl Writer {
    fn start(brokers: &str, topic: &str) -> Writer {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(["produce", "-t", topic, "-p", "0", "--brokers", brokers]).stdin(Stdio::piped());
        let mut process = command.spawn().expect("the binary runs");
        let input = process.stdin.take();
        Writer { process, input, sent: Vec::new() }
    }

    fn write(&mut self, count: usize) {
        let input = self.input.as_mut().expect("it writes");
        for _ in 0..count {
            let line = format!("line {:06}", self.sent.len());
            writeln!(input, "{line}").expect("it reads");
            self.sent.push(line);
        }
    }

    /// Stops the producer, asserts that all records were accepted, and returns the lines that it sent.
    fn end(mut self) -> Vec<String> {
        drop(self.input.take());
        assert!(self.process.wait().expect("it ends").success(), "every record was taken");
        self.sent
    }
}

/// A command that runs in the background.
struct Working {
    process: Child,
    says: mpsc::Receiver<String>,
}

impl Working {
    fn start(brokers: &str, arguments: &str) -> Working {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(arguments.split(' ')).args(["--brokers", brokers]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn().expect("the binary runs");
        let stderr = BufReader::new(process.stderr.take().expect("a pipe"));
        let (tell, says) = mpsc::channel();
        std::thread::spawn(move || stderr.lines().map_while(Result::ok).try_for_each(|line| tell.send(line)));
        Working { process, says }
    }

    #[track_caller]
    fn until_said(&self, what: &str) {
        let mut said = Vec::new();
        while let Ok(line) = self.says.recv_timeout(crate::harness::PATIENCE) {
            if line.contains(what) {
                return;
            }
            said.push(line);
        }
        panic!("it never said {what:?}, but {said:?}");
    }

    /// Waits for the command to exit, and returns its exit code and standard output.
    fn end(mut self) -> (Option<i32>, String) {
        let mut out = String::new();
        self.process.stdout.take().expect("a pipe").read_to_string(&mut out).expect("text");
        (self.process.wait().expect("it ends").code(), out)
    }
}

fn json_of(brokers: &str, arguments: &str) -> Value {
    serde_json::from_str(&ringlog(brokers, &format!("{arguments} --format json"), "")).expect("an object")
}

/// Returns each broker's ID, leader count and replica count.
fn loads(brokers: &str) -> Vec<(i64, i64, i64)> {
    let told = json_of(brokers, "broker list");
    let number = |broker: &Value, key: &str| broker[key].as_i64().expect("a number");
    let row = |broker| (number(broker, "id"), number(broker, "leads"), number(broker, "replicas"));
    told["brokers"].as_array().expect("a list").iter().map(row).collect()
}

/// Returns the replication throttle settings that are currently set.
fn limits(brokers: &str) -> Vec<Value> {
    let told = json_of(brokers, "config list");
    let all = told["configs"].as_array().expect("a list").clone();
    all.into_iter()
        .filter(|one| one["name"].as_str().is_some_and(|name| name.contains("throttled")))
        .collect()
}

#[test]
fn single_broker_grows_to_three_and_is_then_decommissioned() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let mut first = growing.start(1);
    let all = growing.at(&[1, 2, 3]);
    ringlog(&all, "topic create orders --partitions 6", "");
    let mut writer = Writer::start(&all, "orders");
    writer.write(1000);
    let _others = [growing.start(2), growing.start(3)];
    writer.write(100);
    let plan = json_of(&all, "cluster rebalance --dry-run");
    assert_eq!((&plan["executed"], plan["partitions"].as_array().map(Vec::len)), (&json!(false), Some(4)));
    assert_eq!(loads(&all), [(1, 6, 6), (2, 0, 0), (3, 0, 0)], "nothing was changed");
    let done = json_of(&all, "cluster rebalance --throttle 50000000");
    assert_eq!(done["executed"], json!(true), "{done}");
    assert_eq!(loads(&all), [(1, 2, 2), (2, 2, 2), (3, 2, 2)]);
    assert_eq!(limits(&all), Vec::<Value>::new());
    assert_eq!(
        json_of(&all, "cluster rebalance")["partitions"],
        json!([]),
        "and then there is nothing to do"
    );
    writer.write(1000);
    let leaving = Working::start(&all, "cluster decommission 1");
    leaving.until_said("broker 1 has no replicas left: stop it now");
    writer.write(1000);
    first.kill();
    assert_eq!(leaving.end().0, Some(0));
    std::fs::remove_dir_all(dir.path().join("broker-1")).expect("nobody needs it");
    writer.write(1000);
    let (rest, sent) = (growing.at(&[2, 3]), writer.end());
    assert_eq!(loads(&rest), [(2, 3, 3), (3, 3, 3)]);
    assert_eq!(limits(&rest), Vec::<Value>::new());
    until("nothing is missed", || ringlog(&rest, "cluster", "").contains("\nhealthy: "));
    let read = ringlog(&rest, "consume -t orders --exit", "");
    assert!(read.lines().eq(sent.iter()), "each record once, in its order");
}

#[test]
fn cluster_add_waits_for_the_new_broker_and_rebalances_onto_it() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let _first = growing.start(1);
    let at = growing.at(&[1]);
    ringlog(&at, "topic create orders --partitions 4", "");
    let impatient = Working::start(&at, "cluster add 2 --wait 0");
    impatient.until_said("broker 2 has not joined");
    assert_eq!(impatient.end().0, Some(1));
    let adding = Working::start(&at, "cluster add 2");
    adding.until_said("waiting for broker 2");
    let _second =
        Broker::join_by_command(dir.path(), 2, (growing.between[1], growing.between[0]), growing.clients[1]);
    assert_eq!(adding.end().0, Some(0));
    assert_eq!(loads(&at), [(1, 2, 2), (2, 2, 2)]);
}

#[test]
fn only_voter_can_be_replaced_by_another_broker() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let mut first = growing.start(1);
    let all = growing.at(&[1, 2]);
    ringlog(&all, "topic create orders --partitions 2", "");
    ringlog(&all, "produce -t orders -p 0", "kept\n");
    // The group's offsets are in an internal topic, which gains replicas automatically.
    ringlog(&all, "consume -t orders -g readers --exit", "");
    let _second = growing.start(2);
    let leaving = Working::start(&all, "cluster drain 1");
    leaving.until_said("broker 1 has no replicas left: stop it now");
    first.kill();
    assert_eq!(leaving.end().0, Some(0));
    let rest = growing.at(&[2]);
    assert_eq!(ringlog(&rest, "consume -t orders --exit", ""), "kept\n");
    ringlog(&rest, "topic create new", "");
    assert_eq!(ringlog(&rest, "consume -t orders -g readers --exit", ""), "", "what it has read is known");
}

#[test]
fn decommissioning_a_voter_while_another_is_down_keeps_a_quorum() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let [mut first, _second, mut third] = [1, 2, 3].map(|id| growing.start(id));
    let rest = growing.at(&[2, 4]);
    until("three vote", || json_of(&rest, "cluster")["quorum_voters"] == json!([1, 2, 3]));
    let _fourth = growing.start(4);
    third.kill();
    until("it is missed", || json_of(&rest, "cluster")["out_of_reach"] == json!([3]));
    let leaving = Working::start(&rest, "cluster decommission 1");
    leaving.until_said("broker 1 has no replicas left: stop it now");
    first.kill();
    assert_eq!(leaving.end().0, Some(0));
    ringlog(&rest, "topic create new", "");
}

#[test]
fn interrupted_rebalance_is_cleaned_up_and_can_be_resumed() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let _first = growing.start(1);
    let all = growing.at(&[1, 2]);
    ringlog(&all, "topic create orders --partitions 2", "");
    let lines: String = (0..20_000).map(|n| format!("{n:0100}\n")).collect();
    ringlog(&all, "produce -t orders -p 1", &lines);
    ringlog(&all, "produce -t orders -p 0", &lines);
    let _second = growing.start(2);
    // Throttle heavily, so that the rebalance is still in progress when it is interrupted.
    let working = Working::start(&all, "cluster rebalance --throttle 1000");
    working.until_said("step 1 of 1");
    until("it is under way", || {
        json_of(&all, "partition describe orders")["partitions"]
            .as_array()
            .expect("a list")
            .iter()
            .any(|p| p["adding"] != json!([]))
    });
    until("the new replica tells how far it is behind", || {
        let told = json_of(&all, "partition describe orders");
        let is_behind =
            |p: &Value| p["lag_bytes"]["2"].as_u64() > Some(0) && p["lag_seconds"]["2"].as_f64() > Some(0.0);
        told["partitions"].as_array().expect("a list").iter().any(is_behind)
    });
    assert_eq!(limits(&all).len(), 4, "both rates, and both lists of the topic");
    kill_process(Pid::from_child(&working.process), Signal::INT).expect("it runs");
    assert_eq!(working.end().0, Some(130));
    assert_eq!(limits(&all), Vec::<Value>::new());
    assert_eq!(loads(&all), [(1, 2, 2), (2, 0, 0)]);
    // If the command is killed instead, the next run cleans up after it.
    let mut working = Working::start(&all, "cluster rebalance --throttle 1000");
    working.until_said("step 1 of 1");
    until("it is limited", || limits(&all).len() == 4);
    working.process.kill().expect("it runs");
    working.end();
    ringlog(&all, "cluster rebalance --cancel", "");
    assert_eq!(limits(&all), Vec::<Value>::new());
    ringlog(&all, "cluster rebalance --throttle 0", "");
    assert_eq!(loads(&all), [(1, 1, 1), (2, 1, 1)]);
}

#[test]
fn a_rebalance_keeps_the_throttles_of_an_operator() {
    let dir = directory();
    let growing = Growing::new(dir.path());
    let (_first, at) = (growing.start(1), growing.at(&[1]));
    ringlog(&at, "topic create orders --partitions 2", "");
    for partition in 0..2 {
        ringlog(&at, &format!("produce -t orders -p {partition}"), "record\n");
    }
    ringlog(&at, "config set broker leader.replication.throttled.rate=7000000", "");
    ringlog(&at, "config set topic/orders follower.replication.throttled.replicas=*", "");
    ringlog(&at, "config set topic/orders leader.replication.throttled.replicas=0:9", "");
    let expected = limits(&at);
    assert_eq!(expected.len(), 3);

    // Add the throttle entries that a killed rebalance would leave behind.
    ringlog(&at, "config set topic/orders leader.replication.throttled.replicas=0:9,2147483647:0,1:1", "");
    ringlog(&at, "cluster rebalance", "");
    assert_eq!(limits(&at), expected);

    let _second = growing.start(2);
    ringlog(&at, "cluster add 2", "");
    assert_eq!(loads(&at), [(1, 1, 1), (2, 1, 1)]);
    assert_eq!(limits(&at), expected);
}

#[test]
fn a_moved_partition_keeps_its_records_and_maintenance_survives_a_restart() {
    let dir = directory();
    let cluster = Growing::new(dir.path());
    let [_first, _second, third] = [1, 2, 3].map(|id| cluster.start(id));
    let at = cluster.at(&[1]);
    let query = |line: &str| serde_json::from_str::<Value>(&ringlog(&at, &format!("{line} -J"), "")).unwrap();
    let partition = || query("partition describe t")["partitions"][0].clone();
    let refuses = |line: &str, reason: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
            .args(line.split(' '))
            .args(["-b", &at])
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.contains(reason), "{line}: {error}");
    };
    ringlog(&at, "topic create t -p 1 --replication-factor 2", "");
    ringlog(&at, "produce -t t", "a\nb\n");
    ringlog(&at, "partition move t -p 0:1,2", "");
    ringlog(&at, "partition move t -p 0:3,2 --dry-run", "");
    refuses("partition move t -p 0:3", "needs 2 replicas");
    refuses("partition move t -p 0:3,9", "broker 9 is not running");
    refuses("partition move t -p 0:3,2 -p 1:3,2", "no partition 1");
    refuses("partition move t -p 0:3,2 --log-dir 3:/absent", "no online log directory");
    assert_eq!(partition()["replicas"], json!([1, 2]));
    ringlog(&at, "partition move t -p 0:3,2", "");
    assert_eq!((&partition()["replicas"], &partition()["leader"]), (&json!([3, 2]), &json!(3)));

    ringlog(&at, "cluster maintenance enable 3", "");
    assert_eq!(partition()["leader"], 2);
    refuses("cluster maintenance enable 2", "broker 3 is in maintenance mode");
    third.stop();
    let _third = cluster.start(3);
    until("broker 3 is back", || query("cluster maintenance status")["brokers"][2]["maintenance"] == true);
    ringlog(&at, "cluster maintenance disable 3", "");
    until("broker 3 leads again", || partition()["leader"] == 3);
    assert_eq!(ringlog(&at, "consume -t t -e", ""), "a\nb\n");
}
