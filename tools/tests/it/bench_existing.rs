//! `ringlog bench --existing-topic` keeps the topic's records.

use std::path::Path;
use std::process::{Command, Output};

use crate::bench_dir::directory;
use crate::brokers::{Broker, ports};

fn run(dir: &Path, port: u16, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(line.split(' ')).arg(format!("--brokers=127.0.0.1:{port}"));
    command.current_dir(dir).output().unwrap()
}

#[test]
fn a_keyed_load_is_refused_only_on_a_compacted_topic() {
    let (dir, [port]) = (directory(), ports());
    let broker = Broker::start_with(dir.path(), 1, port, &[]);
    broker.until_said("ready BROKERS", 1);
    let ringlog = |line: &str| run(dir.path(), port, line);
    let load = "bench --existing-topic --keys 4 --rate 100 --warmup 0 --duration 300ms --out report";
    for (policy, codes) in [("compact", &[1][..]), ("delete", &[0, 6])] {
        assert!(ringlog(&format!("topic create {policy} --config cleanup.policy={policy}")).status.success());
        let output = ringlog(&format!("{load} --topic {policy}"));
        assert!(codes.contains(&output.status.code().unwrap()), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("is compacted"), policy == "compact");
    }
}

#[test]
fn records_deleted_by_the_topics_retention_are_not_counted_as_lost() {
    let (dir, [port]) = (directory(), ports());
    let broker = Broker::start_with(dir.path(), 1, port, &["log.retention.check.interval.ms=20".to_owned()]);
    broker.until_said("ready BROKERS", 1);
    let ringlog = |line: &str| run(dir.path(), port, line);
    assert!(
        ringlog("topic create t --config retention.bytes=1 --config segment.bytes=1048576").status.success()
    );
    let output = ringlog(
        "bench --existing-topic --topic t --mode produce --mb-rate 4 --warmup 0 --bytes 6MB --out report --json",
    );
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let check = &report["check"];
    assert!(check["lost"] == 0 && check["expired"].as_u64() > Some(0), "{check}");
}

#[test]
fn deleted_records_count_as_lost_if_the_topic_never_reached_retention_bytes() {
    let (dir, [port]) = (directory(), ports());
    let broker = Broker::start_with(dir.path(), 1, port, &[]);
    broker.until_said("ready BROKERS", 1);
    let path = dir.path();
    let ringlog = |line: &str| run(path, port, line);
    assert!(ringlog("topic create t --config retention.bytes=1000000000").status.success());
    let load =
        "bench --existing-topic --topic t --mode produce --rate 100 --warmup 0 --duration 3s --out report";
    let output = std::thread::scope(|scope| {
        let bench = scope.spawn(|| ringlog(load));
        while !bench.is_finished() {
            assert!(ringlog("topic alter t --delete-records-before end -y").status.success());
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        bench.join().unwrap()
    });
    assert_eq!(output.status.code(), Some(5), "{output:?}");
}
