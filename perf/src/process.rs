//! Helpers for the benchmark's child processes: sending signals, waiting for exit and extracting the last log line.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{
    Pid, Signal, getppid, kill_process, set_parent_process_death_signal, test_kill_process,
};

/// Polling interval while waiting for a process to exit.
const LOOK: Duration = Duration::from_millis(5);

/// Holds `PID:SIGNAL` for a benchmark that must not outlive its parent.
const PARENT_VARIABLE: &str = "RINGLOG_BENCH_PARENT";

/// Arranges for a `ringlog bench` child to get `signal` when the thread that starts it ends, even by SIGKILL.
pub(crate) fn tie_to_this_thread(command: &mut Command, signal: Signal) {
    command.env(PARENT_VARIABLE, format!("{}:{}", std::process::id(), signal.as_raw()));
}

/// The child's part of [`tie_to_this_thread`]. Fails if the parent has already exited.
pub(crate) fn follow_parent() -> io::Result<()> {
    let request = std::env::var(PARENT_VARIABLE).ok().and_then(|text| {
        let (pid, signal) = text.split_once(':')?;
        Pid::from_raw(pid.parse().ok().filter(|pid| *pid > 0)?)
            .zip(Signal::from_named_raw(signal.parse().ok()?))
    });
    let Some((parent, signal)) = request else { return Ok(()) };
    // The child's own children inherit the variable.
    if getppid() == Some(parent) {
        set_parent_process_death_signal(Some(signal))?;
    }
    Ok(test_kill_process(parent)?)
}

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
