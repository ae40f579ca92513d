//! Spawns, awaits and stops child processes. Every broker runs as a [`SupervisedProcess`], here or on an SSH host.

use std::fs::File;
use std::io;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Polling interval while waiting for a process to exit.
const LOOK: Duration = Duration::from_millis(5);

/// Sends a signal to `child`. Errors are ignored, because the process may have exited already.
pub fn signal(child: &Child, signal: Signal) {
    let _ = kill_process(Pid::from_child(child), signal);
}

/// Waits up to `time` for `child` to exit. Returns its status, or `None` if it is still running.
///
/// # Errors
/// If the process's status cannot be read.
pub fn end_within(child: &mut Child, time: Duration) -> io::Result<Option<ExitStatus>> {
    poll_until(time, LOOK, || child.try_wait())
}

/// Calls `probe` at every `interval` until it returns a value or fails. Returns `None` after `timeout`.
pub fn poll_until<T, E>(
    timeout: Duration,
    interval: Duration,
    mut probe: impl FnMut() -> Result<Option<T>, E>,
) -> Result<Option<T>, E> {
    let began = Instant::now();
    loop {
        match probe()? {
            None if began.elapsed() < timeout => std::thread::sleep(interval),
            found => return Ok(found),
        }
    }
}

/// A process that writes all its output to a log, and is killed on drop.
#[derive(Debug)]
pub struct SupervisedProcess {
    /// The running process.
    pub child: Child,
    /// When the process was started.
    pub started: Instant,
}

impl SupervisedProcess {
    /// Starts `command` with its output in `log`.
    pub fn spawn(command: &mut Command, log: File) -> io::Result<Self> {
        Ok(Self { started: Instant::now(), child: command.stdout(log.try_clone()?).stderr(log).spawn()? })
    }
}

impl Drop for SupervisedProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the last non-blank line of a process's output.
pub fn last_output_line(said: &str) -> &str {
    said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("(no output)")
}
