//! Tests `server.read_only` and `ringlog cluster recover` on the only surviving broker of three.

use std::process::Command;

use crate::brokers::{Broker, ports, ringlog};
use crate::harness::directory;

#[test]
fn last_broker_serves_reads_recovers_after_confirmation_and_accepts_a_replacement() {
    let (dir, [a, b, c, d, e, f]) = (directory(), ports::<6>());
    let start = |id: usize, read_only: bool| {
        let settings = [
            format!("interbroker.listen={}", [a, b, c][id - 1]),
            format!("controller.quorum.voters=1@127.0.0.1:{a},2@127.0.0.1:{b},3@127.0.0.1:{c}"),
            format!("server.read_only={read_only}"),
        ];
        Broker::start_with(dir.path(), id, [d, e, f][id - 1], &settings)
    };
    let data = dir.path().join("broker-1");
    let recover = |flags: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output =
            command.args(["cluster", "recover", "--data"]).arg(&data).args(flags).output().expect("it runs");
        (output.status.code().expect("it exits"), String::from_utf8(output.stdout).expect("text"))
    };
    let (survivor, brokers) = (format!("127.0.0.1:{d}"), [1, 2, 3].map(|id| start(id, false)));
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    ringlog(&survivor, "topic create orders -p 1 -r 3 -c min.insync.replicas=3", "");
    ringlog(&survivor, "produce -t orders", "first\n");
    assert_eq!(recover(&["--yes"]).0, 3, "the broker is running");
    drop(brokers);

    let read_only = start(1, true);
    read_only.until_said("ready BROKERS=", 2);
    assert_eq!(ringlog(&survivor, "consume -t orders --exit", ""), "first\n");
    read_only.stop();
    assert!(!data.join("clean").exists(), "the cluster has yet to learn of the crash");

    let ballot = || std::fs::read(data.join("meta/quorum")).expect("a voter has one");
    let before = ballot();
    let (code, shown) = recover(&[]);
    assert!(code == 2 && shown.contains("(--lost): 2, 3"), "{code}: {shown}");
    assert_eq!(recover(&["--dry-run", "--yes"]).0, 0);
    assert_eq!(recover(&["--lost", "1", "--yes"]).0, 3);
    assert_eq!(ballot(), before);

    assert_eq!(recover(&["--yes"]).0, 0);
    std::fs::remove_dir_all(dir.path().join("broker-2")).expect("it exists");
    let (recovered, replacement) = (start(1, false), start(2, false));
    recovered.until_said("ready BROKERS=", 3);
    replacement.until_said("ready BROKERS=", 2);
    assert_eq!(ringlog(&survivor, "consume -t orders --exit", ""), "first\n");
}
