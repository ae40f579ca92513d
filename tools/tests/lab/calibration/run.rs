//! Runs `ringlog bench` against scripted brokers and reads its report.

use std::process::{Command, Stdio};

use rustix::process::Pid;
use serde_json::Value;

use super::cluster::ScriptedCluster;
use super::state::{BROKERS, Broker, ClusterState};

/// One producer with at most four records per batch.
const LOAD: &str = "--unpinned --producers 1 --partitions 3 --record-size 900 --batch-size 4KiB --json";

pub(super) struct Run {
    pub(super) exit_code: u8,
    pub(super) report: Value,
    /// The state of each broker at the end of the run.
    pub(super) brokers: [Broker; BROKERS],
}

/// Runs an open loop that writes to the partitions in turn, at even intervals.
pub(super) fn bench(flags: &str, script: fn(&mut ClusterState)) -> Run {
    run(&format!("{flags} --keys 3 --key-spread round-robin --arrivals fixed"), script)
}

pub(super) fn closed_loop(flags: &str, script: fn(&mut ClusterState)) -> Run {
    run(&format!("{flags} --rate 0"), script)
}

fn run(flags: &str, script: fn(&mut ClusterState)) -> Run {
    let (dir, cluster) = (crate::harness::directory(), ScriptedCluster::start(script));
    let child = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(format!("bench {flags} {LOAD} --brokers {} --out run", cluster.bootstrap()).split_whitespace())
        .current_dir(dir.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    cluster.state().generator = Some(Pid::from_child(&child));
    let output = child.wait_with_output().expect("the binary ends");
    // Print diagnostics, which the test harness shows if the test fails.
    let brokers = cluster.state().brokers;
    println!("{}{}\n{brokers:?}", String::from_utf8_lossy(&output.stderr), output.status);
    let report: Value = serde_json::from_slice(&output.stdout).expect("a report");
    for key in ["check", "validity", "failover", "events", "slo", "points"] {
        println!("{key}: {}", report[key]);
    }
    Run { exit_code: output.status.code().expect("an exit code") as u8, report, brokers }
}

impl Run {
    /// The value at a path such as `per_broker.0.id`.
    #[track_caller]
    pub(super) fn get(&self, path: &str) -> &Value {
        let Some(value) = self.report.pointer(&format!("/{}", path.replace('.', "/"))) else {
            panic!("the report has no {path}")
        };
        value
    }

    #[track_caller]
    pub(super) fn number(&self, path: &str) -> f64 {
        self.get(path).as_f64().expect(path)
    }

    #[track_caller]
    pub(super) fn assert_at_least(&self, path: &str, bound: f64) {
        let value = self.number(path);
        assert!(value >= bound, "{path} is {value}, expected at least {bound}");
    }

    /// Checks that the brokers accepted every scheduled record once, and that the report agrees with them.
    #[track_caller]
    pub(super) fn assert_delivered(&self, scheduled: u64) {
        let accepted: u64 = self.brokers.iter().map(|broker| broker.records).sum();
        // A run starts by writing one record to each partition.
        assert_eq!(accepted, scheduled + BROKERS as u64);
        assert_eq!([self.get("check.sent"), self.get("check.acked")], [accepted; 2]);
        assert_eq!(self.get("check.verdict"), "passed");
    }

    pub(super) fn events(&self, kind: &str) -> Vec<&Value> {
        self.get("events").as_array().expect("a list").iter().filter(|event| event["kind"] == kind).collect()
    }
}
