//! A worker's connection to its coordinator, on standard input and output.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{io, thread};

use deploy::ssh::TIMEOUT_DEFAULT;
use deploy::ssh::channel::{Liveness, MessageReader, spawn_writer};
use load::clock::{CommonClock, now_ns};
use text::exit;

use super::protocol::{CoordinatorMessage, Job, WorkerMessage};

const SILENCE_POLL: Duration = Duration::from_millis(250);

/// How long a worker that has lost its coordinator may take to finish in-flight requests and delete its topics.
const CLEANUP_MAX: Duration = Duration::from_secs(90);

/// Responds to clock probes and watches the coordinator on background threads.
pub(in crate::bench) struct Uplink {
    output: Sender<WorkerMessage>,
    /// The coordinator's messages. The channel disconnects once the coordinator is lost.
    input: Receiver<CoordinatorMessage>,
}

impl Uplink {
    /// Sets `stop` when the coordinator requests it, closes the connection or falls silent.
    pub(in crate::bench) fn open(stop: Arc<AtomicBool>) -> io::Result<Uplink> {
        let (output, liveness) = (spawn_writer(io::stdout())?, Liveness::new());
        let ((received, unhandled), (forward, input)) = (channel(), channel());
        let (reader, replies) = (MessageReader::new(io::stdin(), &liveness), output.clone());
        thread::Builder::new()
            .name("ssh-read".to_owned())
            .spawn(move || read(reader, &replies, &received))?;
        thread::Builder::new().name("watchdog".to_owned()).spawn(move || {
            watch(&unhandled, &liveness, &stop, &forward);
            stop.store(true, Ordering::Relaxed);
            drop(forward);
            thread::sleep(CLEANUP_MAX);
            std::process::exit(exit::CONNECTION.into());
        })?;
        Ok(Uplink { output, input })
    }

    /// Queues a message without blocking. The watchdog handles a broken connection.
    pub(in crate::bench) fn send(&self, message: WorkerMessage) {
        let _ = self.output.send(message);
    }

    /// Waits for the job. Returns `None` if the coordinator is lost first.
    pub(in crate::bench) fn await_job(&self) -> Option<Box<Job>> {
        if let Ok(CoordinatorMessage::Start(job)) = self.input.recv() { Some(job) } else { None }
    }

    /// Whether the coordinator confirms the result before it is lost.
    pub(in crate::bench) fn await_release(&self) -> bool {
        matches!(self.input.recv(), Ok(CoordinatorMessage::Release))
    }
}

fn read(
    mut reader: MessageReader<io::Stdin>,
    replies: &Sender<WorkerMessage>,
    received: &Sender<CoordinatorMessage>,
) -> Option<()> {
    let clock = CommonClock::new(0);
    loop {
        // A decoding error is not printed, because it may quote a secret.
        match reader.message().ok()?? {
            CoordinatorMessage::ClockProbe { sent_ns } => {
                let worker_ns = clock.common_ns(now_ns()).cast_signed();
                replies.send(WorkerMessage::Clock { sent_ns, worker_ns }).ok()?;
            }
            message => received.send(message).ok()?,
        }
    }
}

/// Handles the coordinator's messages, and returns once the connection closes or times out.
fn watch(
    messages: &Receiver<CoordinatorMessage>,
    liveness: &Liveness,
    stop: &AtomicBool,
    forward: &Sender<CoordinatorMessage>,
) {
    let mut timeout = TIMEOUT_DEFAULT;
    loop {
        match messages.recv_timeout(SILENCE_POLL) {
            Ok(CoordinatorMessage::Timeout(time)) => timeout = time,
            Ok(CoordinatorMessage::Stop) => stop.store(true, Ordering::Relaxed),
            Ok(message) => drop(forward.send(message)),
            Err(RecvTimeoutError::Timeout) if liveness.silence() < timeout => {}
            Err(_) => return,
        }
    }
}
