//! Tests `ringlog bench --at`, which runs shell commands at given times during a benchmark.

use std::process::Command;

use crate::bench::{bench_with, is_clean};
use crate::bench_dir::directory;

#[test]
fn scheduled_commands_run_in_time_order_and_their_stall_is_reported() {
    let dir = directory();
    // The benchmark's children are this shell and the broker.
    let pause =
        "1s=broker=$(cat /proc/$PPID/task/$PPID/children); kill -STOP $broker; sleep 1.5; kill -CONT $broker";
    let fail = "2s=echo '<b>output' TOKEN=secret ; exit 3";
    let args = ["--rate", "500", "--warmup", "300ms", "--duration", "5s", "--at", fail, "--at", pause];
    let (output, report) = bench_with(dir.path(), &args);
    is_clean(&report);

    let (faults, commands) = (&report["faults"], &report["faults"]["commands"]);
    assert_eq!([&commands[0]["exit_code"], &commands[1]["exit_code"]], [0, 3], "{faults}");
    assert!(commands[0]["started_s"].as_f64() >= Some(1.0), "{faults}");
    let later = [0, 1].map(|index| [&commands[index]["during"], &commands[index]["after"]]).concat();
    assert!(later.iter().any(|period| period["response_us"]["max"].as_f64() > Some(1e6)), "{faults}");
    let end = |period: &serde_json::Value| Some(period["start_s"].as_f64()? + period["length_s"].as_f64()?);
    assert_eq!(end(later[3]).or(end(later[2])), Some(5.0), "the last interval is assessed: {faults}");

    assert_eq!(output.status.code(), Some(6));
    assert!(report["validity"]["reasons"].to_string().contains("the command at 2s failed with exit code 3"));
    let read = |name| std::fs::read_to_string(dir.path().join("run").join(name)).unwrap();
    assert!(read("command-2.log").starts_with("<b>output"));
    let page = read("index.html");
    assert!(page.contains("&lt;b&gt;output") && !page.contains("<b>output") && !page.contains("=secret"));
    assert!(!report["command_line"].to_string().contains("kill -STOP"));
}

#[test]
fn the_at_option_is_rejected_in_workload_files_outside_the_measurement_and_for_multiple_runs() {
    let dir = directory();
    std::fs::write(dir.path().join("load.toml"), "at = ['1s=>ran']").unwrap();
    for (line, expected) in [
        ("--workload load.toml", "load.toml"),
        ("--duration 5s --at 5s=>ran", "--at 5s must leave 1s"),
        ("--slo faults.recovery_s<5s", "needs --at"),
        ("--at 0s=>ran", "--at 0s must leave 1s"),
        ("curve --rates 10,20 --at 1s=>ran", "unexpected argument '--at'"),
        ("-b 127.0.0.1:1 --worker 0/2 --run-id r --at 1s=>ran", "cannot be used with"),
    ] {
        let mut bench = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output = bench.arg("bench").args(line.split(' ')).current_dir(dir.path()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(expected), "{line}: {error}");
    }
    assert!(!dir.path().join("ran").exists());
}
