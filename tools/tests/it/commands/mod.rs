//! Tests the everyday `ringlog` commands against a local broker, as a user would run them.

mod access;
mod capture;
mod clock;
mod cluster;
mod config;
mod consume;
mod consume_share;
mod dead_letters;
mod debug;
mod export;
mod group;
mod group_types;
mod lag;
mod migrate;
mod migrate_prepare;
mod produce;
mod profile;
mod reference;
mod reset;
mod revocation;
mod secured;
mod topic;
mod txn;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::harness::{Broker, PATIENCE};
use serde_json::Value;

/// Test fixture: a broker, with helpers to run commands against it.
struct World {
    broker: Broker,
    address: String,
}

/// The exit code and output of a command.
struct Said {
    code: Option<i32>,
    out: String,
    err: String,
}

impl World {
    fn start() -> World {
        World::with("0", &[])
    }

    /// Starts a broker on the CPUs in `cores`, with the additional settings in `set`.
    fn with(cores: &str, set: &[&str]) -> World {
        let set = [&["group.initial.rebalance.delay.ms=0"], set].concat();
        let broker = Broker::start_on(cores, &set);
        let address = broker.addr().to_string();
        World { broker, address }
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(args).args(["-b", &self.address]).stdin(Stdio::null());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a command and waits for it to exit.
    fn run(&self, args: &[&str]) -> Said {
        said(self.command(args).output().expect("the binary runs"))
    }

    /// Runs a command with `input` on stdin.
    fn feed(&self, args: &[&str], input: &[u8]) -> Said {
        let mut child = self.command(args).stdin(Stdio::piped()).spawn().expect("the binary runs");
        let mut stdin = child.stdin.take().expect("piped");
        std::thread::scope(|scope| {
            // Ignore write errors, because the command may exit before it has read all input.
            scope.spawn(move || drop(stdin.write_all(input)));
            said(child.wait_with_output().expect("it ends"))
        })
    }

    /// Produces `input` to a new single-partition topic and consumes it again, formatting each record as
    /// `[KEY=VALUE]`.
    #[track_caller]
    fn through(&self, topic: &str, options: &[&str], input: &[u8]) -> String {
        self.ok(&["topic", "create", topic, "-p", "1"]);
        let said = self.feed(&[&["produce", "-t", topic], options].concat(), input);
        assert_eq!(said.code, Some(0), "{options:?} {}", said.err);
        self.ok(&["consume", "-t", topic, "-e", "-f", "[%k=%v]"])
    }

    /// Restarts the broker on the same address.
    fn restart(&mut self) {
        let set = format!("listeners=PLAINTEXT://{}", self.address);
        self.broker.restart_with(&set);
    }

    /// Runs a command, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    fn ok(&self, args: &[&str]) -> String {
        let said = self.run(args);
        assert_eq!(said.code, Some(0), "{args:?} said {}", said.err);
        said.out
    }

    /// Runs a command with `--format json`, asserts that it succeeds, and parses its output.
    #[track_caller]
    fn json(&self, args: &[&str]) -> Value {
        let out = self.ok(&[args, &["--format", "json"]].concat());
        let value: Value = serde_json::from_str(&out).expect("one JSON object");
        assert_eq!(value["schema_version"], 1, "{value}");
        value
    }

    /// Asserts that a command exits with `code` and that its standard error contains `says`.
    #[track_caller]
    fn refused(&self, args: &[&str], code: i32, says: &str) {
        let said = self.run(args);
        assert_eq!(said.code, Some(code), "{args:?} said {}", said.err);
        assert!(said.err.contains(says), "{args:?} said {:?}, not {says:?}", said.err);
    }

    fn spawn(&self, args: &[&str]) -> Running {
        Running(Some(self.command(args).spawn().expect("the binary runs")))
    }

    /// Starts a command in the background, with a pipe as its stdin.
    fn spawn_fed(&self, args: &[&str]) -> Running {
        Running(Some(self.command(args).stdin(Stdio::piped()).spawn().expect("the binary runs")))
    }

    /// Repeats a command until its output equals `wanted`.
    #[track_caller]
    fn until_printed(&self, args: &[&str], wanted: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let said = self.run(args);
            if said.out == wanted {
                return;
            }
            assert!(Instant::now() < deadline, "{args:?} says {:?}, not {wanted:?}: {}", said.out, said.err);
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Creates a topic with `records[p]` records in partition `p`. Values are `PARTITION-NUMBER`, and timestamps are
    /// 1 s, 2 s and so on after the Unix epoch.
    fn topic(&self, name: &str, records: &[usize]) {
        let mut client = self.broker.client();
        client.create_topic(name, records.len() as i32, &[("retention.ms", "-1")]);
        for (partition, count) in records.iter().enumerate() {
            for n in 0..*count {
                let value = format!("{partition}-{n}");
                let batch = crate::harness::batch_at(1000 * (n as i64 + 1), &[value.as_bytes()]);
                let (code, _) = client.produce(name, partition as i32, -1, &batch);
                assert_eq!(code, wire::ErrorCode::None);
            }
        }
    }

    /// Waits until the group has the given state and number of members, and returns its description.
    #[track_caller]
    fn await_group(&self, group: &str, state: &str, members: usize) -> Value {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let said = self.run(&["group", "describe", group, "--format", "json"]);
            if said.code == Some(0) {
                let mut value: Value = serde_json::from_str(&said.out).expect("json");
                let found = value["groups"][0].take();
                let count = found["members"].as_array().map(Vec::len);
                if found["state"] == state && count == Some(members) {
                    return found;
                }
            }
            assert!(
                Instant::now() < deadline,
                "{group} is not {state} with {members}: {} {}",
                said.out,
                said.err
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// Returns a partition's committed offset from a group description.
fn committed(group: &Value, partition: usize) -> &Value {
    &group["partitions"][partition]["committed_offset"]
}

fn said(output: Output) -> Said {
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    Said { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

/// A command that runs in the background until it is stopped.
struct Running(Option<Child>);

impl Running {
    /// Writes `text` to the command's stdin.
    fn write(&mut self, text: &str) {
        let input = self.0.as_mut().and_then(|child| child.stdin.as_mut()).expect("its input is a pipe");
        input.write_all(text.as_bytes()).expect("it reads");
    }

    /// Returns a reader for the command's standard output.
    fn output(&mut self) -> impl BufRead {
        BufReader::new(self.0.as_mut().and_then(|child| child.stdout.take()).expect("its output is a pipe"))
    }

    /// Closes stdin, waits for the command to exit and returns its result.
    fn finish(mut self) -> Said {
        said(self.0.take().expect("it runs").wait_with_output().expect("it ends"))
    }

    /// Sends SIGINT twice, as `timeout` does, and returns the command's result.
    fn interrupt(mut self) -> Said {
        let child = self.0.take().expect("it runs");
        let pid = rustix::process::Pid::from_child(&child);
        for _ in 0..2 {
            rustix::process::kill_process(pid, rustix::process::Signal::INT)
                .expect("nobody has waited for it");
            std::thread::sleep(Duration::from_millis(20));
        }
        said(child.wait_with_output().expect("it ends"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
