//! Runs several commands in one SSH login, on a host that has only a POSIX shell.

use std::fs::File;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use text::quantity::DurationArg;

use super::args::HostOptions;
use super::channel::{Liveness, MessageReader};
use super::process::SshProcess;

/// How often the stop flag and the timeout are checked.
const POLL: Duration = Duration::from_millis(100);

/// Distinguishes responses from the output of login scripts.
const RESPONSE_PREFIX: &str = "ringlog-shell: ";

/// Runs each input line and prints its status and output on one line. The first failure ends the loop, because the rest
/// of an upload would otherwise be read as commands.
const COMMAND_LOOP: &str = r#"
trap 'exit 1' HUP PIPE TERM
while IFS= read -r line; do
    output=$(eval "$line" 2>&1)
    status=$?
    printf '\nringlog-shell: %s %s\n' "$status" "$(printf %s "$output" | tr '\n' ' ')"
    [ "$status" = 0 ] || exit 1
done"#;

/// The output of a command that failed. Other errors concern the connection.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct CommandFailed(pub(crate) String);

/// A shell on a host. It cannot be used after an error.
pub(crate) struct RemoteShell<'a> {
    process: SshProcess,
    input: Sender<Box<dyn Read + Send>>,
    responses: Receiver<String>,
    liveness: Liveness,
    timeout: Duration,
    stop: &'a AtomicBool,
}

impl<'a> RemoteShell<'a> {
    /// Logs in and runs `prologue`, whose variables all commands can use.
    pub(crate) fn open(
        options: &HostOptions,
        host: &str,
        prologue: &str,
        stop: &'a AtomicBool,
    ) -> anyhow::Result<RemoteShell<'a>> {
        let (process, mut stdin, stdout) =
            SshProcess::spawn(options, host, &format!("{prologue}{COMMAND_LOOP}"))?;
        let liveness = Liveness::new();
        let (input, queue) = channel::<Box<dyn Read + Send>>();
        thread::Builder::new().name("ssh-write".to_owned()).spawn(move || {
            queue
                .into_iter()
                .try_for_each(|mut data| io::copy(&mut data, &mut stdin).and_then(|_| stdin.flush()))
        })?;
        let mut reader = MessageReader::new(stdout, &liveness);
        let (sender, responses) = channel();
        thread::Builder::new().name("ssh-read".to_owned()).spawn(move || {
            while let Ok(Some(line)) = reader.line() {
                if let Some(response) = String::from_utf8_lossy(&line).strip_prefix(RESPONSE_PREFIX) {
                    let _ = sender.send(response.replace(char::is_control, " "));
                }
            }
        })?;
        Ok(RemoteShell { process, input, responses, liveness, timeout: options.timeout, stop })
    }

    /// Runs `command` and returns its standard output and standard error as one line.
    pub(crate) fn run(&mut self, command: &str) -> anyhow::Result<String> {
        self.exchange(command, io::empty())
    }

    /// Copies `file` to the path that the shell word `target` expands to, and creates its directory.
    pub(crate) fn upload(&mut self, file: File, target: &str, executable: bool) -> anyhow::Result<()> {
        let (bytes, mode) = (file.metadata()?.len(), if executable { "700" } else { "600" });
        let command = format!(
            r#"f={target}; mkdir -p "${{f%/*}}" && head -c {bytes} >"$f" && [ $(wc -c <"$f") = {bytes} ] && chmod {mode} "$f""#
        );
        // The host is silent during an upload, so the upload's progress counts as a heartbeat.
        self.exchange(&command, self.liveness.track(file.take(bytes))).map(drop)
    }

    fn exchange(&mut self, command: &str, data: impl Read + Send + 'static) -> anyhow::Result<String> {
        ensure!(!command.contains('\n'), "a path contains a line break: {command:?}");
        // The reader thread reports a broken connection.
        let _ = self.input.send(Box::new(io::Cursor::new(format!("{command}\n")).chain(data)));
        let started = Instant::now();
        loop {
            ensure!(!self.stop.load(Ordering::Relaxed), "interrupted");
            match self.responses.recv_timeout(POLL) {
                Ok(response) => match response.split_once(' ').unwrap_or((&response, "")) {
                    ("0", output) => return Ok(output.to_owned()),
                    (status, "") => bail!(CommandFailed(format!("exit code {status}"))),
                    (_, output) => bail!(CommandFailed(output.to_owned())),
                },
                Err(RecvTimeoutError::Disconnected) => bail!(self.process.diagnose().1),
                Err(RecvTimeoutError::Timeout) => ensure!(
                    self.liveness.silence().min(started.elapsed()) < self.timeout,
                    "no response for {} (--ssh-timeout); check that `ssh HOST true` returns without a prompt, also \
                     from a jump host",
                    DurationArg(self.timeout)
                ),
            }
        }
    }
}
