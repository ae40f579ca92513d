//! Tests the `ringlog serve` process: startup failures and shutdown by signal.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, ExitStatus, Output};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::harness::{Client, Want, batch, can_check_io_uring, directory, produced, values};
use crate::process::{PATIENCE, Process, serve};
use crate::seccomp::{EINVAL, filtered};
use rustix::process::Signal;
use seccompiler::{SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};
use wire::{ApiKey, ErrorCode};

const O_DIRECT: u64 = 0o40_000;
const OPENAT: i64 = 257;

const SETTINGS: [&str; 2] = ["memory.pool_bytes=33554432", "journal.first_file_bytes=4194304"];

/// Asserts that the broker exited with code 3 and a one-line error that contains `fix`.
#[track_caller]
pub(crate) fn is_refused(output: &Output, fix: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{said}");
    assert_eq!(output.stdout, b"", "it was never ready");
    assert_eq!(said.lines().count(), 1, "{said}");
    assert!(said.contains(fix), "{said:?} does not say {fix:?}");
}

/// Runs a broker that is expected to exit by itself.
pub(crate) fn try_serve(set: &[&str]) -> Output {
    let dir = directory();
    let args = serve(&dir.path().join("data"), "0", &[&SETTINGS, set].concat());
    Command::new(env!("CARGO_BIN_EXE_ringlog")).args(args).output().expect("the binary runs")
}

#[test]
fn only_io_uring_needs_lockable_memory() {
    let dir = directory();
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -l 64 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_ringlog")]).args(serve(
        &dir.path().join("data"),
        "0",
        &SETTINGS,
    ));
    if can_check_io_uring("the memlock error") {
        let output = command.args(["--set", "server.ring=io_uring"]).output().expect("a shell");
        is_refused(&output, "`ulimit -l");
    }
    for ring in ["server.ring=epoll", "server.ring=auto"] {
        Process::run(command.args(["--set", ring])).expect(ring).stop();
    }
}

#[test]
fn soft_limits_are_raised_and_connections_above_the_hard_limit_are_logged() {
    let dir = directory();
    let mut command = Command::new("sh");
    command
        .args(["-c", "ulimit -S -l 64 && ulimit -n 256 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_ringlog")])
        .args(serve(&dir.path().join("data"), "0", &SETTINGS));
    let mut broker = Process::run(&mut command).expect("it started");
    let mut held: Vec<std::net::TcpStream> =
        (0..200).map(|_| std::net::TcpStream::connect(broker.addr).expect("the kernel accepts")).collect();
    let mut refused = Client::over(held.pop().expect("the last"));
    assert!(refused.is_closed());
    broker.signal(Signal::TERM);
    broker.ended_within(PATIENCE).expect("it ends");
    let said = broker.said();
    let told = said.lines().filter(|line| line.contains("refused a connection")).count();
    assert!(told == 1 && said.contains("the open file limit allows only"), "{said}");
}

#[test]
fn missing_direct_io_support_fails_with_a_one_line_remedy() {
    // Use seccomp to fail `O_DIRECT` opens with EINVAL, because an unprivileged test cannot mount a file system that
    // lacks direct I/O.
    let direct =
        SeccompCondition::new(2, SeccompCmpArgLen::Dword, SeccompCmpOp::MaskedEq(O_DIRECT), O_DIRECT);
    let rule = SeccompRule::new(vec![direct.expect("a condition")]).expect("a rule");
    is_refused(&filtered(&[OPENAT], &[rule], EINVAL, || try_serve(&[])), "choose a directory on ext4 or XFS");
}

pub(crate) fn start(data: &Path, set: &[&str]) -> Process {
    Process::start(data, "0", &[&SETTINGS, set].concat())
}

/// The offset and value of each acknowledged record.
pub(crate) type Acked = Vec<(i64, Vec<u8>)>;

/// Produces to a partition until the broker disconnects, and returns the acknowledged records.
fn produce_until_it_goes(addr: SocketAddr, partition: i32, acknowledged: &AtomicUsize) -> Acked {
    let mut line = Client::try_connect(addr).expect("a connection");
    let mut acked = Vec::new();
    for number in 0_u64.. {
        let value = format!("{partition}/{number}").into_bytes();
        let frame = line.produce_frame(9, "t", partition, -1, &batch(&[&value]));
        let answer = line.try_send(&frame).and_then(|()| line.try_receive(ApiKey::Produce, 9));
        let Ok(answer) = answer else { break };
        let (code, offset) = produced(9, answer);
        assert_eq!(code, ErrorCode::None, "a broker that stops answers what it took, or nothing");
        acked.push((offset, value));
        acknowledged.fetch_add(1, Ordering::Relaxed);
    }
    acked
}

/// Asserts that every acknowledged record is stored at its offset.
#[track_caller]
pub(crate) fn all_are_there(addr: SocketAddr, partition: i32, acked: &[(i64, Vec<u8>)]) {
    let mut client = Client::connect(addr);
    let mut found = BTreeMap::new();
    loop {
        let from = found.last_key_value().map_or(0, |(offset, _)| offset + 1);
        let (code, _, records) = client.fetch("t", partition, from, Want::default());
        assert_eq!(code, ErrorCode::None);
        let batches = values(&records);
        if batches.is_empty() {
            break;
        }
        found.extend(batches);
    }
    for (offset, value) in acked {
        assert_eq!(found.get(offset), Some(value), "offset {offset} of partition {partition}");
    }
}

/// Signals a broker while producers run. Returns its exit status and each producer's acknowledged records.
pub(crate) fn stop_under_load(
    broker: &mut Process,
    signals: impl FnOnce(&Process),
) -> (ExitStatus, Vec<Acked>) {
    const PRODUCERS: i32 = 3;
    const ACKS_BEFORE: usize = 60;
    let addr = broker.addr;
    Client::connect(addr).create_topic("t", PRODUCERS, &[]);
    let acknowledged = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        let producers: Vec<_> = (0..PRODUCERS)
            .map(|partition| {
                scope.spawn({
                    let acknowledged = &acknowledged;
                    move || produce_until_it_goes(addr, partition, acknowledged)
                })
            })
            .collect();
        while acknowledged.load(Ordering::Relaxed) < ACKS_BEFORE {
            std::thread::sleep(Duration::from_millis(1));
        }
        signals(broker);
        let status = broker.ended_within(PATIENCE).expect("it ends");
        (status, producers.into_iter().map(|p| p.join().expect("a producer")).collect())
    })
}

/// Sends SIGTERM under load, restarts the broker and checks the acknowledged records. Returns the log from before the
/// restart.
fn drains_and_keeps_what_was_acknowledged(set: &[&str]) -> String {
    let dir = directory();
    let data = dir.path().join("data");
    let mut broker = start(&data, set);
    let (status, acked) = stop_under_load(&mut broker, |broker| broker.signal(Signal::TERM));
    assert_eq!(status.code(), Some(0));
    let again = start(&data, set);
    for (partition, acked) in (0..).zip(&acked) {
        all_are_there(again.addr, partition, acked);
    }
    broker.said()
}

#[test]
fn sigterm_under_load_drains_and_keeps_acknowledged_records() {
    drains_and_keeps_what_was_acknowledged(&[]);
}

#[test]
fn broker_also_drains_with_the_fallback_rings_for_older_kernels() {
    for (ring, word) in [("server.ring=plain", "plain"), ("server.ring=glommio", "glommio's")] {
        if !can_check_io_uring(ring) {
            is_refused(&try_serve(&[ring]), "io_uring is unavailable");
            continue;
        }
        let said = drains_and_keeps_what_was_acknowledged(&[ring]);
        assert!(said.contains(&format!("({word} rings)")), "{said}");
    }
}

#[test]
fn two_sigterms_in_quick_succession_count_as_one() {
    let dir = directory();
    for _ in 0..3 {
        let mut broker = start(&dir.path().join("data"), &[]);
        broker.signal(Signal::TERM);
        std::thread::sleep(Duration::from_millis(2));
        broker.signal(Signal::TERM);
        assert_eq!(broker.ended_within(PATIENCE).expect("it ends").code(), Some(0));
    }
}

#[test]
fn sighup_stops_the_broker_cleanly_unless_it_is_ignored() {
    let dir = directory();
    let start_with = |disposition: &str| {
        let mut command = Command::new("env");
        command.args([disposition, env!("CARGO_BIN_EXE_ringlog")]);
        Process::run(command.args(serve(&dir.path().join("data"), "0", &SETTINGS))).expect("it starts")
    };

    let mut broker = start_with("--default-signal=HUP");
    broker.signal(Signal::HUP);
    assert_eq!(broker.ended_within(PATIENCE).expect("it ends").code(), Some(0));
    assert!(broker.said().contains("stopped"), "{}", broker.said());

    let mut broker = start_with("--ignore-signal=HUP");
    broker.signal(Signal::HUP);
    assert_eq!(broker.ended_within(Duration::from_millis(500)), None);
    broker.client().create_topic("served", 1, &[]);
}

#[test]
fn later_sigterm_aborts_the_drain_without_losing_acknowledged_records() {
    const BIG: usize = 512 * 1024;
    const FETCHES: usize = 60;
    let dir = directory();
    let data = dir.path().join("data");
    // Use timeouts that cannot expire during the test.
    let mut broker = start(&data, &["server.stop_ms=600000", "net.send_stall_ms=600000"]);
    let mut stuck = Client::connect(broker.addr);
    stuck.create_topic("big", 1, &[]);
    for _ in 0..2 {
        assert_eq!(stuck.produce("big", 0, -1, &batch(&[&vec![7; BIG]])).0, ErrorCode::None);
    }
    // Queue 1 MB responses that the client never reads, until they exceed the socket buffers.
    for _ in 0..FETCHES {
        stuck.send_fetch("big", 0, 0, Want::default());
    }
    let addr = broker.addr;
    let (status, acked) = stop_under_load(&mut broker, |broker| {
        broker.signal(Signal::TERM);
        // The drain has begun once the broker refuses connections. The stalled consumer keeps it from finishing.
        while std::net::TcpStream::connect(addr).is_ok() {
            std::thread::sleep(Duration::from_millis(5));
        }
        // A second SIGTERM within one second would count as a duplicate of the first.
        std::thread::sleep(Duration::from_millis(1_100));
        broker.signal(Signal::TERM);
    });
    assert_eq!(status.code(), Some(130));
    let again = start(&data, &[]);
    for (partition, acked) in (0..).zip(&acked) {
        all_are_there(again.addr, partition, acked);
    }
}
