//! Measures TCP over loopback, with each end of the connection on its own core.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::budget::LoopLimit;
use super::cores::Cores;
use super::sample::Sample;
use crate::cpus::pin;

/// Request size, typical of a small durable produce.
pub(super) const REQUEST_BYTES: usize = 1 << 10;

/// Reply size, typical of a framed produce response.
pub(super) const REPLY_BYTES: usize = 64;

/// How long an endpoint waits for its peer before it times out.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Number of spin-loop hints between two polls of a busy-polling endpoint.
const SPIN_HINTS: usize = 4;

/// Number of polls between two clock reads.
const POLLS_PER_CLOCK_READ: u32 = 4_096;

/// How an endpoint waits for data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Sleep in `recv` until data arrives.
    Block,
    /// Busy-poll without sleeping.
    Spin,
}

/// The direction of a stream test.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// From the client to the server, like produced data.
    In,
    /// From the server to the client, like fetched data.
    Out,
}

/// Limits how long an endpoint busy-polls.
#[derive(Debug)]
pub(super) struct SpinTimeout {
    begun: Instant,
    looks: u32,
}

impl SpinTimeout {
    pub(super) fn new() -> SpinTimeout {
        SpinTimeout { begun: Instant::now(), looks: 0 }
    }

    /// Spins for a few nanoseconds. Returns an error once [`SILENCE_MAX`] has elapsed.
    pub(super) fn again(&mut self) -> io::Result<()> {
        (0..SPIN_HINTS).for_each(|_| std::hint::spin_loop());
        self.looks = self.looks.wrapping_add(1);
        if self.looks.is_multiple_of(POLLS_PER_CLOCK_READ) && self.begun.elapsed() > SILENCE_MAX {
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

/// One end of a connection.
#[derive(Debug)]
pub(super) struct TcpEndpoint {
    pub(super) stream: TcpStream,
    wait: Wait,
}

impl TcpEndpoint {
    pub(super) fn new(stream: TcpStream, wait: Wait) -> io::Result<TcpEndpoint> {
        stream.set_nodelay(true)?;
        stream.set_nonblocking(wait == Wait::Spin)?;
        stream.set_read_timeout(Some(SILENCE_MAX))?;
        Ok(TcpEndpoint { stream, wait })
    }

    /// Reads at least one byte and returns the count, or 0 if the peer has closed its side.
    pub(super) fn read_some(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut patience = SpinTimeout::new();
        loop {
            match self.stream.read(into) {
                // Pausing and resuming the process interrupts the read.
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                // On a blocking socket, `WouldBlock` means that the `SILENCE_MAX` timeout expired, so it is returned
                // as an error.
                Err(e) if e.kind() == io::ErrorKind::WouldBlock && self.wait == Wait::Spin => {
                    patience.again()?;
                }
                other => return other,
            }
        }
    }

    /// Reads exactly `into.len()` bytes. Returns false if the peer closed its side before the first byte.
    pub(super) fn read_all(&mut self, into: &mut [u8]) -> io::Result<bool> {
        let mut have = 0;
        while have < into.len() {
            match self.read_some(&mut into[have..])? {
                0 if have == 0 => return Ok(false),
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => have += n,
            }
        }
        Ok(true)
    }

    /// Writes all of `bytes`. A busy-polling endpoint does not sleep here either.
    pub(super) fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let mut patience = SpinTimeout::new();
        while !bytes.is_empty() {
            match self.stream.write(bytes) {
                Ok(n) => bytes = &bytes[n..],
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => patience.again()?,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Shuts down the sending side.
    pub(super) fn finish(&self) -> io::Result<()> {
        self.stream.shutdown(Shutdown::Write)
    }
}

/// Runs both ends of one connection, each on its own core, and returns the client's measurements.
pub(super) fn between(
    cores: Cores,
    server: impl FnOnce(TcpStream) -> io::Result<()> + Send,
    client: impl FnOnce(TcpStream) -> io::Result<Sample> + Send,
) -> io::Result<Sample> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::scope(|scope| {
        let serving = scope.spawn(move || {
            pin(cores.server);
            let (stream, _) = listener.accept()?;
            server(stream)
        });
        let asking = scope.spawn(move || {
            pin(cores.client);
            client(TcpStream::connect(address)?)
        });
        let measured = asking.join().expect("the client thread does not panic");
        let served = serving.join().expect("the server thread does not panic");
        let measured = measured?;
        served.map(|()| measured)
    })
}

/// Measures round trips with one request in flight.
pub fn round_trip(server: Wait, client: Wait, cores: Cores, time: Duration) -> io::Result<Sample> {
    let serve = move |stream| {
        let mut end = TcpEndpoint::new(stream, server)?;
        let mut request = [0; REQUEST_BYTES];
        while end.read_all(&mut request)? {
            end.write_all(&[1; REPLY_BYTES])?;
        }
        Ok(())
    };
    let ask = move |stream| {
        let mut end = TcpEndpoint::new(stream, client)?;
        let (request, mut reply) = ([2; REQUEST_BYTES], [0; REPLY_BYTES]);
        let mut sample = Sample::new();
        let mut until = LoopLimit::starting_now(time, u64::MAX);
        while !until.is_over(0) {
            let begun = Instant::now();
            end.write_all(&request)?;
            if !end.read_all(&mut reply)? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            sample.take((REQUEST_BYTES + REPLY_BYTES) as u64, begun.elapsed());
        }
        sample.wall = until.elapsed();
        end.finish()?;
        Ok(sample)
    };
    between(cores, serve, ask)
}

/// Measures one-way throughput at the receiver, with writes of `block` bytes.
pub fn stream(
    direction: Direction,
    block: usize,
    cores: Cores,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    let send = move |stream| {
        let mut end = TcpEndpoint::new(stream, Wait::Block)?;
        let bytes = vec![3; block];
        let (mut until, mut sent) = (LoopLimit::starting_now(time, bytes_max), 0);
        while !until.is_over(sent) {
            end.write_all(&bytes)?;
            sent += block as u64;
        }
        end.finish()
    };
    let receive = move |stream| {
        let mut end = TcpEndpoint::new(stream, Wait::Block)?;
        let mut bytes = vec![0; block];
        let mut sample = Sample::new();
        let until = LoopLimit::starting_now(time, bytes_max);
        loop {
            match end.read_some(&mut bytes)? {
                0 => break,
                n => sample.count(1, n as u64),
            }
        }
        sample.wall = until.elapsed();
        Ok(sample)
    };
    match direction {
        // `between` returns the measurements of its client, so the receiver must act as the client. Swap the CPUs
        // too, so that the receiver still runs on the server's CPU.
        Direction::In => between(Cores { server: cores.client, client: cores.server }, send, receive),
        Direction::Out => between(cores, send, receive),
    }
}
