//! Tests `ringlog bench self-check` with a tiny load: a broker pause must appear in the latencies at its full length.

use std::process::Command;

fn proof(args: &[&str]) -> (serde_json::Value, Option<i32>) {
    let dir = crate::harness::directory();
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["bench", "self-check", "--json", "--data"])
        .arg(dir.path())
        .args(args)
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 1)), "{:?} {said}", output.status);
    assert_eq!(std::fs::read_dir(dir.path()).expect("the directory").count(), 0, "the data is gone");
    (serde_json::from_slice(&output.stdout).expect("json"), output.status.code())
}

fn number(value: &serde_json::Value, key: &str) -> f64 {
    value[key].as_f64().unwrap_or_else(|| panic!("{key} of {value}"))
}

/// A busy machine can only increase latency, so this test checks the lower bounds, which hold on every run. The upper
/// bound depends on the machine. The unit test of `self_check::arithmetic` checks that bound on a virtual clock, and
/// `.ci/long` checks it with a release build.
#[test]
fn pause_is_never_understated_and_the_verdict_matches_the_figures() {
    let (proof, code) = proof(&["--rate", "3000", "--duration", "5s", "--stop", "500ms"]);
    assert!(number(&proof, "max_us") >= number(&proof, "stop_s") * 1e6, "{proof}");
    let rows = proof["rows"].as_array().expect("rows");
    assert_eq!(rows.len(), 2, "{proof}");
    let ratios = || rows.iter().map(|row| number(row, "planned_send_us") / number(row, "demanded_us"));
    assert!(ratios().all(|ratio| ratio >= 0.98), "{proof}");
    let p99 = &rows[0];
    assert!(number(p99, "averaged_us") < 0.9 * number(p99, "planned_send_us"), "{proof}");
    assert!(number(p99, "actual_send_us") < number(p99, "planned_send_us"), "{proof}");
    let holds = ratios().all(|ratio| ratio <= 1.02);
    assert_eq!((proof["holds"].as_bool(), code), (Some(holds), Some(i32::from(!holds))), "{proof}");
}

#[test]
fn pause_too_short_to_affect_p99_is_rejected() {
    let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .args(["bench", "self-check", "--duration", "200s", "--stop", "1s"])
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{said}");
    assert!(said.contains("too short to affect p99"), "{said}");
}
