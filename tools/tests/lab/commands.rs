//! Tests the benchmark commands outside a checkout: built-in workloads, interleaved comparisons and advice after
//! invalid runs.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::bench_dir::{Place, directory};

/// Runs `ringlog` in `place`, with its `home` subdirectory as `XDG_DATA_HOME`.
fn ringlog(place: &Place, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ringlog"))
        .current_dir(place.path())
        .env("XDG_DATA_HOME", place.path().join("home"))
        .args(args)
        .output()
        .expect("the binary runs")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn json(path: &Path) -> Value {
    let text = fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    serde_json::from_str(&text).expect("JSON")
}

/// Options for short runs that put little load on the disk, followed by the options for a series of runs.
const SHORT: [&str; 8] =
    ["--warmup", "0s", "--duration", "250ms", "--record-size", "100", "--quiet-max", "0s"];

#[test]
fn built_in_workload_runs_by_name_in_an_empty_directory() {
    let place = directory();
    let output = ringlog(
        &place,
        &["bench", "--workload", "depth1", "--warmup", "100ms", "--duration", "300ms", "--bytes", "50MB"],
    );
    let said = text(&output.stdout);
    assert!(matches!(output.status.code(), Some(0 | 6)), "{said}{}", text(&output.stderr));
    let runs: Vec<_> = fs::read_dir(place.path().join("ringlog-runs")).expect("reports").collect();
    let run = runs[0].as_ref().expect("a run").path();
    assert_eq!((runs.len(), json(&run.join("report.json"))["workload"].as_str()), (1, Some("depth1")));
    assert!(said.contains("ringlog-runs/") && !place.path().join("perf").exists(), "{said}");
    assert_eq!(fs::read_dir(place.path().join("home/ringlog/data")).expect("its disk").count(), 0);
}

#[test]
fn the_built_in_workloads_are_listed_printed_and_suggested() {
    let place = directory();
    let list = text(&ringlog(&place, &["bench", "workloads", "--all"]).stdout);
    assert!(list.lines().count() >= 30 && list.contains("durable-16p "), "{list}");
    let one = ringlog(&place, &["bench", "workloads", "tail-20k"]).stdout;
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../perf/workloads/tail-20k.toml");
    assert_eq!(text(&one), fs::read_to_string(file).expect("a workload"));
    let typo = ringlog(&place, &["bench", "--workload", "durable16p"]);
    let said = text(&typo.stderr);
    assert!(typo.status.code() == Some(2) && said.contains("did you mean durable-16p?"), "{said}");
}

#[test]
fn versus_finds_broker_definitions_without_a_checkout() {
    let place = directory();
    let output = ringlog(&place, &["bench", "versus", "nobody"]);
    let said = text(&output.stderr);
    assert!(output.status.code() == Some(2) && said.contains("kafka, noida"), "{said}");
}

#[test]
fn comparing_two_settings_interleaves_runs_and_gives_a_verdict() {
    let place = directory();
    let command = ["bench", "compare", "partitions=2", "partitions=3 rate=900", "--null", "--rate", "1000"];
    let options = ["--pairs", "5", "--out", "out", "--html", "page.html"];
    let output = ringlog(&place, &[&command[..], &SHORT, &options].concat());
    let (said, noted) = (text(&output.stdout), text(&output.stderr));
    // Accept any verdict, because a busy machine can make either side look slower.
    assert!(matches!(output.status.code(), Some(0 | 6 | 10)), "{said}{noted}");
    assert!(said.starts_with("VERDICT  ") && said.contains("5 pairs, interleaved"), "{said}{noted}");
    let document = json(&place.path().join("out/comparison.json"));
    assert_eq!(document["a"]["label"], "partitions=2");
    assert_eq!(document["b"]["label"], "partitions=3 rate=900");
    for (side, runs) in [("a", ["01", "04", "05", "08", "09"]), ("b", ["02", "03", "06", "07", "10"])] {
        for run in runs {
            let report = json(&place.path().join(format!("out/{side}/{run}/report.json")));
            assert_eq!(report["load"]["partitions"], if side == "a" { 2 } else { 3 }, "{side}/{run}");
        }
    }
    let page = fs::read_to_string(place.path().join("page.html")).expect("a page");
    assert!(page.contains("partitions=3 rate=900"), "the sides have their names");
    assert!(page.contains("href=\"out/a/01/index.html\""), "the page leads to the runs from where it lies");
    let index = place.path().join("out/index.html");
    for _ in ["drawn", "drawn again from its data"] {
        let page = fs::read_to_string(&index).expect("a page");
        for words in ["href=\"a/01/index.html\"", "href=\"comparison.json\"", "partitions=3 rate=900"] {
            assert!(page.contains(words), "{words}");
        }
        fs::remove_file(&index).expect("removed");
        assert!(ringlog(&place, &["report", "page", "out"]).status.success());
    }
}

#[test]
fn comparing_two_binaries_with_one_pair_gives_no_verdict() {
    let place = directory();
    let other = place.path().join("other-ringlog");
    fs::hard_link(env!("CARGO_BIN_EXE_ringlog"), &other)
        .or_else(|_| fs::copy(env!("CARGO_BIN_EXE_ringlog"), &other).map(drop))
        .expect("another binary");
    let command = ["bench", "compare", "./other-ringlog", "--pairs", "1", "--rate", "500", "--bytes", "50MB"];
    let output = ringlog(&place, &[&command[..], &SHORT, &["--out", "out"]].concat());
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(6), "{said}");
    assert!(said.contains("1 of 5 pairs") && said.contains("A       default"), "{said}");
    let commands = ["a/01", "b/02"].map(|run| {
        let report = json(&place.path().join("out").join(run).join("report.json"));
        report["command_line"].as_str().expect("a command").contains("--broker-binary")
    });
    assert_eq!(commands, [false, true]);
}

#[test]
fn identical_or_invalid_sides_are_rejected() {
    let place = directory();
    for (sides, words) in [
        (&["partitions=2", "partitions=2"][..], "A and B are the same"),
        (&[], "A and B are the same"),
        (&["nothing", "partitions=2"], "not NAME=VALUE"),
        (&["--vary", "partitions=2"], "2 to 64 values"),
        (&["--vary", "partitions=2,2"], "given twice"),
        (&["--vary", "partitions=1,2", "--partitions", "3"], "both set partitions"),
        (&["--vary", "server.shards=1,2", "--set", "server.shards=3"], "both set server.shards"),
        (&["--vary", "partitions=1,2", "--topic-profile", "partitions=3"], "a key of --topic-profile"),
        (&["--vary", "cores=1,60000"], "need 60000 CPUs"),
        (&["--vary", "cores=1,2", "--null"], "cores apply only"),
        (&["--vary", "binary=missing,absent"], "missing"),
        (&["server.shards=2", "--null"], "cannot be applied"),
        (&["log.segment.bites=1"], "log.segment.bites"),
    ] {
        let output = ringlog(&place, &[&["bench", "compare"], sides].concat());
        let said = text(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(words), "{sides:?}: {said}");
    }
}

#[test]
fn invalid_run_reports_usable_results_and_next_steps() {
    let place = directory();
    let command = ["bench", "--null", "--rate", "90000000", "--bytes", "2MB", "--out", "out"];
    let output = ringlog(&place, &[&command[..], &SHORT[..6]].concat());
    let said = text(&output.stdout);
    assert_eq!(output.status.code(), Some(6), "{said}");
    for words in [" INVALID", " next: ", "ringlog bench "] {
        assert_eq!(said.matches(words).count(), 1, "{words}: {said}");
    }
    let page = fs::read_to_string(place.path().join("out/index.html")).expect("a page");
    for words in
        ["Usable results", "lower bound", "What to do next", "<code><span class=\"arg\">ringlog</span>"]
    {
        assert!(page.contains(words), "{words}");
    }
}

/// Runs a short comparison into `out`, and returns its exit code and output.
fn compare(place: &Place, line: &str) -> (Option<i32>, String) {
    let line = format!("bench compare {line} --rate 500 --out out");
    let output = ringlog(place, &line.split(' ').chain(SHORT).collect::<Vec<_>>());
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn a_comparison_runs_six_pairs_before_it_stops_and_prints_markdown() {
    let place = directory();
    // These runs drain nothing, so no further pair could decide.
    let line = "bench compare default default --null --metric drain_time --markdown --rate 500 --out out";
    let output = ringlog(&place, &line.split(' ').chain(SHORT).collect::<Vec<_>>());

    let printed = text(&output.stdout);
    assert_eq!(output.status.code(), Some(6), "{printed}{}", text(&output.stderr));
    assert!(printed.starts_with("**undecided") && !printed.contains("index.html"), "{printed}");
    assert_eq!(json(&place.path().join("out/comparison.json"))["pairs"], 6);
}

#[test]
fn a_sweep_interleaves_its_values_and_counts_only_its_own_runs() {
    let place = directory();
    let out = place.path().join("out");
    let (code, said) = compare(&place, "--null --vary partitions=2,3,4 --pairs 2");
    assert_eq!((code, said.matches("(partitions=").count()), (Some(0), 3), "{said}");
    for (run, partitions) in [("a/01", 2), ("b/02", 3), ("c/03", 4), ("c/04", 4), ("b/05", 3), ("a/06", 2)] {
        assert_eq!(json(&out.join(run).join("report.json"))["load"]["partitions"], partitions, "{run}");
    }

    compare(&place, "--null --vary partitions=5,6 --pairs 1");
    assert_eq!(json(&out.join("sweep.json"))["sources"][0]["runs"], 1);
    for run in ["a/06", "c/03"] {
        assert!(out.join("earlier").join(run).is_dir() && !out.join(run).exists(), "{run}");
    }
}

#[test]
fn a_sweep_survives_a_failing_value_and_is_indexed() {
    let place = directory();
    let out = place.path().join("out");
    // The broker refuses to create the topic of the first value.
    let (code, said) = compare(&place, "--vary cleanup.policy=never,delete --set num.io.threads=3 --pairs 2");
    assert_eq!(code, Some(1), "{said}");
    assert_eq!(said.matches("num.io.threads has no effect").count(), 1, "{said}");
    assert_eq!(said.matches("is skipped from now on").count(), 1, "{said}");

    let sweep = json(&out.join("sweep.json"));
    assert_eq!(sweep["failures"][0]["value"], "never");
    assert_eq!(sweep["sources"][0]["runs"], 2);

    let page = fs::read_to_string(out.join("index.html")).expect("a page");
    assert!(page.contains("cleanup.policy=never failed"));
    fs::remove_file(out.join("index.html")).expect("removed");
    assert!(ringlog(&place, &["report", "page", "out"]).status.success());
    assert_eq!(fs::read_to_string(out.join("index.html")).expect("a page"), page);

    let index = text(&ringlog(&place, &["report", "index", "out", "--html", "all.html", "--json"]).stdout);
    assert!(index.contains("\"kind\": \"sweep\"") && index.contains("VALUE FAILED"), "{index}");
}

#[test]
fn a_reused_directory_keeps_the_earlier_sweep_and_the_users_files() {
    let place = directory();
    let out = place.path().join("out");
    compare(&place, "--null --vary partitions=2,3 --pairs 1");
    let page = fs::read_to_string(out.join("index.html")).expect("a page");
    fs::create_dir(out.join("a/2026")).expect("a directory");
    fs::write(out.join("a/2026/report.json"), "{}").expect("a file");

    let (_, said) = compare(&place, "--null partitions=4 partitions=5 --pairs 1");
    assert!(out.join("comparison.json").is_file() && !out.join("sweep.json").exists(), "{said}");
    assert!(out.join("a/2026/report.json").is_file());

    fs::remove_file(out.join("earlier/index.html")).expect("the earlier page");
    let output = ringlog(&place, &["report", "page", "out/earlier"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fs::read_to_string(out.join("earlier/index.html")).expect("a page"), page);
}

#[test]
fn a_reused_directory_keeps_the_broker_log_of_the_earlier_curve() {
    let place = directory();
    let command = ["bench", "curve", "--rates", "500", "--out", "out"];
    let curve = || ringlog(&place, &[&command[..], &SHORT[..6]].concat());
    curve();
    let log = fs::read_to_string(place.path().join("out/broker.log")).expect("a log");

    let output = curve();
    assert_eq!(fs::read_to_string(place.path().join("out/earlier/broker.log")).ok(), Some(log), "{output:?}");
    assert!(place.path().join("out/broker.log").is_file());
}

#[test]
fn curve_and_search_apply_or_refuse_rate_flags() {
    let place = directory();
    let run = |line: &str, flag: &str| {
        let line = format!(
            "bench {line} --null --warmup 0s --duration 300ms --record-size 100 --repeats 1 --out out"
        );
        ringlog(&place, &line.split(' ').chain([flag]).collect::<Vec<_>>())
    };

    for (line, flag, count, last) in [
        ("curve --rates 500", "--rate=500", 1, 500.0),
        ("curve --rates 500", "--mb-rate=0.25", 2, 2_500.0),
        ("search --steps 1", "--rate=700", 2, 700.0),
    ] {
        let output = run(line, flag);
        let curve = json(&place.path().join("out/curve.json"));
        assert_eq!(curve["points"].as_array().map(Vec::len), Some(count), "{output:?}");
        assert_eq!(curve["points"][count - 1]["records_per_s"], last, "{line} {flag}");
        assert_eq!(run(line, "--rate-plan=9 for 1s").status.code(), Some(2), "{line}");
    }
}

#[test]
fn each_variant_gets_its_own_cores() {
    for line in ["--vary cores=1,2", "server.cores=0 broker-cores=0,1"] {
        let place = directory();
        let (_, said) = compare(&place, &format!("{line} --pairs 1"));
        let cores = ["out/a/01/report.json", "out/b/02/report.json"]
            .map(|run| json(&place.path().join(run))["broker"]["cores"].as_array().map(Vec::len));
        assert_eq!(cores, [Some(1), Some(2)], "{line}: {said}");

        // Only a user's list fixes the number of shards.
        let shards = json(&place.path().join("out/b/02/report.json"))["broker"]["shards"].to_string();
        assert_eq!(shards.contains("one per CPU"), line.starts_with("--vary"), "{line}: {shards}");
    }
}

#[test]
fn a_failed_run_ends_the_comparison_with_its_reason() {
    let (code, said) = compare(&directory(), "max.message.bytes=100");
    assert!(code != Some(0) && said.contains("MESSAGE_TOO_LARGE"), "{said}");
}

#[test]
fn options_that_apply_to_no_broker_are_refused() {
    let place = directory();
    let cases: [(&str, &[&str]); 6] = [
        ("-b 127.0.0.1:1 --keep-data", &["--keep-data"]),
        ("null --keep-data", &["--keep-data"]),
        ("compare partitions=2 --null --keep-data", &["--keep-data"]),
        ("curve -b 127.0.0.1:1 --profile", &["--profile"]),
        (
            "compare 127.0.0.1:1 127.0.0.1:2 --broker-warmup 1s --min-free 1GiB",
            &["--broker-warmup", "--min-free"],
        ),
        ("compare default 127.0.0.1:2 --broker-warmup 1s --keep-data --profile", &[]),
    ];
    for (line, refused) in cases {
        // The missing workload ends an accepted command before it contacts a broker.
        let workload = if refused.is_empty() { "missing.toml" } else { "depth1" };
        let line = format!("bench {line} --workload {workload}");
        let output = ringlog(&place, &line.split(' ').collect::<Vec<_>>());
        let said = text(&output.stderr);

        assert_eq!(output.status.code(), Some(2), "{line}: {said}");
        assert_eq!(said.contains("missing.toml"), refused.is_empty(), "{line}: {said}");
        assert_eq!(said.matches("has no effect").count(), refused.len(), "{line}: {said}");
        for flag in refused {
            assert!(said.contains(&format!("remove {flag}, which has no effect without")), "{line}: {said}");
        }
    }
}
