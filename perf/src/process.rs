//! Helpers for the benchmark's child processes: sending signals, waiting for exit and extracting the last log line.

use std::io;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Polling interval while waiting for a process to exit.
const LOOK: Duration = Duration::from_millis(5);

/// Sends a signal to `child`. Errors are ignored, because the process may have exited already.
pub(crate) fn signal(child: &Child, signal: Signal) {
    let _ = kill_process(Pid::from_child(child), signal);
}

/// Waits up to `time` for `child` to exit. Returns its status, or `None` if it is still running.
///
/// # Errors
/// If the process's status cannot be read.
pub(crate) fn end_within(child: &mut Child, time: Duration) -> io::Result<Option<ExitStatus>> {
    let deadline = Instant::now() + time;
    loop {
        match child.try_wait()? {
            None if Instant::now() < deadline => std::thread::sleep(LOOK),
            ended => return Ok(ended),
        }
    }
}

/// Returns the last non-blank line of a process's output.
pub(crate) fn last_output_line(said: &str) -> &str {
    said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("(no output)")
}
