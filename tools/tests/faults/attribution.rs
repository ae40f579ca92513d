//! `ringlog bench` names the cause of a fault that is injected during its measurement.

use std::net::TcpListener;
use std::process::{Child, Command};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::faulty_disk::{Fault, Rig};
use crate::harness::{directory, until_within};
use crate::process::{PATIENCE, Process};
use crate::resource_limits::SMALL;
use crate::resource_limits::memory::MemoryCgroup;

/// The duration of a fault. It is much longer than the scheduling delays of a busy machine.
const FAULT: Duration = Duration::from_secs(3);

/// A benchmark that runs until it is interrupted.
struct Bench {
    child: Child,
    dir: tempfile::TempDir,
}

impl Bench {
    /// Returns once the measurement has begun.
    fn start(flags: &str) -> Bench {
        let dir = directory();
        let output = fs::File::create(dir.path().join("output")).unwrap();
        let line = format!(
            "bench --mode produce --no-read-back --rate 100 --record-size 100 --partitions 1 --producers 1 --warmup 0s \
             --duration 200s --report-interval 1s --unpinned --out run {flags}"
        );
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(line.split_whitespace()).current_dir(dir.path());
        let child = command.stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap();
        let mut bench = Bench { child, dir };
        bench.until("the measurement", |report| report["produce"]["response_us"].is_object());
        bench
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir.path().join(file)).unwrap_or_default()
    }

    fn report(&self) -> Value {
        serde_json::from_str(&self.read("run/report.json")).unwrap_or_default()
    }

    fn until(&mut self, what: &str, holds: impl Fn(&Value) -> bool) {
        until_within(PATIENCE, what, || {
            thread::sleep(Duration::from_millis(100));
            assert!(self.child.try_wait().unwrap().is_none(), "{}", self.read("output"));
            holds(&self.report())
        });
    }

    fn interrupt(&mut self) {
        if self.child.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.child), Signal::INT).unwrap();
            self.child.wait().unwrap();
        }
    }

    /// Waits for a latency peak of at least one second and ends the run. Asserts that the JSON and HTML reports
    /// attribute such a peak to `cause`.
    #[track_caller]
    fn assert_cause(&mut self, cause: &str, broker: Option<i64>, evidence: &str) {
        let is_long = |us: &Value| us.as_f64().is_some_and(|us| us >= 1e6);
        self.until("a latency peak", |report| is_long(&report["produce"]["response_us"]["max"]));
        self.interrupt();
        let (report, output) = (self.report(), self.read("output"));
        let intervals = report["attribution"]["intervals"].as_array().expect(&output);
        let found = intervals.iter().find(|interval| {
            is_long(&interval["response_max_us"])
                && interval["cause"] == cause
                && interval["broker"].as_i64() == broker
        });
        let text = found.and_then(|interval| interval["evidence"].as_str());
        let text = text.unwrap_or_else(|| panic!("{intervals:#?}\n{output}"));
        assert!(text.contains(evidence), "{text}\n{output}");
        assert!(self.read("run/index.html").contains(evidence));
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        self.interrupt();
    }
}

#[test]
fn a_stalled_disk_is_attributed_to_the_disk() {
    let rig = Rig::with(Fault::Hang);
    let broker = Process::start(&rig.data(), "0", &SMALL);
    let mut bench = Bench::start(&format!("-b {} --broker-admin {}", broker.addr, broker.admin.port()));
    let hang = rig.hang();
    thread::sleep(FAULT);
    drop(hang);
    bench.assert_cause("disk", Some(1), "in journal writes and flushes");
}

#[test]
fn a_paused_follower_is_attributed_to_replication() {
    let dir = directory();
    let peers =
        [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap()).map(|port| port.local_addr().unwrap());
    let voters = format!("controller.quorum.voters=1@{},2@{},3@{}", peers[0], peers[1], peers[2]);
    let start = |id: usize| {
        let (node, listen) = (format!("node.id={id}"), format!("interbroker.listen={}", peers[id - 1]));
        // Use long timeouts, so that the paused follower stays in the ISR even on a busy machine.
        let own =
            [&node, &listen, &voters, "broker.session.timeout.ms=30000", "replica.lag.time.max.ms=30000"];
        Process::start(&dir.path().join(id.to_string()), "0", &[&SMALL[..], &own].concat())
    };
    let brokers = thread::scope(|scope| {
        [1, 2, 3].map(|id| scope.spawn(move || start(id))).map(|thread| thread.join().unwrap())
    });
    let admins: Vec<String> =
        (1..).zip(&brokers).map(|(id, broker)| format!("{id}={}", broker.admin)).collect();
    let mut bench = Bench::start(&format!(
        "-b {} --replication-factor 3 --broker-admin {}",
        brokers[0].addr,
        admins.join(",")
    ));
    let is_only_follower = |broker: &Process| {
        broker.metric("ringlog_produce_records_total") + broker.metric("ringlog_active_controller_count") == 0
    };
    until_within(PATIENCE, "a full ISR", || {
        brokers.iter().all(|broker| broker.metric("ringlog_under_replicated_partitions") == 0)
    });
    let (id, follower) =
        (1..).zip(&brokers).find(|(_, broker)| is_only_follower(broker)).expect("a follower");
    follower.signal(Signal::STOP);
    thread::sleep(FAULT);
    follower.signal(Signal::CONT);
    bench.assert_cause("replication", Some(id), "waiting for followers");
}

#[test]
fn a_cpu_quota_is_reported_and_attributed_to_throttling() {
    let cage = MemoryCgroup::for_cpu("attribution");
    let mut bench = Bench::start("--data data --min-free 100MB --broker-cores 0");
    cage.admit(bench.report()["broker"]["pid"].as_u64().expect("a local broker"));
    // The kernel's lowest quota, which is far below what this load needs on any machine.
    cage.limit_cpu(1_000, 1_000_000);
    thread::sleep(FAULT);
    cage.limit_cpu(900_000, 1_000_000);
    bench.assert_cause("cpu_throttling", Some(1), "used up its CPU quota");
    let container = &bench.report()["broker"]["containers"][0];
    assert!(container["cpu_limit"] == 0.001 || container["cpu_limit"] == 0.9, "{container}");
    assert!(container["throttled_periods"].as_u64() > Some(0), "{container}");
    assert!(bench.read("run/index.html").contains("Container limits"));
}

#[test]
fn a_delay_outside_the_broker_is_reported_as_unexplained() {
    let mut bench = Bench::start("--data data --min-free 100MB --broker-cores 0 --rtt 2s");
    bench.assert_cause("unexplained", None, "no request spent more than");
}

#[test]
fn an_unresponsive_admin_endpoint_does_not_block_the_report() {
    let (dir, silent) = (directory(), TcpListener::bind("127.0.0.1:0").unwrap());
    let broker = Process::start(dir.path(), "0", &SMALL);
    let port = silent.local_addr().unwrap().port();
    let mut bench = Bench::start(&format!("-b {} --broker-admin {port} --rtt 1s", broker.addr));
    bench.assert_cause("unexplained", None, "metrics");
}
