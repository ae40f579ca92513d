//! `ringlog bench --existing-topic` keeps the topic's records.

use std::process::Command;

use crate::brokers::{Broker, ports};
use crate::place::directory;

#[test]
fn a_keyed_load_is_refused_only_on_a_compacted_topic() {
    let (dir, [port]) = (directory(), ports());
    let broker = Broker::start_with(dir.path(), 1, port, &[]);
    broker.until_said("ready BROKERS", 1);
    let ringlog = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.args(line.split(' ')).arg(format!("--brokers=127.0.0.1:{port}"));
        command.current_dir(dir.path()).output().unwrap()
    };
    let load = "bench --existing-topic --keys 4 --rate 100 --warmup 0 --duration 300ms --out report";
    for (policy, codes) in [("compact", &[1][..]), ("delete", &[0, 6])] {
        assert!(ringlog(&format!("topic create {policy} --config cleanup.policy={policy}")).status.success());
        let output = ringlog(&format!("{load} --topic {policy}"));
        assert!(codes.contains(&output.status.code().unwrap()), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("is compacted"), policy == "compact");
    }
}
