//! One `--at` command and its process.

use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::str::FromStr;
use std::time::Duration;

use anyhow::Context;
use report::folder;
use text::quantity::DurationArg;
use text::terminal;

/// The value of `--at`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledCommand {
    /// When to run the command, relative to the start of the measurement.
    pub(super) at: Duration,
    pub(super) line: String,
}

impl FromStr for ScheduledCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (at, line) = text
            .split_once('=')
            .filter(|(_, line)| !line.trim().is_empty())
            .ok_or("expected TIME=COMMAND, such as 60s='ssh broker2 systemctl stop ringlog'")?;
        Ok(ScheduledCommand { at: at.parse::<DurationArg>()?.0, line: line.to_string() })
    }
}

enum ProcessState {
    Pending,
    Running(Child),
    Exited(i32),
    Failed(io::Error),
}

pub(super) struct CommandRun {
    command: ScheduledCommand,
    log_name: String,
    log: File,
    state: ProcessState,
}

impl CommandRun {
    pub(super) fn prepare(line: &str, at: Duration, number: usize, dir: &Path) -> anyhow::Result<Self> {
        let log_name = format!("command-{number}.log");
        let log = folder::claim(dir, &log_name)
            .and_then(File::create)
            .with_context(|| format!("cannot create {log_name} in {}", dir.display()))?;
        let command = ScheduledCommand { at, line: line.to_owned() };
        Ok(CommandRun { command, log_name, log, state: ProcessState::Pending })
    }

    /// Starts the command if it is due and has not started yet. Returns whether this call started it.
    pub(super) fn start_if_due(&mut self, elapsed: Duration) -> bool {
        if !matches!(self.state, ProcessState::Pending) || elapsed < self.command.at {
            return false;
        }
        self.state = match self.spawn() {
            Ok(child) => ProcessState::Running(child),
            Err(error) => ProcessState::Failed(error),
        };
        true
    }

    fn spawn(&self) -> io::Result<Child> {
        Command::new("/bin/sh")
            .args(["-c", "--", &self.command.line])
            .stdin(Stdio::null())
            // Write to a log file instead of a pipe, because a daemon that the command starts would keep the pipe
            // open after the run.
            .stdout(self.log.try_clone()?)
            .stderr(self.log.try_clone()?)
            // Use a separate process group, so that Ctrl-C cannot interrupt a command such as `stop; sleep 10; start`
            // halfway.
            .process_group(0)
            .spawn()
    }

    /// Returns the exit code, as a shell reports it, if the command has exited.
    pub(super) fn poll(&mut self) -> Option<i32> {
        if let ProcessState::Running(child) = &mut self.state {
            self.state = match child.try_wait().transpose()? {
                Ok(status) => {
                    ProcessState::Exited(status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
                }
                Err(error) => ProcessState::Failed(error),
            };
        }
        let ProcessState::Exited(code) = self.state else { return None };
        Some(code)
    }

    /// Describes the command's failure, if any.
    pub(super) fn finish(&self) -> Option<String> {
        let name = format!("the command at {}", DurationArg(self.command.at));
        match &self.state {
            ProcessState::Pending => Some(format!("{name} was not run, because the load ended earlier")),
            ProcessState::Running(child) => {
                terminal::note(&format!("note    {name} is still running as process group {}", child.id()));
                None
            }
            ProcessState::Exited(0) => None,
            ProcessState::Exited(code) => {
                Some(format!("{name} failed with exit code {code}; see {}", self.log_name))
            }
            ProcessState::Failed(error) => Some(format!("{name} could not be run: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_everything_after_the_first_equals_sign() {
        let line = "kubectl delete pod -l app=ringlog".to_string();
        assert_eq!(
            format!("1.5m={line}").parse(),
            Ok(ScheduledCommand { at: Duration::from_secs(90), line })
        );
        for bad in ["60s", "60s= ", "soon=true", "-1s=true"] {
            assert!(bad.parse::<ScheduledCommand>().is_err(), "{bad}");
        }
    }
}
