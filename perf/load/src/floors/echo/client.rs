//! The client of the echo test. Like the load generator, it busy-polls on its own core, so that it adds the same
//! latency as the load generator does.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use super::super::budget::LoopLimit;
use super::super::cores::Cores;
use super::super::network::{SpinTimeout, TcpEndpoint, Wait};
use super::super::sample::Sample;
use super::{GROUP_BYTES_MAX, REPLY_BYTES};
use crate::clock::now_ns;
use crate::schedule::{Arrivals, Schedule, ScheduleSpec};

/// Bytes in flight in a saturated echo test, enough for two group commits and both sockets' buffers.
const WINDOW_BYTES: u64 = 4 << 20;

/// Warm-up before an open-loop measurement.
const WARM_UP: Duration = Duration::from_millis(300);

/// Timeout for the last responses.
const DRAIN: Duration = Duration::from_secs(5);

/// Seed of the random arrival times.
const SEED: u64 = 1;

/// Sends one record at a time and waits for each response.
pub(super) fn one_at_a_time(
    stream: TcpStream,
    cores: Cores,
    record_bytes: usize,
    time: Duration,
) -> io::Result<Sample> {
    let wait = if cores.has_separate_cpus() { Wait::Spin } else { Wait::Block };
    let mut end = TcpEndpoint::new(stream, wait)?;
    let (record, mut reply) = (vec![7; record_bytes], [0; REPLY_BYTES]);
    let mut sample = Sample::new();
    let mut until = LoopLimit::starting_now(time, u64::MAX);
    while !until.is_over(0) {
        let begun = Instant::now();
        end.write_all(&record)?;
        if !end.read_all(&mut reply)? {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        sample.take(record_bytes as u64, begun.elapsed());
    }
    sample.wall = until.elapsed();
    end.finish()?;
    Ok(sample)
}

/// Returns whether an I/O call should simply be retried, because it would block or was interrupted by pausing the
/// process.
fn is_retryable_io(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

/// The client's connection, which tracks unsent bytes and received replies.
#[derive(Debug)]
struct EchoConnection {
    stream: TcpStream,
    bytes: Vec<u8>,
    to_send: u64,
    replies: Vec<u8>,
    /// The number of bytes received so far of the current, incomplete reply.
    partial: usize,
}

impl EchoConnection {
    fn new(stream: TcpStream) -> io::Result<EchoConnection> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(EchoConnection {
            stream,
            bytes: vec![7; GROUP_BYTES_MAX],
            to_send: 0,
            replies: vec![0; 64 << 10],
            partial: 0,
        })
    }

    /// Sends as many pending bytes as the socket accepts.
    fn send(&mut self) -> io::Result<()> {
        while self.to_send > 0 {
            let len = usize::try_from(self.to_send).unwrap_or(usize::MAX).min(self.bytes.len());
            match self.stream.write(&self.bytes[..len]) {
                Ok(n) => self.to_send -= n as u64,
                Err(e) if is_retryable_io(&e) => return Ok(()),
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Returns the number of records acknowledged since the last call.
    fn answered(&mut self) -> io::Result<u64> {
        match self.stream.read(&mut self.replies) {
            Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                let have = self.partial + n;
                self.partial = have % REPLY_BYTES;
                Ok((have / REPLY_BYTES) as u64)
            }
            Err(e) if is_retryable_io(&e) => Ok(0),
            Err(e) => Err(e),
        }
    }
}

/// Sends records on a schedule, regardless of the server's progress. If a record still has no response [`DRAIN`]
/// after the schedule ends, the time that it has waited so far counts as its latency.
pub(super) fn at_rate(
    stream: TcpStream,
    record_bytes: usize,
    records_per_s: f64,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    let mut line = EchoConnection::new(stream)?;
    let begin = now_ns();
    let from = begin + WARM_UP.as_nanos() as u64;
    let end = from + time.as_nanos() as u64;
    // One copy of the schedule tracks the next record to send, and the other tracks the next record to be
    // acknowledged.
    let mut plan = Schedule::new(begin, ScheduleSpec::steady(records_per_s, Arrivals::Poisson), SEED);
    let mut answers = plan.clone();
    let (mut planned, mut done) = (0_u64, 0_u64);
    let mut sample = Sample::new();
    let take = |sample: &mut Sample, due: u64, now: u64| {
        if due >= from {
            sample.count(1, record_bytes as u64);
            sample.record(now.saturating_sub(due));
        }
    };
    loop {
        let now = now_ns();
        while plan.due_ns() <= now.min(end) && sample.bytes < bytes_max {
            line.to_send += record_bytes as u64;
            planned += 1;
            plan.advance();
        }
        line.send()?;
        let answered = line.answered()?;
        let now = now_ns();
        for _ in 0..answered {
            take(&mut sample, answers.due_ns(), now);
            answers.advance();
        }
        done += answered;
        let over = plan.due_ns() > end || sample.bytes >= bytes_max;
        if over && done == planned {
            break;
        }
        if now > end + DRAIN.as_nanos() as u64 {
            for _ in done..planned {
                take(&mut sample, answers.due_ns(), now);
                answers.advance();
            }
            break;
        }
        if answered == 0 {
            std::hint::spin_loop();
        }
    }
    sample.wall = Duration::from_nanos(now_ns().min(end).saturating_sub(from));
    line.stream.shutdown(std::net::Shutdown::Write)?;
    Ok(sample)
}

/// Sends records as fast as they are acknowledged, with [`WINDOW_BYTES`] in flight. The measurement ends at the last
/// response.
pub(super) fn saturating(
    stream: TcpStream,
    record_bytes: usize,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    let mut line = EchoConnection::new(stream)?;
    let window = (WINDOW_BYTES / record_bytes as u64).max(2);
    let (mut sent, mut sample) = (0_u64, Sample::new());
    let mut until = LoopLimit::starting_now(time, bytes_max);
    let mut patience = SpinTimeout::new();
    let (mut over, mut finished) = (false, false);
    while !over || sample.operations < sent {
        while !over && sent - sample.operations < window {
            line.to_send += record_bytes as u64;
            sent += 1;
        }
        line.send()?;
        over = over || until.is_over(sample.bytes);
        if over && !finished && line.to_send == 0 {
            line.stream.shutdown(std::net::Shutdown::Write)?;
            finished = true;
        }
        match line.answered()? {
            0 => patience.again()?,
            n => {
                sample.count(n, n * record_bytes as u64);
                patience = SpinTimeout::new();
            }
        }
    }
    sample.wall = until.elapsed();
    Ok(sample)
}
