//! The coordinator's connection to one worker.

use std::io::{self, Read};
use std::sync::mpsc::Sender;
use std::time::Duration;

use deploy::ssh::channel::{Liveness, MessageReader, spawn_writer};
use deploy::ssh::{HostOptions, SshProcess};
use load::clock::{CommonClock, now_ns};
use text::exit;
use text::quantity::DurationArg;
use text::version::build;

use super::clock_sync::{ClockOffset, ClockSync};
use super::protocol::{CoordinatorMessage, WorkerError, WorkerMessage};

/// The time between clock probes once the offset is known.
const PROBE_INTERVAL_NS: u64 = 250_000_000;

/// An event from a worker connection's reader thread.
pub(super) enum LinkEvent {
    Version(String),
    Message { message: WorkerMessage, received_ns: u64 },
    Closed(io::Result<()>),
}

/// Checks the worker's version, measures its clock and detects its loss.
pub(super) struct RemoteWorker {
    process: SshProcess,
    output: Sender<CoordinatorMessage>,
    liveness: Liveness,
    timeout: Duration,
    clock: CommonClock,
    sync: ClockSync,
    /// When the next clock probe is due. `None` while a probe is in flight.
    probe_due_ns: Option<u64>,
}

impl RemoteWorker {
    /// Starts worker `index`. Its `events` must be passed to [`RemoteWorker::handle`].
    pub(super) fn connect(
        options: &HostOptions,
        index: usize,
        clock: CommonClock,
        events: Sender<(usize, LinkEvent)>,
    ) -> anyhow::Result<RemoteWorker> {
        let binary = options.remote_binary.as_deref().unwrap_or("ringlog");
        let (process, stdin, stdout) =
            SshProcess::spawn_ringlog(options, &options.client_hosts[index], binary, "ssh-worker")?;
        let liveness = Liveness::new();
        let reader = MessageReader::new(stdout, &liveness);
        std::thread::Builder::new().name("ssh-read".to_owned()).spawn(move || {
            let emit = |event| drop(events.send((index, event)));
            emit(LinkEvent::Closed(read(reader, emit)));
        })?;
        let (output, timeout) = (spawn_writer(stdin)?, options.timeout);
        Ok(RemoteWorker {
            process,
            output,
            liveness,
            timeout,
            clock,
            sync: ClockSync::default(),
            probe_due_ns: None,
        })
    }

    /// Queues a message without blocking. The reader thread reports a broken connection.
    pub(super) fn send(&self, message: CoordinatorMessage) {
        let _ = self.output.send(message);
    }

    /// Returns the worker's clock offset, or `None` if it has not been measured yet. The worker cannot start a job
    /// before then.
    pub(super) fn clock_offset(&self) -> Option<ClockOffset> {
        self.sync.estimate()
    }

    /// Handles version checks, clock probes and disconnects. Returns any other message from the worker to the caller.
    pub(super) fn handle(&mut self, event: LinkEvent) -> Result<Option<WorkerMessage>, WorkerError> {
        let (exit_code, message) = match event {
            LinkEvent::Version(version) if version == build() => {
                self.send(CoordinatorMessage::Timeout(self.timeout));
                self.probe_due_ns = Some(0);
                return Ok(None);
            }
            LinkEvent::Message { message: WorkerMessage::Clock { sent_ns, worker_ns }, received_ns } => {
                self.sync.record(sent_ns, worker_ns, self.clock.common_ns(received_ns).cast_signed());
                self.probe_due_ns = Some(self.clock_offset().map_or(0, |_| received_ns + PROBE_INTERVAL_NS));
                return Ok(None);
            }
            LinkEvent::Message { message, .. } => return Ok(Some(message)),
            LinkEvent::Version(version) => (
                exit::PRECONDITION,
                format!(
                    "found ringlog {} instead of {}; install the same build or set --remote-binary",
                    version.escape_debug(),
                    build()
                ),
            ),
            LinkEvent::Closed(Ok(())) => self.process.diagnose(),
            LinkEvent::Closed(Err(error)) => {
                (exit::FAILED, format!("cannot read the worker's output: {error}"))
            }
        };
        Err(self.disconnect(exit_code, message))
    }

    /// Sends a clock probe if one is due, and fails if the worker has been silent for too long.
    pub(super) fn poll(&mut self) -> Result<(), WorkerError> {
        if self.liveness.silence() >= self.timeout {
            let message = format!("no response for {} (--ssh-timeout)", DurationArg(self.timeout));
            return Err(self.disconnect(exit::CONNECTION, message));
        }
        if self.probe_due_ns.take_if(|due_ns| *due_ns <= now_ns()).is_some() {
            self.send(CoordinatorMessage::ClockProbe {
                sent_ns: self.clock.common_ns(now_ns()).cast_signed(),
            });
        }
        Ok(())
    }

    fn disconnect(&mut self, exit_code: u8, message: String) -> WorkerError {
        self.process.kill();
        WorkerError { exit_code, message }
    }
}

fn read(mut reader: MessageReader<impl Read>, emit: impl Fn(LinkEvent)) -> io::Result<()> {
    if let Some(version) = reader.version()? {
        emit(LinkEvent::Version(version));
    }
    while let Some(message) = reader.message()? {
        emit(LinkEvent::Message { message, received_ns: now_ns() });
    }
    Ok(())
}
