//! Tests `server.read_only` and `ringlog cluster recover` on the only surviving broker of three.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use crate::brokers::{Broker, SECRET, ports, ringlog};
use crate::harness::directory;

/// Runs `ringlog cluster recover` on broker 1, and returns its exit code and all its output.
fn recover(dir: &Path, flags: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.args(["cluster", "recover", "--data"]).arg(dir.join("broker-1")).args(flags);

    let output = command.output().expect("it runs");
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.code().expect("it exits"), text)
}

/// Starts one voter for each of the inter-broker ports `between`.
fn start_voters(dir: &Path, between: &[u16], security: &[String]) -> Vec<Broker> {
    let voters: Vec<String> = (1..).zip(between).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let start = |(id, port): (usize, &u16)| {
        let cluster =
            [format!("interbroker.listen={port}"), format!("controller.quorum.voters={}", voters.join(","))];
        Broker::start_with(dir, id, 0, &[&cluster, security].concat())
    };

    let brokers: Vec<Broker> = (1..).zip(between).map(start).collect();
    brokers.iter().for_each(|broker| broker.until_said("ready BROKERS=", 1));
    brokers
}

#[test]
fn recovery_is_refused_while_a_voter_runs_but_not_for_other_programs_on_its_address() {
    for kind in ["plaintext", "secret", "tls"] {
        let security = |dir: &Path, secret: &str| match kind {
            "plaintext" => Vec::new(),
            "secret" => vec![format!("interbroker.secret={secret}")],
            _ => {
                let keys = dir.display();
                ringlog("127.0.0.1:1", &format!("cluster certs --out {keys} --host 127.0.0.1"), "");
                vec![
                    format!("interbroker.ssl.keystore.location={keys}/127.0.0.1.pem"),
                    format!("interbroker.ssl.truststore.location={keys}/ca.pem"),
                ]
            }
        };
        let dir = directory();
        let between = ports::<3>();
        let own = security(dir.path(), SECRET);
        let mut flags = vec!["--yes"];
        flags.extend(own.iter().flat_map(|setting| ["--set", setting]));

        let mut brokers = start_voters(dir.path(), &between, &own);
        brokers[0].kill();
        brokers[2].kill();
        let (code, shown) = recover(dir.path(), &flags);
        assert!(code == 3 && shown.contains("broker 2 is running"), "{kind}: {code}: {shown}");

        // The command may lack the credentials, and --lost may omit the voter that runs.
        let (code, shown) = recover(dir.path(), &["--lost", "3", "--yes"]);
        assert!(code == 3 && shown.contains("broker 2 "), "{kind}: {code}: {shown}");
        assert!(!dir.path().join("broker-1/meta/recovery").exists());

        drop(brokers);
        let other_dir = directory();
        let other = security(other_dir.path(), "known only to the other cluster");
        let _other_cluster = start_voters(other_dir.path(), &between[1..2], &other);
        let _silent_program = TcpListener::bind(("127.0.0.1", between[2])).expect("the port is free");
        let (code, shown) = recover(dir.path(), &flags);
        assert_eq!(code, 0, "{kind}: {shown}");
    }
}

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
    let recover = |flags: &[&str]| recover(dir.path(), flags);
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

    let (code, shown) = recover(&[]);
    assert!(code == 2 && shown.contains("(--lost): 2, 3"), "{code}: {shown}");
    assert!(shown.contains("may lose acknowledged records: 1"), "a stale ISR proves nothing: {shown}");
    assert_eq!(recover(&["--dry-run", "--yes"]).0, 0);
    assert_eq!(recover(&["--lost", "1", "--yes"]).0, 3);
    assert!(!data.join("meta/recovery").exists());

    assert_eq!(recover(&["--yes"]).0, 0);
    std::fs::remove_dir_all(dir.path().join("broker-2")).expect("it exists");
    let (recovered, replacement) = (start(1, false), start(2, false));
    recovered.until_said("ready BROKERS=", 3);
    replacement.until_said("ready BROKERS=", 2);
    assert_eq!(ringlog(&survivor, "consume -t orders --exit", ""), "first\n");
}
