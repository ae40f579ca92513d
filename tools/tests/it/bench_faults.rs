//! Tests `ringlog bench --fault` and `--at`, which inject faults at given times during a benchmark.

use std::process::Command;

use crate::bench::{bench_exiting_with, bench_with, is_clean};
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
fn a_killed_broker_is_restarted_and_rejoins_the_isrs() {
    let dir = directory();
    let line = "--nodes 3 --rate 500 --warmup 0s --duration 8s --fault kill@1s,restart@3s --slo pause<1ms";
    let (_, report) = bench_exiting_with(&[99], dir.path(), &line.split(' ').collect::<Vec<_>>());
    assert_eq!(report["check"]["verdict"], "passed");

    let faults = &report["faults"];
    let (kill, restart) = (&faults["commands"][0], &faults["commands"][1]);
    assert_eq!([&kill["action"], &restart["action"]], ["kill", "restart"]);
    assert!(kill["broker"]["led"].as_u64() >= Some(2) && restart["took_s"].is_f64(), "{faults}");
    assert_eq!(kill["broker"]["id"], restart["broker"]["id"]);
    assert!(faults["isr_recovery_s"].is_f64() && faults["degraded"]["response_us"].is_object(), "{faults}");
    assert!(faults["timeouts"].to_string().contains("broker.session.timeout.ms=500"), "{faults}");

    assert_eq!((&report["slo"][0]["value"], &report["slo"][0]["held"]), (&faults["pause_ms"], &false.into()));
    assert!(std::fs::read_to_string(dir.path().join("run/index.html")).unwrap().contains("was killed at"));
}

#[test]
fn every_restart_runs_after_all_brokers_were_killed() {
    let dir = directory();
    let line = "--nodes 3 --rate 300 --warmup 0s --duration 20s \
                --fault kill:1@1s,kill:2@2s,kill:3@3s,restart:1@4s,restart:2@5s,restart:3@6s";
    let (_, report) = bench_with(dir.path(), &line.split(' ').collect::<Vec<_>>());

    let steps = report["faults"]["commands"].as_array().unwrap();
    assert!(steps.len() == 6 && steps.iter().all(|step| step["took_s"].is_f64()), "{steps:?}");
    assert_eq!(report["check"]["verdict"], "passed");
}

#[test]
fn a_bad_schedule_is_refused_before_anything_starts() {
    let dir = directory();
    std::fs::write(dir.path().join("load.toml"), "at = ['1s=>ran']").unwrap();
    for (line, expected) in [
        ("--workload load.toml", "load.toml"),
        ("--duration 5s --at 5s=>ran", "--at 5s must leave 1s"),
        ("--slo faults.recovery_s<5s", "needs --fault"),
        ("compare linger=1ms --metric pause", "--metric pause: the figure needs --fault"),
        ("search --nodes 3 --fault down --slo pause<1s", "needs a fault during the measurement"),
        ("--nodes 3 --fault rolling-restart@2s --duration 5s", "cannot finish"),
        ("--nodes 3 --fault rolling-restart@3s,kill@5s --duration 12s", "cannot finish before kill@5s"),
        ("--nodes 3 --fault crash@1s", "unknown fault"),
        ("search --nodes 3 --fault restart@1s", "no earlier fault"),
        ("curve --rates 10 --nodes 3 --fault kill@9s --duration 5s", "kill@9s must leave 1s"),
        ("compare linger=1ms --fault down", "could not then accept writes"),
        ("-b 127.0.0.1:1 --fault kill@1s,restart@2s", "only brokers that the benchmark starts"),
        ("versus ringlog --fault down -- --replication-factor 1", "could not then accept writes"),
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
