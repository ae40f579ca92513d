//! End-to-end test of `ringlog bench versus ringlog`, which compares two identical brokers under a tiny load.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Output};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// A comparison suite with one tiny workload, and limits that end each run quickly.
const LAB: &str = r#"
[rule]
window = "250ms"
tolerance = 0.5
warm-max = "1s"
quiet-max = "250ms"
dirty-max = "64MiB"
slot-bytes = "1GiB"

[figure.throughput]
label = "throughput"
unit = "MB/s"
better = "higher"
path = "throughput.mb_per_s"

[[row]]
name = "tiny"
title = "The same beside the same"
workload = "tiny"
theirs = "flushed"
quick = true
figures = ["throughput"]

[[row]]
name = "relaxed"
title = "Flushed beside relaxed"
workload = "tiny"
figures = ["throughput"]
[row.beside]
mode = "relaxed"
"#;

const WORKLOAD: &str = "mode = 'produce'\npartitions = 2\nproducers = 1\nrate = 500\nrecord-size = '1KiB'\n";

fn lab(dir: &Path) {
    let peers = Path::new(env!("CARGO_MANIFEST_DIR")).join("../perf/peers/ringlog.toml");
    for folder in ["lab/peers", "lab/workloads"] {
        fs::create_dir_all(dir.join(folder)).expect("a folder");
    }
    fs::copy(peers, dir.join("lab/peers/ringlog.toml")).expect("our own description");
    fs::write(dir.join("lab/versus.toml"), LAB).expect("the rows");
    fs::write(dir.join("lab/workloads/tiny.toml"), WORKLOAD).expect("the workload");
}

fn command(dir: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["bench", "versus", "ringlog", "--pairs", "2", "--duration", "500ms"]);
    for name in ["lab", "data", "out"] {
        command.arg(format!("--{name}")).arg(dir.join(name));
    }
    command.args(args);
    command
}

fn versus(dir: &Path, args: &[&str]) -> Output {
    let output = command(dir, args).output().expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{said}");
    output
}

fn document(dir: &Path) -> serde_json::Value {
    let text = fs::read_to_string(dir.join("out/versus.json")).expect("versus.json");
    serde_json::from_str(&text).expect("json")
}

#[test]
fn runs_of_identical_brokers_are_interleaved_and_a_finished_suite_row_is_kept() {
    let place = crate::harness::directory();
    let dir = place.path();
    lab(dir);
    versus(dir, &["--quick", "--label", "commit=a1b2c3d"]);
    let first = document(dir);
    let row = &first["rows"][0];
    let order: Vec<&str> = row["slots"]
        .as_array()
        .expect("slots")
        .iter()
        .map(|slot| slot["side"].as_str().expect("a side"))
        .collect();
    assert_eq!(order, ["ours", "theirs", "theirs", "ours"]);
    for slot in row["slots"].as_array().expect("slots") {
        assert!(slot["values"]["throughput"].as_f64().is_some_and(|mb| mb > 0.0), "{slot}");
        assert!(slot["warm_up"]["windows"].as_array().is_some_and(|windows| !windows.is_empty()), "{slot}");
        let folder = dir.join("out").join(slot["folder"].as_str().expect("a folder"));
        for file in ["report.json", "latency.hlog"] {
            assert!(folder.join(file).is_file(), "{}: {file}", folder.display());
        }
        let report = fs::read_to_string(folder.join("report.json")).expect("a report");
        let report: serde_json::Value = serde_json::from_str(&report).expect("json");
        assert!(report["broker"]["cpu_seconds"].is_f64(), "its broker's process was watched");
        assert_eq!(report["labels"]["commit"], "a1b2c3d");
        let command = report["command_line"].as_str().expect("a command");
        assert!(
            command.contains("--brokers 127.0.0.1:") && !command.contains("--broker-warmup"),
            "{command}"
        );
    }
    let ratio = &row["results"][0]["times_better"];
    assert_eq!((&ratio["pairs"], &ratio["left_out"]), (&2.into(), &0.into()), "{ratio}");
    assert_eq!(first["brokers"].as_array().map(Vec::len), Some(2));
    assert!(
        fs::read_to_string(dir.join("out/table.md")).expect("the table").contains("The same beside the same")
    );
    assert_eq!(fs::read_dir(dir.join("data/versus")).expect("data").count(), 0, "their data is gone");

    versus(dir, &["--full"]);
    let second = document(dir);
    for key in ["slots", "results", "started_unix_ms"] {
        assert_eq!(second["rows"][0][key], first["rows"][0][key], "the finished row was not measured again");
    }
    assert_eq!(first["rows"][0]["unpinned"], serde_json::json!([]), "--quick has no run without pinning");
    for row in second["rows"].as_array().expect("rows") {
        let free = row["unpinned"].as_array().expect("slots");
        let sides: Vec<&str> = free.iter().filter_map(|slot| slot["side"].as_str()).collect();
        assert_eq!(sides, ["ours", "theirs"], "{}", row["name"]);
        let folder = dir.join("out").join(free[0]["folder"].as_str().expect("a folder"));
        let report = fs::read_to_string(folder.join("report.json")).expect("a report");
        assert!(
            report.contains("--unpinned") && !report.contains("\"load.core\""),
            "the generator has no CPU"
        );
    }
    assert_eq!(second["rows"][1]["theirs"]["mode"], "relaxed");
    assert_eq!(second["rows"][1]["slots"].as_array().map(Vec::len), Some(4));
}

#[test]
fn suite_rows_with_the_same_load_share_their_runs() {
    let place = crate::harness::directory();
    let dir = place.path();
    lab(dir);
    versus(dir, &["--row", "tiny", "--row", "relaxed"]);
    let document = document(dir);
    let [tiny, relaxed] = [0, 1].map(|row| document["rows"][row]["slots"].as_array().expect("slots").clone());
    let folders = |slots: &[serde_json::Value], side: &str| -> Vec<String> {
        let of = slots.iter().filter(|slot| slot["side"] == side);
        of.map(|slot| slot["folder"].as_str().expect("a folder").to_string()).collect()
    };
    assert_eq!(folders(&tiny, "ours"), ["tiny/01-ours", "tiny/02-ours"]);
    assert_eq!(folders(&relaxed, "ours"), folders(&tiny, "ours"), "our load ran once for both rows");
    assert_eq!(folders(&relaxed, "theirs"), ["relaxed/01-theirs", "relaxed/02-theirs"]);
    let slot = |side: &str, pair: u64| {
        tiny.iter().find(|slot| slot["side"] == side && slot["pair"] == pair).expect("a slot")
    };
    let settled = slot("theirs", 1)["verdict"] == "valid" && slot("theirs", 1)["warm_up"]["end"] == "agreed";
    assert_eq!(
        slot("theirs", 2)["warm_up"]["before"].is_object(),
        settled,
        "the same broker ran this load before"
    );
    assert!(slot("ours", 2)["warm_up"]["before"].is_null(), "a restarted broker has no warm-up reference");
    let measured = tiny[0]["time"]["measured_s"].as_f64().expect("its window");
    assert!(measured > 0.0 && relaxed[0]["time"]["warm_s"].is_f64(), "each slot says where its time went");
}

/// Returns the processes that have `dir` and `word` in their command line.
fn processes(dir: &Path, word: &str) -> Vec<Pid> {
    let matching = |entry: fs::DirEntry| {
        let line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        (line.contains(dir.to_str()?) && line.contains(word)).then_some(pid)
    };
    fs::read_dir("/proc").expect("/proc").flatten().filter_map(matching).collect()
}

fn wait_for(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A comparison in a directory. A failed test leaves none of its processes behind.
struct RunningComparison<'a>(Child, &'a Path);

impl Drop for RunningComparison<'_> {
    fn drop(&mut self) {
        for pid in processes(self.1, "ringlog") {
            let _ = kill_process(pid, Signal::KILL);
        }
        let _ = self.0.wait();
    }
}

#[test]
fn a_killed_comparison_leaves_no_process_and_resumes_after_its_last_finished_run() {
    let place = crate::harness::directory();
    let dir = place.path();
    lab(dir);
    let args = ["--workload", "tiny", "--warmup", "2s"];
    let mut running = RunningComparison(command(dir, &args).spawn().expect("the binary runs"), dir);
    wait_for("the second run", || dir.join("out/tiny-flushed/01-theirs").exists());
    assert_eq!(processes(dir, "\0serve\0").len(), 1, "the idle system is stopped");
    assert_eq!(processes(dir, "01-theirs"), [], "the load runs in the comparison's own process");
    running.0.kill().expect("the comparison is running");
    wait_for("the broker to end", || processes(dir, "ringlog").is_empty());
    let before = document(dir)["rows"][0]["slots"].clone();
    assert_eq!(before.as_array().map(Vec::len), Some(1));

    let refused = command(dir, &args).args(["--rate", "7"]).output().expect("the binary runs");
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("another workload"));
    assert!(String::from_utf8_lossy(&versus(dir, &args).stderr).contains("kept    1 of 4 runs"));
    let after = &document(dir)["rows"][0]["slots"];
    assert_eq!((&after[0], after.as_array().map(Vec::len)), (&before[0], Some(4)));
}

#[test]
fn a_run_that_loses_its_broker_is_repeated_on_a_new_one() {
    let place = crate::harness::directory();
    let dir = place.path();
    lab(dir);
    let args = ["--workload", "tiny", "--warmup", "2s", "--broker-warmup", "0s"];
    let mut running = RunningComparison(command(dir, &args).spawn().expect("the binary runs"), dir);

    wait_for("the first run", || dir.join("out/tiny-flushed/01-ours").exists());
    kill_process(processes(dir, "\0serve\0")[0], Signal::KILL).expect("the broker is running");
    assert!(running.0.wait().expect("the comparison ends").success());

    let document = document(dir);
    let slots = document["rows"][0]["slots"].as_array().expect("slots");
    assert_eq!(slots.iter().map(|slot| &slot["tries"]).collect::<Vec<_>>(), [2, 1, 1, 1]);
}

#[test]
fn varying_the_binary_gives_a_row_for_each_build_and_warms_up_both_systems() {
    let place = crate::harness::directory();
    let (dir, exe) = (place.path(), env!("CARGO_BIN_EXE_ringlog"));
    lab(dir);
    let builds = ["old", "new"].map(|name| dir.join(name).display().to_string());
    for build in &builds {
        fs::write(build, format!("#!/bin/sh\necho \"$1\" >> {build}.calls\nexec {exe} \"$@\"\n"))
            .expect("a script");
        fs::set_permissions(build, std::os::unix::fs::PermissionsExt::from_mode(0o755)).expect("executable");
    }

    versus(dir, &["--vary", &format!("binary={}", builds.join(",")), "--broker-warmup", "1s"]);
    let document = document(dir);
    for (index, build) in builds.iter().enumerate() {
        assert_eq!(document["rows"][index]["varied"], serde_json::json!(["binary", build]));
        assert!(fs::read_to_string(format!("{build}.calls")).expect("calls").contains("serve"), "{build}");
        assert_eq!(document["brokers"][index]["warm_s"], 1.0);
    }
}
