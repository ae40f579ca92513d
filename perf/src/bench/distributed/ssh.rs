//! An OpenSSH client process that runs a worker.

use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use super::args::DistributedArgs;
use crate::bench::describe::quoted;
use crate::exit::{self, PreconditionError};
use crate::process;

/// How long `ssh` may take to exit after closing its output.
const EXIT_WAIT: Duration = Duration::from_secs(2);

/// How much of the end of standard error is kept for error messages.
const STDERR_BYTES: usize = 1_024;

/// A running `ssh` process. Dropping it kills the process, which closes the worker's input and so stops the worker.
#[derive(Debug)]
pub(super) struct SshProcess {
    child: Child,
    stderr: Receiver<String>,
}

impl SshProcess {
    pub(super) fn spawn(
        args: &DistributedArgs,
        host: &str,
    ) -> anyhow::Result<(SshProcess, ChildStdin, ChildStdout)> {
        let mut command = Command::new("ssh");
        if let Some(file) = &args.ssh_config {
            command.arg("-F").arg(file);
        }
        // A separate process group lets ssh survive Ctrl-C and deliver the partial result. ssh cannot prompt the user
        // from such a group, so use batch mode.
        command.process_group(0).args(["-T", "-o", "BatchMode=yes", "-o", "RemoteCommand=none"]);
        // Keepalives make ssh exit by itself if the coordinator has died and the network is down.
        command.args(["-o", &format!("ServerAliveInterval={}", args.timeout().as_secs())]);
        command.args(["--", host, &remote_command(args.remote_binary.as_deref().unwrap_or("ringlog"))]);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|e| {
            PreconditionError::new(format!("cannot run ssh: {e}; --hosts needs the OpenSSH client"))
        })?;
        let (input, output) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
        let errors = child.stderr.take().expect("piped");
        let (sender, stderr) = channel();
        let process = SshProcess { child, stderr };
        std::thread::Builder::new().name("ssh-stderr".to_owned()).spawn(move || sender.send(tail(errors)))?;
        Ok((process, input, output))
    }

    /// Returns an exit code and a message that explain why `ssh` closed its output.
    pub(super) fn diagnose(&mut self) -> (u8, String) {
        let status = process::end_within(&mut self.child, EXIT_WAIT).ok().flatten();
        let stderr = self.stderr.recv_timeout(EXIT_WAIT).unwrap_or_default();
        let detail = if stderr.is_empty() { stderr } else { format!(" ({stderr})") };
        match status.and_then(|status| status.code()) {
            Some(126 | 127) => {
                (exit::PRECONDITION, format!("cannot run ringlog{detail}; install it or set --remote-binary"))
            }
            Some(255) | None => (exit::CONNECTION, format!("the SSH session ended{detail}")),
            Some(code) => (exit::FAILED, format!("the worker exited with code {code}{detail}")),
        }
    }

    pub(super) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for SshProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Builds the remote shell command. The executable's path is the only user text that the remote shell sees. Every
/// release supports `--version`.
fn remote_command(binary: &str) -> String {
    let binary =
        binary.strip_prefix("~/").map_or_else(|| quoted(binary), |rest| format!("~/{}", quoted(rest)));
    format!("{binary} --version && exec {binary} bench ssh-worker")
}

/// The end of a stream as one line without control characters.
fn tail(mut input: impl Read) -> String {
    let mut kept = Vec::new();
    while let Ok(1..) = io::copy(&mut input.by_ref().take(STDERR_BYTES as u64), &mut kept) {
        kept.drain(..kept.len().saturating_sub(STDERR_BYTES));
    }
    String::from_utf8_lossy(&kept).trim().replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shell_takes_the_executable_path_literally() {
        let home = tempfile::tempdir().unwrap();
        let name = "it's $(echo a) `echo b`; \"c\" *";
        std::fs::create_dir(home.path().join(name)).unwrap();
        std::os::unix::fs::symlink("/bin/echo", home.path().join(name).join("echo")).unwrap();
        for path in [format!("~/{name}/echo"), format!("{}/{name}/echo", home.path().display())] {
            let shell =
                Command::new("sh").env("HOME", home.path()).args(["-c", &remote_command(&path)]).output();
            assert!(shell.unwrap().stdout.ends_with(b"\nbench ssh-worker\n"), "{path}");
        }
    }
}
