//! Counts the instructions of one request, by running this binary again under callgrind.

use std::process::{Command, Stdio};

use wire::codec::Shape;

use crate::apis::{APIS, Api};
use crate::broker::ClientAccess;
use crate::cost::{connect, send_ordinary_request, serve_request};
use crate::request::{Enlargement, encode};
use crate::{ARRAY_FILLINGS, STRING_FILLINGS, start_broker};

/// The environment variable that describes the request to the child process.
pub(crate) const CASE_VARIABLE: &str = "REQUEST_COSTS_CASE";

/// Returns the instructions that a new broker executes. Both its state and the request are divided by `divisor`.
pub(crate) fn count(
    api: &Api,
    shape: Shape,
    access: ClientAccess,
    enlargement: Enlargement<'_>,
    divisor: usize,
) -> Result<usize, String> {
    let Enlargement { path, filling, length } = enlargement;
    let case = format!("{:?} {} {access:?} {path} {filling:?} {length} {divisor}", api.key, shape.version);
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--instr-atstart=no"])
        .arg("--toggle-collect=request_costs::cost::serve_request")
        .arg(std::env::current_exe().expect("the test binary's path"))
        .arg("--nocapture")
        .env(CASE_VARIABLE, case)
        .output()
        .map_err(|error| format!("failed to start valgrind, which this test requires: {error}"))?;

    let log = String::from_utf8_lossy(&output.stderr);
    log.lines()
        .find_map(|line| line.split_once("Collected :")?.1.trim().parse::<usize>().ok())
        .filter(|&count| count > 0 && output.status.success())
        .ok_or_else(|| format!("failed to count instructions:\n{log}"))
}

/// Serves the request that [`count`] has described. This code runs under callgrind.
pub(crate) fn run_case(case: &str) {
    let words: Vec<_> = case.split(' ').collect();
    let [key, version, access, path, filling, length, divisor] = words[..] else {
        panic!("malformed {CASE_VARIABLE}: {case}")
    };
    let api = APIS.iter().find(|api| format!("{:?}", api.key) == key).expect("a listed API");
    let shape = api.key.shape(version.parse().expect("a number")).expect("a served version");
    let access = if access == "Allowed" { ClientAccess::Allowed } else { ClientAccess::Denied };
    let mut fillings = ARRAY_FILLINGS.into_iter().chain(STRING_FILLINGS);
    let filling = fillings.find(|known| format!("{known:?}") == filling).expect("a listed filling");
    let [length, divisor] = [length, divisor].map(|word| word.parse::<usize>().expect("a number"));

    let mut broker = start_broker(divisor, access);
    send_ordinary_request(&mut broker, api, shape);
    let connection = connect(&mut broker, api);
    let frame = encode(&broker, api, shape, Enlargement { path, filling, length: length / divisor });

    start_instrumentation();
    serve_request(&broker, &connection, api, shape, frame);

    // The destructors are slow under callgrind.
    std::mem::forget(broker);
}

/// Instrumentation starts late, because it would make the broker's setup several times slower.
fn start_instrumentation() {
    let mut vgdb = Command::new("vgdb")
        .arg(format!("--pid={}", std::process::id()))
        .args(["--max-invoke-ms=0", "instrumentation", "on"])
        .stdout(Stdio::null())
        .spawn()
        .expect("vgdb is installed with valgrind");

    // Valgrind reads commands only while the program runs, so this process must not block.
    while vgdb.try_wait().expect("vgdb's status").is_none() {
        std::thread::yield_now();
    }
    assert!(vgdb.wait().expect("vgdb's status").success(), "vgdb failed to start the instrumentation");
}
