//! Tests how the `ringlog` binary finds sustainable rates and compares them.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::bench_dir::directory;

/// The exit code and standard output.
fn ringlog(dir: &Path, line: &str) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .current_dir(dir)
        .args(line.split_whitespace())
        .output()
        .unwrap();
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    (output.status.code().unwrap(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn slow_consumers_and_violated_slos_are_not_sustainable_and_curves_can_be_compared() {
    let dir = directory();
    let run = |line: &str| ringlog(dir.path(), line);
    let curve = |options| {
        run(&format!("bench curve --unpinned --warmup 0s --duration 1s --arrivals fixed {options}"))
    };
    assert_eq!(
        curve("--rates 200 --workload queue --consumers 1 --processing-time 15ms --data data --out queue").0,
        0
    );
    let (code, text) = curve("--rates 200 --null --slo end_to_end_us.p75<1us --out slo");
    assert_eq!(code, 99, "{text}");

    let (code, json) = run("report compare workers=queue slo/curve.json --json --html page.html");
    let document: Value = serde_json::from_str(&json).unwrap();
    let (queue, slo) = (&document["systems"][0], &document["systems"][1]);
    assert!(code == 0 && document["kind"] == "capacity" && queue["name"] == "workers", "{json}");
    assert!(queue["points"][0]["held"] == false && slo["points"][0]["held"] == false, "{json}");
    assert!(slo["points"][0]["other_end_to_end_us"]["p75"].is_f64(), "{json}");
    assert!(dir.path().join("page.html").is_file());
    assert!(run("report compare queue").1.contains("Highest sustainable rate"));
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (code, _) =
        run(&format!("bench -b {} --broker-pid {} --out pids", listener.local_addr().unwrap(), u32::MAX));
    assert_eq!(code, 2, "a missing process would count as using no CPU");
    assert!(run("report compare queue slo --overlay").1.contains("Compared results"));
    assert_eq!(run("report compare queue/01").0, 2);
    assert_eq!(run("report compare queue missing/curve.json").0, 2);
}
