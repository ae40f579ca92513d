//! An OpenSSH client process that runs a script on a host.

use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use text::exit::{self, PreconditionError};
use text::shell::quoted_path;

use super::args::HostOptions;
use super::channel::LOGIN_END;
use super::shell::login_command;
use crate::process;

/// With OpenSSH's default `MaxStartups`, a jump host starts to drop connections at ten pending logins. This leaves room for
/// its other users.
pub const PENDING_LOGINS_MAX: usize = 8;

/// How long `ssh` may take to exit after closing its output.
const EXIT_WAIT: Duration = Duration::from_secs(2);

/// How much of the end of standard error is kept for error messages.
const STDERR_BYTES: usize = 1_024;

/// A running `ssh` process. Dropping it kills the process, which closes the remote command's input.
#[derive(Debug)]
pub struct SshProcess {
    child: Child,
    stderr: Receiver<String>,
}

impl SshProcess {
    /// Runs `ringlog bench SUBCOMMAND` on `host`. The output starts with the version, which every release can print; read
    /// it with [`super::channel::MessageReader::version`].
    pub fn spawn_ringlog(
        options: &HostOptions,
        host: &str,
        binary: &str,
        subcommand: &str,
    ) -> anyhow::Result<(SshProcess, ChildStdin, ChildStdout)> {
        let binary = quoted_path(binary);
        let script = format!("echo {LOGIN_END}; {binary} --version && exec {binary} bench {subcommand}");
        SshProcess::spawn(options, host, &script)
    }

    /// Runs a POSIX shell script on `host`. Text from login scripts may precede its output.
    pub fn spawn(
        options: &HostOptions,
        host: &str,
        script: &str,
    ) -> anyhow::Result<(SshProcess, ChildStdin, ChildStdout)> {
        let mut command = Command::new("ssh");
        if let Some(file) = &options.ssh_config {
            command.arg("-F").arg(file);
        }
        // A separate process group lets ssh survive Ctrl-C and deliver the partial result. ssh cannot prompt the user
        // from such a group, so use batch mode.
        command.process_group(0).args(["-T", "-o", "BatchMode=yes", "-o", "RemoteCommand=none"]);
        // A shared connection that this process owned would take other sessions with it when it is killed. An existing one
        // is still used. Forwarded ports are for the user's own sessions, and only one connection could bind them.
        command.args(["-o", "ControlMaster=no", "-o", "ClearAllForwardings=yes"]);
        // Keepalives make ssh exit by itself if the coordinator has died and the network is down.
        command.args(["-o", &format!("ServerAliveInterval={}", options.timeout.as_secs())]);
        command.args(["--", host, &login_command(script)]);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|e| {
            PreconditionError::new(format!("cannot run ssh: {e}; install the OpenSSH client"))
        })?;
        let (input, output) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
        let errors = child.stderr.take().expect("piped");
        let (sender, stderr) = channel();
        let process = SshProcess { child, stderr };
        std::thread::Builder::new().name("ssh-stderr".to_owned()).spawn(move || sender.send(tail(errors)))?;
        Ok((process, input, output))
    }

    /// Returns the exit code and the end of standard error, after `ssh` has closed its output.
    pub fn finish(&mut self) -> (Option<i32>, String) {
        let status = process::end_within(&mut self.child, EXIT_WAIT).ok().flatten();
        (status.and_then(|status| status.code()), self.stderr.recv_timeout(EXIT_WAIT).unwrap_or_default())
    }

    /// Returns an exit code and a message that explain why `ssh` closed its output.
    pub fn diagnose(&mut self) -> (u8, String) {
        let (code, stderr) = self.finish();
        let detail = if stderr.is_empty() { stderr } else { format!(" ({stderr})") };
        match code {
            Some(126 | 127) => {
                (exit::PRECONDITION, format!("cannot run ringlog{detail}; install it or set --remote-binary"))
            }
            Some(255) | None => (exit::CONNECTION, format!("the SSH session ended{detail}")),
            Some(code) => (exit::FAILED, format!("the remote command exited with code {code}{detail}")),
        }
    }

    /// Kills `ssh` and waits for it.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for SshProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The end of a stream as one line without control characters.
fn tail(mut input: impl Read) -> String {
    let mut kept = Vec::new();
    while let Ok(1..) = io::copy(&mut input.by_ref().take(STDERR_BYTES as u64), &mut kept) {
        kept.drain(..kept.len().saturating_sub(STDERR_BYTES));
    }
    String::from_utf8_lossy(&kept).trim().replace(char::is_control, " ")
}
