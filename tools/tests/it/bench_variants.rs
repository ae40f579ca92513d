//! Tests `ringlog bench` with transactions and with TLS.

use std::process::Command;

use serde_json::Value;

use crate::bench::{bench_with, is_clean};
use crate::bench_dir::directory;

/// Runs a short benchmark, asserts that every record was read back, and returns the report.
#[track_caller]
fn checked(flags: &str) -> Value {
    let line = format!("--warmup 0 --duration 500ms --producers 2 --partitions 3 {flags}");
    let dir = directory();
    std::fs::create_dir(dir.path().join("data")).unwrap();
    let (_, report) = bench_with(dir.path(), &line.split(' ').collect::<Vec<_>>());
    is_clean(&report);
    report
}

#[test]
fn transactions_contain_the_requested_number_of_records() {
    let report = checked("--transactional 40 --depth 5 --bytes 1GiB");
    let transactions = &report["transactions"];
    assert_eq!(transactions["protocol"], 2);
    assert_eq!(
        transactions["records"].as_u64(),
        transactions["commits"].as_u64().map(|commits| commits * 40)
    );
    assert!(report["command_line"].as_str().unwrap().contains("--transactional 40"));
}

#[test]
fn bench_falls_back_to_transaction_protocol_version_1() {
    use wire::update_features::{FeatureUpdate, Request, Response};
    const SAFE_DOWNGRADE: i8 = 2;
    let broker = crate::harness::Broker::start(&[]);
    let address = broker.addr().to_string();
    let mut client = client::Client::connect(&address, &Default::default()).unwrap();
    let update = FeatureUpdate {
        feature: "transaction.version",
        max_version_level: 1,
        upgrade_type: SAFE_DOWNGRADE,
        ..Default::default()
    };
    let answer: Response<'_> =
        client.call(&Request { feature_updates: vec![update], ..Default::default() }).unwrap();
    assert_eq!(answer.error_code, wire::ErrorCode::None);
    // The long linger ensures that no batch fills up before its transaction ends.
    let report =
        checked(&format!("--brokers {address} --transactional 10ms --rate 500 --keys 9 --linger 1h"));
    assert_eq!(
        (&report["transactions"]["protocol"], &report["load"]["transaction"]),
        (&1.into(), &"10ms".into())
    );
}

#[test]
fn batches_larger_than_any_buffer_pass_through_tls() {
    let report = checked("--tls --depth 5 --batch-size 900KiB --bytes 12MiB");
    assert_eq!(
        (&report["load"]["security"], &report["durability"]["mode"]),
        (&"SSL".into(), &"flushed".into())
    );
}

#[test]
fn incompatible_options_are_rejected() {
    let dir = crate::harness::directory();
    for (flags, says) in [
        ("--transactional --acks 1", "--acks all"),
        ("--transactional 0", "at least one record"),
        ("--transactional 5m", "at most 30 s"),
        ("--tls --null", "null broker does not support"),
        ("--transactional --null", "null broker does not support"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output =
            command.arg("bench").args(flags.split(' ')).arg("--out").arg(dir.path()).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(says), "{flags}: {said}");
    }
}
