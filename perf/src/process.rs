//! What every process that the lab starts needs: signals, an end that is waited for and its last log line.

use std::io;
use std::process::{Child, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// How often a process that ends is looked at.
const LOOK: Duration = Duration::from_millis(5);

/// Sends it a signal. One that has ended needs none.
pub(crate) fn signal(child: &Child, signal: Signal) {
    let _ = kill_process(Pid::from_child(child), signal);
}

/// How it ended; `None` if it runs on for longer than that.
///
/// # Errors
/// The kernel knows no such process.
pub(crate) fn end_within(child: &mut Child, time: Duration) -> io::Result<Option<ExitStatus>> {
    let deadline = Instant::now() + time;
    loop {
        match child.try_wait()? {
            None if Instant::now() < deadline => std::thread::sleep(LOOK),
            ended => return Ok(ended),
        }
    }
}

/// The last line that says something.
pub(crate) fn last_words(said: &str) -> &str {
    said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("(no output)")
}
