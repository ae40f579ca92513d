//! Tests the health checks and the clients of a broker in which one shard's thread is stopped, as by a hang in the kernel.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::process::{Child, Stdio};

use wire::ErrorCode;

use crate::harness::{Client, Want, directory, until};
use crate::process::{Process, as_root};

const SETTINGS: [&str; 3] =
    ["memory.pool_bytes=33554432", "journal.first_file_bytes=4194304", "replica.lag.time.max.ms=1000"];

/// Stops one thread with `PTRACE_SEIZE` and `PTRACE_INTERRUPT` until standard input is closed. Rust would need `unsafe`.
const TRACER: &str = "
import ctypes, os, sys
thread, libc = int(sys.argv[1]), ctypes.CDLL(None)
assert libc.ptrace(0x4206, thread, None, None) == 0 and libc.ptrace(0x4207, thread, None, None) == 0
os.waitpid(thread, 0x40000000)
print(flush=True)
sys.stdin.read()
";

/// Returns the process that keeps a shard's thread stopped. Waiting for it closes its input, which resumes the thread.
fn stop_shard(broker: &Process, shard: usize) -> Child {
    let tasks = fs::read_dir(format!("/proc/{}/task", broker.pid())).expect("the broker runs");
    let name = format!("core-{shard}\n");
    let named = tasks
        .flatten()
        .filter(|task| fs::read_to_string(task.path().join("comm")).is_ok_and(|comm| comm == name));
    // Threads inherit the name of the shard that starts them, so the shard is the oldest.
    let thread = named.filter_map(|task| task.file_name().to_str()?.parse::<u32>().ok()).min();

    let mut command = as_root("python3");
    command.args(["-c", TRACER, &thread.expect("the shard has a thread").to_string()]);
    let mut tracer = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python3 runs");
    tracer.stdout.as_mut().expect("piped").read_exact(&mut [0]).expect("ptrace stops the thread");
    tracer
}

#[test]
fn health_checks_fail_while_any_shard_hangs() {
    for (cores, shard) in [("0,1", 1), ("0,1", 0), ("0", 0)] {
        let data = directory();
        let broker = Process::start(data.path(), cores, &SETTINGS);
        let mut tracer = stop_shard(&broker, shard);

        for path in ["/health", "/health/in-sync", "/health/ready"] {
            until("a failed health check", || {
                let page = broker.page(path);
                page.starts_with("HTTP/1.1 503 ") && page.contains(&format!("shard {shard} has not run"))
            });
        }

        assert!(tracer.wait().expect("its end").success());
        until("a healthy broker", || broker.text("/health") == "ok\n");
        broker.stop();
    }
}

#[test]
fn clients_are_disconnected_when_any_shard_hangs() {
    for shard in [0, 1] {
        let data = directory();
        let broker = Process::start(data.path(), "0,1", &SETTINGS);
        let is_served =
            |client: &mut Client| client.try_call(0, &wire::api_versions::Request::default()).is_ok();

        // New connections go to the shard that has the fewest, so both shards get some.
        let mut clients = [(); 4].map(|()| broker.client());
        assert!(clients.iter_mut().all(is_served));
        assert_eq!(clients[0].create_topic("orders", 2, &[]), ErrorCode::None);

        let mut tracer = stop_shard(&broker, shard);
        assert!(clients.iter_mut().all(Client::is_closed), "shard {shard}");

        // The kernel still gives about half of the new connections to the hung shard.
        let mut errors = BTreeSet::new();
        for partition in (0..48).map(|attempt| attempt % 2) {
            let mut client = broker.client();
            if !is_served(&mut client) {
                assert!(client.is_closed(), "shard {shard} holds a new connection");
                continue;
            }

            // A consumer that keeps reading one shard's partition would move its connection there.
            let want = || Want { max_wait_ms: 0, ..Want::default() };
            errors.extend((0..16).map(|_| client.fetch("orders", partition, 0, want()).0.code()));
        }
        assert_eq!(errors, [ErrorCode::None, ErrorCode::NotLeaderOrFollower].map(ErrorCode::code).into());

        assert!(tracer.wait().expect("its end").success());
        until("a healthy broker", || broker.text("/health") == "ok\n");
        broker.stop();
    }
}
