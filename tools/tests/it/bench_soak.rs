//! Long benchmark runs: interim reports, hangups, live metrics and resource limits.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use report::RunReport;
use rustix::process::{Pid, Signal, kill_process};

use crate::bench_dir::directory;
use crate::brokers::ringlog;
use crate::harness::Broker;

const BENCH: &str =
    "bench --rate 200 --warmup 0s --duration 8h --report-interval 500ms --data data --out run";

/// A benchmark that is killed when the test ends.
struct Soak<'a> {
    child: Child,
    dir: &'a Path,
}

impl<'a> Soak<'a> {
    /// Runs a shell script in which `BENCH` stands for the benchmark. Its output goes to closed pipes unless redirected.
    fn start(dir: &'a Path, script: &str) -> Soak<'a> {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            &script.replace("BENCH", &format!("\"$0\" {BENCH}")),
            env!("CARGO_BIN_EXE_ringlog"),
        ]);
        let mut child =
            command.current_dir(dir).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        (child.stdout, child.stderr) = (None, None);
        Soak { child, dir }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.join("log")).unwrap_or_default()
    }

    fn report(&self) -> Option<RunReport> {
        report::run::read(&self.dir.join("run")).ok().map(|run| run.document)
    }

    #[track_caller]
    fn wait_for<T>(&mut self, probe: impl Fn(&mut Self) -> Option<T>) -> T {
        let deadline = Instant::now() + Duration::from_secs(120);
        loop {
            let exit = self.child.try_wait().unwrap();
            if let Some(found) = probe(self) {
                return found;
            }
            assert!(exit.is_none() && Instant::now() < deadline, "{exit:?}: {}", self.log());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    #[track_caller]
    fn wait_for_records(&mut self, more_than: u64) -> u64 {
        self.wait_for(|soak| Some(soak.report()?.throughput.records).filter(|records| *records > more_than))
    }

    fn exit_code(&mut self) -> Option<i32> {
        self.wait_for(|soak| soak.child.try_wait().unwrap()).code()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }
}

impl Drop for Soak<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_run_under_nohup_can_be_monitored_and_leaves_a_report_when_killed() {
    let dir = directory();
    let script = "ulimit -Sn 64; exec nohup BENCH --null --producers 80 --metrics-listen 0 2>log";
    let mut soak = Soak::start(dir.path(), script);
    let records = soak.wait_for_records(0);
    soak.signal(Signal::HUP);
    let records = soak.wait_for_records(records + 400);
    let log = soak.wait_for(|soak| Some(soak.log()).filter(|log| log.contains("/28800 s")));

    let address = log.lines().find_map(|line| line.strip_prefix("metrics http://")?.strip_suffix("/metrics"));
    let page = client::admin::get(address.unwrap(), "/metrics").unwrap();
    let produced = page.lines().find_map(|line| line.strip_prefix("ringlog_bench_produced_records_total "));
    assert!(produced.unwrap().parse::<u64>().unwrap() >= records, "{page}");

    assert_eq!(Soak::start(dir.path(), "exec BENCH --null 2>>log").exit_code(), Some(2));
    assert!(soak.log().contains("another benchmark is writing to run"), "{}", soak.log());

    soak.signal(Signal::KILL);
    assert_eq!(soak.exit_code(), None);
    let report = soak.report().unwrap();
    assert!(report.partial && report.throughput.records >= records && report.produce.response_us.is_some());
    assert_eq!(report.check.verdict, report::run::data::CheckVerdict::NotChecked);
}

#[test]
fn a_hangup_with_closed_output_finishes_the_report_and_deletes_the_topics() {
    let (dir, broker) = (directory(), Broker::start_on("0", &[]));
    let address = broker.addr().to_string();
    let script = format!("exec env --default-signal=HUP BENCH --topics 2 -b {address} --broker-admin none");
    let mut soak = Soak::start(dir.path(), &script);
    soak.wait_for_records(0);
    soak.signal(Signal::HUP);
    assert_eq!(soak.exit_code(), Some(130));
    assert_eq!(soak.report().unwrap().partial_reason().as_deref(), Some("interrupted"));
    assert!(!ringlog(&address, "topic list", "").contains("ringlog-bench"));
}

#[test]
fn a_run_stops_cleanly_when_free_space_runs_out() {
    let dir = directory();
    let link = |target: &str| {
        std::os::unix::fs::symlink(target, dir.path().join("next")).unwrap();
        fs::rename(dir.path().join("next"), dir.path().join("data")).unwrap();
    };
    fs::create_dir(dir.path().join("disk")).unwrap();
    link("disk");
    let mut soak = Soak::start(dir.path(), "exec BENCH --min-free 1MiB 2>log");
    soak.wait_for_records(0);
    // procfs has no free blocks, so this looks like a full disk without filling the real one.
    link("/proc");
    assert_eq!(soak.exit_code(), Some(3), "{}", soak.log());
    let report = soak.report().unwrap();
    assert!(report.partial && report.validity.reasons.iter().any(|reason| reason.contains("--min-free")));
}
