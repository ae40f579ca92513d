//! Writes a broker's log on a dedicated thread, so that a slow disk or a full pipe does not freeze the cores.
//!
//! While the sink is healthy, a thread that logs waits until its line is written, so that SIGKILL does not lose it. Once
//! these waits reach their limit, later lines are only queued until the writer has caught up. A full queue blocks the
//! threads that log instead of dropping lines, because the log contains the audit events. Lines
//! that the sink rejects are lost, and the next line that it accepts says how many.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a thread waits for its line to be written.
const LINE_WAIT: Duration = Duration::from_millis(20);

/// All lines of this period share one wait limit, so that a burst of lines cannot stall a core.
const WAIT_PERIOD: Duration = Duration::from_secs(1);

/// The limit on the total size of unwritten lines.
const QUEUE_BYTES_MAX: usize = 4 << 20;

/// The limit on a write that combines several lines. It equals `PIPE_BUF`, so another process that writes to the same
/// pipe cannot split a line.
const BATCH_BYTES_MAX: usize = 4096;

/// The log lines that wait for the writer thread. Each call of [`Write::write`] queues one line.
pub(super) struct LogQueue {
    state: Mutex<QueueState>,
    bytes_max: usize,
    /// Wakes the writer thread.
    line_queued: Condvar,
    /// Wakes the threads that wait for a write or for capacity.
    batch_written: Condvar,
}

#[derive(Default)]
struct QueueState {
    lines: VecDeque<Vec<u8>>,
    /// The bytes queued since the start. A line is written once `written_bytes` reaches the value that includes it.
    queued_bytes: u64,
    /// The bytes whose write has ended, with or without an error.
    written_bytes: u64,
    /// Whether a line was overdue, and the queue has not been empty since.
    is_lagging: bool,
    /// The start of the current [`WAIT_PERIOD`], and how long threads have waited for their lines since.
    waited: Option<(Instant, Duration)>,
}

impl LogQueue {
    /// Starts the thread that writes to `sink`, which must be unbuffered. The thread runs until the process exits, and
    /// inherits the caller's CPU affinity, so do not call this on a core.
    pub(super) fn start(sink: impl Write + Send + 'static) -> io::Result<Arc<LogQueue>> {
        LogQueue::start_with_limit(sink, QUEUE_BYTES_MAX)
    }

    fn start_with_limit(sink: impl Write + Send + 'static, bytes_max: usize) -> io::Result<Arc<LogQueue>> {
        let queue = Arc::new(LogQueue {
            state: Mutex::default(),
            bytes_max,
            line_queued: Condvar::new(),
            batch_written: Condvar::new(),
        });

        let writer = queue.clone();
        std::thread::Builder::new().name("log-writer".to_owned()).spawn(move || writer.run_writer(sink))?;
        Ok(queue)
    }

    /// Waits at most `limit` for the lines queued so far. Returns false if some of them are still unwritten.
    pub(super) fn drain(&self, limit: Duration) -> bool {
        let state = self.lock();
        let end = state.queued_bytes;
        self.wait_until_written(state, end, limit).written_bytes >= end
    }

    /// Queues a line, and waits at most `limit` for its write unless the writer is lagging.
    fn append(&self, line: &[u8], limit: Duration) {
        let line = line.to_vec();
        let is_full = |state: &mut QueueState| !state.has_capacity(line.len(), self.bytes_max);
        let mut state =
            self.batch_written.wait_while(self.lock(), is_full).unwrap_or_else(PoisonError::into_inner);

        state.queued_bytes += line.len() as u64;
        state.lines.push_back(line);
        self.line_queued.notify_one();

        if !state.is_lagging {
            let (end, now) = (state.queued_bytes, Instant::now());
            let current =
                state.waited.filter(|(since, _)| now.saturating_duration_since(*since) < WAIT_PERIOD);
            let (since, waited) = current.unwrap_or((now, Duration::ZERO));

            state = self.wait_until_written(state, end, limit.saturating_sub(waited));
            state.waited = Some((since, waited + now.elapsed()));
            state.is_lagging |= state.written_bytes < end;
        }
    }

    fn wait_until_written<'a>(
        &self,
        state: MutexGuard<'a, QueueState>,
        end: u64,
        limit: Duration,
    ) -> MutexGuard<'a, QueueState> {
        let waited = self.batch_written.wait_timeout_while(state, limit, |state| state.written_bytes < end);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn run_writer(&self, mut sink: impl Write) {
        let mut lost_lines = 0;
        loop {
            let waited = self.line_queued.wait_while(self.lock(), |state| state.lines.is_empty());
            let batch = waited.unwrap_or_else(PoisonError::into_inner).take_batch();

            write_batch(&mut sink, &batch, &mut lost_lines);

            self.lock().finish_batch(batch.len());
            self.batch_written.notify_all();
        }
    }

    /// Ignores poisoning, because the panic hook uses the queue.
    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Writes a batch after the report of any `lost_lines`, or adds its lines to them.
fn write_batch(sink: &mut impl Write, batch: &[u8], lost_lines: &mut usize) {
    if *lost_lines > 0 {
        // The first newline ends a line that was written in part.
        let report =
            format!("\nringlog: standard error failed, and up to {lost_lines} log lines were lost\n");
        if sink.write_all(report.as_bytes()).is_ok() {
            *lost_lines = 0;
        }
    }

    if *lost_lines > 0 || sink.write_all(batch).is_err() {
        *lost_lines += batch.split_inclusive(|byte| *byte == b'\n').count();
    }
}

impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.append(line, LINE_WAIT);
        Ok(line.len())
    }

    /// Does not wait, because a core may call it. See [`LogQueue::drain`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl QueueState {
    /// Returns whether a line of this size may be queued. An empty queue accepts any line.
    fn has_capacity(&self, line_bytes: usize, bytes_max: usize) -> bool {
        let unwritten = (self.queued_bytes - self.written_bytes) as usize;
        unwritten == 0 || unwritten + line_bytes <= bytes_max
    }

    /// Removes the oldest line, and the following lines that fit into the same write.
    fn take_batch(&mut self) -> Vec<u8> {
        let mut batch = self.lines.pop_front().unwrap_or_default();
        while let Some(line) = self.lines.pop_front_if(|line| batch.len() + line.len() <= BATCH_BYTES_MAX) {
            batch.extend_from_slice(&line);
        }
        batch
    }

    fn finish_batch(&mut self, bytes: usize) {
        self.written_bytes += bytes as u64;
        if self.written_bytes == self.queued_bytes {
            self.is_lagging = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// A wait that outlasts the test.
    const FOREVER: Duration = Duration::from_secs(3600);

    /// Turns a hang into a failure.
    const HANG_LIMIT: Duration = Duration::from_secs(60);

    /// The opportunity that a blocked thread gets to return by mistake. A slow machine cannot fail a test through it.
    const GRACE: Duration = Duration::from_millis(20);

    /// A sink whose writes block until the test receives them.
    struct BlockedSink(mpsc::SyncSender<String>);

    impl Write for BlockedSink {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let text = String::from_utf8_lossy(bytes).into_owned();
            self.0.send(text).map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn blocked_queue(bytes_max: usize) -> (Arc<LogQueue>, mpsc::Receiver<String>) {
        let (sink, writes) = mpsc::sync_channel(0);
        (LogQueue::start_with_limit(BlockedSink(sink), bytes_max).unwrap(), writes)
    }

    /// Logs a line on another thread. The returned channel reports when that call has returned.
    fn spawn_append(queue: &Arc<LogQueue>, line: &str, limit: Duration) -> mpsc::Receiver<()> {
        let (queue, line) = (queue.clone(), line.to_owned());
        let (sender, returned) = mpsc::channel();
        std::thread::spawn(move || {
            queue.append(line.as_bytes(), limit);
            sender.send(()).unwrap();
        });
        returned
    }

    #[track_caller]
    fn assert_returns(call: &mpsc::Receiver<()>) {
        assert_eq!(call.recv_timeout(HANG_LIMIT), Ok(()));
    }

    #[track_caller]
    fn assert_blocks(call: &mpsc::Receiver<()>) {
        assert_eq!(call.recv_timeout(GRACE), Err(mpsc::RecvTimeoutError::Timeout));
    }

    /// Lets writes complete until they amount to `expected`.
    #[track_caller]
    fn assert_writes(writes: &mpsc::Receiver<String>, expected: &str) {
        let mut written = String::new();
        while written.len() < expected.len() {
            written += &writes.recv_timeout(HANG_LIMIT).unwrap();
        }
        assert_eq!(written, expected);
    }

    #[test]
    fn after_an_overdue_line_nothing_waits_until_the_writer_has_caught_up() {
        let (queue, writes) = blocked_queue(QUEUE_BYTES_MAX);
        assert_returns(&spawn_append(&queue, "overdue\n", LINE_WAIT));
        assert_returns(&spawn_append(&queue, "second\n", FOREVER));
        assert_returns(&spawn_append(&queue, "third\n", FOREVER));

        assert_writes(&writes, "overdue\nsecond\nthird\n");
        assert!(queue.drain(HANG_LIMIT));

        let call = spawn_append(&queue, "awaited\n", FOREVER);
        assert_blocks(&call);
        assert_writes(&writes, "awaited\n");
        assert_returns(&call);
    }

    #[test]
    fn full_queue_blocks_the_caller_and_drops_nothing() {
        let (queue, writes) = blocked_queue(8);
        assert_returns(&spawn_append(&queue, "one\n", Duration::ZERO));
        assert_returns(&spawn_append(&queue, "two\n", Duration::ZERO));

        let call = spawn_append(&queue, "larger than the queue\n", Duration::ZERO);
        assert_blocks(&call);

        assert_writes(&writes, "one\ntwo\nlarger than the queue\n");
        assert_returns(&call);
    }

    #[test]
    fn draining_gives_up_on_a_blocked_sink() {
        let (queue, writes) = blocked_queue(QUEUE_BYTES_MAX);
        assert_returns(&spawn_append(&queue, "last\n", Duration::ZERO));
        assert!(!queue.drain(GRACE));

        assert_writes(&writes, "last\n");
        assert!(queue.drain(HANG_LIMIT));
    }

    #[test]
    fn lost_lines_are_reported_once_the_sink_works_again() {
        let (mut full, mut working, mut lost) = (&mut [0_u8; 0][..], Vec::new(), 0);
        write_batch(&mut full, b"a\nb\n", &mut lost);
        write_batch(&mut full, b"c\n", &mut lost);
        write_batch(&mut working, b"d\n", &mut lost);
        write_batch(&mut working, b"e\n", &mut lost);

        assert_eq!(working, b"\nringlog: standard error failed, and up to 3 log lines were lost\nd\ne\n");
    }

    #[test]
    fn batches_contain_whole_lines_and_fit_into_an_atomic_pipe_write() {
        let lines = [2048, 2048, 1, 5000, 1].map(|bytes| vec![b'x'; bytes]);
        let mut state = QueueState { lines: lines.into(), ..QueueState::default() };

        let batches = [(); 4].map(|()| state.take_batch().len());
        assert_eq!(batches, [4096, 1, 5000, 1]);
    }
}
