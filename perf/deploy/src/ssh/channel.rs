//! JSON messages over a pair of pipes, one per line, with heartbeats in both directions.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use load::clock::now_ns;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An idle sender writes an empty line this often.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// The maximum size of a message. It is large because a worker's result grows with the number of producers times
/// partitions.
const MESSAGE_BYTES_MAX: u64 = 2 << 30;

/// Ends the output of login scripts, which could otherwise be mistaken for a version.
pub(super) const LOGIN_END: &str = "ringlog-login-end";

/// Writes messages on a new thread, so that a stalled connection does not block the caller. The queue needs no size
/// limit, because both ends close a silent connection after a timeout.
pub fn spawn_writer<T: Serialize + Send + 'static>(
    mut output: impl Write + Send + 'static,
) -> io::Result<Sender<T>> {
    let (sender, queue) = channel();
    let write = move || loop {
        let mut line = match queue.recv_timeout(HEARTBEAT) {
            Ok(message) => serde_json::to_vec(&message)?,
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => return io::Result::Ok(()),
        };
        line.push(b'\n');
        output.write_all(&line)?;
        output.flush()?;
    };
    thread::Builder::new().name("ssh-write".to_owned()).spawn(write)?;
    Ok(sender)
}

/// The time at which the peer last sent a byte. Bytes are tracked instead of messages, because a large message can
/// take long to arrive.
#[derive(Clone, Debug)]
pub struct Liveness(Arc<AtomicU64>);

impl Default for Liveness {
    fn default() -> Liveness {
        Liveness::new()
    }
}

impl Liveness {
    /// Starts the first silence now.
    pub fn new() -> Liveness {
        Liveness(Arc::new(AtomicU64::new(now_ns())))
    }

    /// Wraps `input` so that each read from it ends the silence.
    pub(super) fn track<R: Read>(&self, input: R) -> TrackedInput<R> {
        TrackedInput(input, self.clone())
    }

    /// The time since the last read.
    pub fn silence(&self) -> Duration {
        Duration::from_nanos(now_ns().saturating_sub(self.0.load(Ordering::Relaxed)))
    }
}

pub(super) struct TrackedInput<R>(R, Liveness);

impl<R: Read> Read for TrackedInput<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.read(buffer)?;
        self.1.0.store(now_ns(), Ordering::Relaxed);
        Ok(bytes)
    }
}

/// The receiving end of a connection.
pub struct MessageReader<R>(BufReader<TrackedInput<R>>);

impl<R: Read> MessageReader<R> {
    /// Reads messages from `input`, and reports each read to `liveness`.
    pub fn new(input: R, liveness: &Liveness) -> MessageReader<R> {
        MessageReader(BufReader::new(liveness.track(input)))
    }

    /// The next complete line, or `None` once the connection is closed.
    pub fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        if (&mut self.0).take(MESSAGE_BYTES_MAX).read_until(b'\n', &mut line)? as u64 == MESSAGE_BYTES_MAX {
            return Err(io::Error::other(format!("a message exceeds {MESSAGE_BYTES_MAX} bytes")));
        }
        Ok((line.pop() == Some(b'\n')).then_some(line))
    }

    /// Skips to the output of `ringlog --version` and returns the version, or `None` once the connection is closed. A
    /// wrapper script may print text before it, even on the same line.
    pub fn version(&mut self) -> io::Result<Option<String>> {
        while self.line()?.is_some_and(|line| !line.ends_with(LOGIN_END.as_bytes())) {}
        while let Some(line) = self.line()? {
            if let Some((_, version)) = String::from_utf8_lossy(&line).rsplit_once("ringlog ")
                && version.starts_with(|c: char| c.is_ascii_digit())
            {
                return Ok(Some(version.to_owned()));
            }
        }
        Ok(None)
    }

    /// The next message, or `None` once the connection is closed.
    pub fn message<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        while let Some(line) = self.line()? {
            if !line.is_empty() {
                return Ok(Some(serde_json::from_slice(&line)?));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_banner_is_not_mistaken_for_the_version() {
        let output = format!("Reserved for ringlog 2 tests\nWelcome{LOGIN_END}\nringlog 0.2.0 (abc)\n12\n");
        let mut reader = MessageReader::new(output.as_bytes(), &Liveness::new());
        assert_eq!(reader.version().unwrap().as_deref(), Some("0.2.0 (abc)"));
        assert_eq!(reader.message().unwrap(), Some(12));
    }

    #[test]
    fn heartbeats_are_skipped_and_a_truncated_message_is_not_delivered() {
        let mut reader = MessageReader::new(&b"\n\n12\n\nx\n34"[..], &Liveness::new());
        assert_eq!(reader.message().unwrap(), Some(12));
        assert!(reader.message::<u32>().is_err());
        assert_eq!(reader.message::<u32>().unwrap(), None);
    }
}
