//! Tests series of runs: the same load at several rates.

use std::process::Command;

use crate::bench_dir::directory;

#[test]
fn search_and_curve_write_one_document_and_a_directory_per_rate() {
    let dir = directory();
    let run = |question: &[&str]| {
        let out = dir.path().join(question[0]);
        let output = Command::new(env!("CARGO_BIN_EXE_ringlog"))
            .arg("bench")
            .args(question)
            .args(["--null", "--warmup", "100ms", "--duration", "300ms", "--record-size", "100", "--out"])
            .arg(&out)
            .output()
            .expect("the binary runs");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        let curve = std::fs::read(out.join("curve.json")).unwrap_or_else(|e| panic!("{e}: {said}"));
        let curve: serde_json::Value = serde_json::from_slice(&curve).expect("json");
        let points = curve["points"].as_array().expect("a list").clone();
        for point in &points {
            assert!(
                out.join(point["run"].as_str().expect("a name")).join("report.json").is_file(),
                "{point}"
            );
        }
        (output, curve, points)
    };
    // On a machine that is busy with other tests, every rate may violate the latency limit (exit code 99), or the
    // generator or steal time may leave it open (6).
    let (output, curve, points) =
        run(&["search", "--slo", "p50<1s", "--tolerance", "30%", "--steps", "3", "--repeats", "1"]);
    let has_passed = points.iter().any(|point| point["held"] == true);
    let is_open =
        points.iter().any(|point| point["stopped_by"] == "generator" || point["stopped_by"] == "host");
    let codes: &[i32] = match (has_passed, is_open) {
        (true, _) => &[0],
        (false, true) => &[6, 99],
        (false, false) => &[99],
    };
    assert!(output.status.code().is_some_and(|code| codes.contains(&code)), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).ends_with("search/index.html\n"), "{output:?}");
    assert!((1..=3).contains(&points.len()) && curve["kind"] == "search");
    assert_eq!(points[0]["slo"].as_array().map(Vec::len), Some(1), "the default limit does not apply");
    assert!(curve["max_records_per_s"].as_f64().is_some_and(|n| n > 1_000.0), "{curve}");
    assert!(curve["found"]["sentence"].as_str().is_some_and(|text| !text.is_empty()), "{curve}");

    let workload = dir.path().join("plan.toml");
    std::fs::write(&workload, "rate-plan = '9 for 1s'").expect("a workload");
    let (output, curve, points) = run(&[
        "curve",
        "--rates",
        "1000,2000",
        "--repeats",
        "2",
        "--workload",
        workload.to_str().expect("UTF-8"),
    ]);
    assert_eq!(output.status.code(), Some(0));
    assert_eq!((points.len(), &points[1]["records_per_s"]), (2, &2000.0.into()));
    assert_eq!(curve["ignored_rate_plan"], "9 for 1s");
    assert!(String::from_utf8_lossy(&output.stdout).contains("rate plan was ignored"), "{output:?}");
    assert_eq!(curve["found"], serde_json::Value::Null);
}
