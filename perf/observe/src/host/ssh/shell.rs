//! A shell that runs `sample.sh` on one host, and prints a sample on request.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::{Context, bail};
use deploy::ssh::{HostOptions, MonitoredHost, SshProcess};
use text::shell::quoted_path;

const SCRIPT: &str = include_str!("sample.sh");
const END_OF_SAMPLE: &[u8] = b"\nringlog-sample-end\n";
/// Enough for thousands of CPUs and devices.
const SAMPLE_BYTES_MAX: u64 = 8 << 20;

enum ShellProcess {
    Local(Child),
    Ssh(SshProcess),
}

impl Drop for ShellProcess {
    fn drop(&mut self) {
        if let ShellProcess::Local(child) = self {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// The shell ends with its input, so it cannot outlive this process.
pub(super) struct SamplingShell {
    input: ChildStdin,
    process: ShellProcess,
    samples: Receiver<String>,
    /// The number of samples that were requested but not yet received.
    pub(super) in_flight: usize,
}

impl SamplingShell {
    /// Starts the shell through SSH, or locally without `ssh`. The first sample needs no request.
    pub(super) fn start(host: &MonitoredHost, ssh: Option<&HostOptions>) -> anyhow::Result<Self> {
        let pid = host.pid.map(|pid| pid.to_string()).unwrap_or_default();
        let script =
            format!("set -- '{pid}' {}\n{SCRIPT}", quoted_path(host.data_dir.as_deref().unwrap_or("")));
        let (process, input, output) = if let Some(options) = ssh {
            let (process, input, output) = SshProcess::spawn(options, &host.destination, &script)?;
            (ShellProcess::Ssh(process), input, output)
        } else {
            // In its own process group, the shell survives Ctrl-C and can take the final sample.
            let mut command = Command::new("sh");
            command.args(["-c", &script]).process_group(0);
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut child = command.spawn().context("cannot run sh")?;
            let (input, output) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
            (ShellProcess::Local(child), input, output)
        };
        let (sender, samples) = sync_channel(4);
        let mut output = BufReader::new(output);
        std::thread::Builder::new().name("host-monitor".to_string()).spawn(move || {
            std::iter::from_fn(|| read_sample(&mut output)).try_for_each(|sample| sender.send(sample))
        })?;
        Ok(Self { input, process, samples, in_flight: 1 })
    }

    /// Never blocks, because all requests of a run fit into the pipe. [`Self::receive`] reports a closed connection.
    pub(super) fn request(&mut self) {
        self.in_flight += 1;
        let _ = self.input.write_all(b"\n");
    }

    /// Returns the next requested sample, if it arrives within `timeout`.
    pub(super) fn receive(&mut self, timeout: Duration) -> anyhow::Result<Option<String>> {
        if self.in_flight == 0 {
            return Ok(None);
        }
        match (self.samples.recv_timeout(timeout), &mut self.process) {
            (Ok(sample), _) => {
                self.in_flight -= 1;
                Ok(Some(sample))
            }
            (Err(RecvTimeoutError::Timeout), _) => Ok(None),
            (Err(_), ShellProcess::Local(_)) => bail!("the shell exited"),
            (Err(_), ShellProcess::Ssh(process)) => match process.finish().1.as_str() {
                "" => bail!("the SSH session ended"),
                stderr => bail!("the SSH session ended ({stderr})"),
            },
        }
    }
}

fn read_sample(output: impl BufRead) -> Option<String> {
    let (mut output, mut sample) = (Read::take(output, SAMPLE_BYTES_MAX), Vec::new());
    while !sample.ends_with(END_OF_SAMPLE) {
        output.read_until(b'\n', &mut sample).ok().filter(|bytes| *bytes > 0)?;
    }
    Some(String::from_utf8_lossy(&sample).into_owned())
}
