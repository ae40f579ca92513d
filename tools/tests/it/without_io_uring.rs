//! The binary under seccomp filters that deny io_uring, as container runtimes do by default.

use std::process::{Command, Output};

use rustix::process::Signal;
use seccompiler::SeccompAction;
use serde_json::Value;

use crate::bench::{bench_with, is_clean};
use crate::harness::{directory, until};
use crate::seccomp::{ENOMEM, ENOSYS, EPERM, IO_URING, filtered};
use crate::serve::{all_are_there, is_refused, start, stop_under_load, try_serve};

const SECCOMP_FIX: &str = "seccomp profile that allows io_uring_setup";

fn run_denying(calls: &[i64], dir: &std::path::Path, args: &str) -> (Output, Value) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    command.current_dir(dir).args(args.split(' ')).args(["--json", "--data"]).arg(dir);
    let output = filtered(calls, &[], EPERM, || command.output().unwrap());
    let json = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output, json)
}

#[test]
fn the_epoll_fallback_warns_once_and_keeps_acknowledged_records_after_a_kill() {
    let dir = directory();
    let data = dir.path().join("data");
    let mut broker = filtered(&IO_URING, &[], EPERM, || start(&data, &["server.shards=2"]));
    until("the metrics name the backend", || {
        broker.page("/metrics").contains("ringlog_io_backend_info{backend=\"epoll\"} 1")
    });
    let (_, acked) = stop_under_load(&mut broker, |broker| broker.signal(Signal::KILL));
    let log = broker.said();
    let lines: Vec<_> =
        log.lines().filter(|line| line.contains("io_uring_") || line.contains("locked memory")).collect();
    assert!(matches!(lines[..], [line] if line.contains("WARN") && line.contains(SECCOMP_FIX)), "{log}");

    // With `server.ring=epoll`, the broker must not make a single io_uring call.
    let broker =
        filtered(&IO_URING, &[], SeccompAction::KillProcess, || start(&data, &["server.ring=epoll"]));
    for (partition, acked) in (0..).zip(&acked) {
        all_are_there(broker.addr, partition, acked);
    }
    assert!(!broker.said().contains(SECCOMP_FIX));
    broker.stop();
}

#[test]
fn requiring_io_uring_fails_startup_with_a_remedy_instead_of_falling_back() {
    for (errno, fix) in
        [(EPERM, SECCOMP_FIX), (ENOSYS, "5.8 or later, and in a container a seccomp"), (ENOMEM, "ulimit -l")]
    {
        is_refused(&filtered(&IO_URING, &[], errno, || try_serve(&["server.ring=io_uring"])), fix);
    }
}

#[test]
fn doctor_names_the_fallback_if_any_io_uring_call_is_denied() {
    let dir = directory();
    for call in IO_URING {
        let (output, json) = run_denying(&[call], dir.path(), "doctor");
        let backend =
            json["findings"].as_array().unwrap().iter().find(|row| row["condition"] == "I/O backend");
        assert_eq!(backend.unwrap()["current"], "epoll", "system call {call}");
        assert!(output.status.success(), "{json}");
    }
    std::fs::write(dir.path().join("server.properties"), "server.ring=io_uring\n").unwrap();
    let (output, json) = run_denying(&IO_URING, dir.path(), "doctor --config server.properties");
    assert_eq!(output.status.code(), Some(3), "{json}");
}

#[test]
fn a_benchmark_warns_once_and_reports_the_backend() {
    let dir = directory();
    let args = ["--warmup", "200ms", "--duration", "1s", "--bytes", "100MiB", "--rate", "500"];
    let (output, report) = filtered(&IO_URING, &[], EPERM, || bench_with(dir.path(), &args));
    is_clean(&report);
    assert_eq!(String::from_utf8_lossy(&output.stderr).matches(SECCOMP_FIX).count(), 1, "{output:?}");
    assert_eq!([&report["broker"]["io_backend"], &report["broker"]["buffers"]], ["epoll", "unregistered"]);
    let page = std::fs::read_to_string(dir.path().join("run/index.html")).unwrap();
    assert!(page.contains("epoll") && !page.contains("(memlock limit)"));
}
