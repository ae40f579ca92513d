//! Durable echo: a minimal server that receives records, writes them to a pre-written file, calls `fdatasync` and
//! replies. It has no protocol, checksums or user-space copies, so it does the least work that any durable broker must.
//!
//! | File | Purpose |
//! |---|---|
//! | `server` | Single-threaded server: one write and one flush for all pending records |
//! | `pipeline` | Server with two threads on one core: one receives while the other flushes |
//! | `client` | Sends one request at a time, at a given rate, or at full speed |
//!
//! A request is `record_bytes` arbitrary bytes and a reply is 8 bytes. Replies are sent in request order, so they need
//! no correlation ID.

mod client;
mod pipeline;
mod server;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use super::aligned::{AlignedBuffer, BLOCK_BYTES};
use super::cores::Cores;
use super::network::{Wait, between};
use super::sample::Sample;

/// Size of a reply in bytes.
const REPLY_BYTES: usize = 8;

/// Maximum size of a group of records, which is committed with one write and one flush.
const GROUP_BYTES_MAX: usize = 1 << 20;

/// A pre-written file that records are written to sequentially, wrapping around at its end.
#[derive(Debug)]
pub struct Journal {
    /// The file, opened for direct I/O.
    pub file: File,
    /// The size of the file.
    pub file_bytes: u64,
}

/// A write position in a journal.
#[derive(Debug)]
struct JournalCursor<'a> {
    journal: &'a Journal,
    at: u64,
}

impl JournalCursor<'_> {
    fn new(journal: &Journal) -> JournalCursor<'_> {
        assert!(
            journal.file_bytes >= GROUP_BYTES_MAX as u64,
            "the journal file must hold at least one group"
        );
        JournalCursor { journal, at: 0 }
    }

    /// Writes the first `len` bytes of `group`, padded to whole blocks, and flushes them.
    fn append(&mut self, group: &AlignedBuffer, len: usize) -> io::Result<()> {
        let len = len.next_multiple_of(BLOCK_BYTES);
        if self.at + len as u64 > self.journal.file_bytes {
            self.at = 0;
        }
        self.journal.file.write_all_at(&group[..len], self.at)?;
        self.at += len as u64;
        self.journal.file.sync_data()
    }
}

/// How the client paces its records.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Pace {
    /// Send one record at a time. The [`Wait`] value selects how the server waits for the next record.
    One(Wait),
    /// An open loop with Poisson arrivals. Latency is measured from the scheduled send time.
    Rate {
        /// Records per second.
        records_per_s: f64,
    },
    /// As fast as the server responds, with a bounded number of bytes in flight.
    Saturated,
}

/// Runs the echo test for `time`, writing records of `record_bytes` bytes to `journal`.
pub fn echo(
    journal: &Journal,
    record_bytes: usize,
    pace: Pace,
    cores: Cores,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    assert!(record_bytes <= GROUP_BYTES_MAX, "a record fits into a group");
    match pace {
        Pace::One(wait) => between(
            cores,
            |stream| server::serve(stream, wait, journal, record_bytes),
            |stream| client::one_at_a_time(stream, cores, record_bytes, time),
        ),
        Pace::Rate { records_per_s } => between(
            cores,
            |stream| server::serve(stream, Wait::Block, journal, record_bytes),
            |stream| client::at_rate(stream, record_bytes, records_per_s, time, bytes_max),
        ),
        Pace::Saturated => between(
            cores,
            |stream| pipeline::serve(stream, journal, record_bytes, cores.server),
            |stream| client::saturating(stream, record_bytes, time, bytes_max),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::scratch::{FileAllocation, Scratch, on_a_disk};
    use super::*;

    /// Runs a short echo test on a small file in the build directory.
    fn short(record_bytes: usize, pace: Pace) -> Sample {
        let dir = on_a_disk();
        let mut scratch = Scratch::new(dir.path().to_owned(), 4 << 20);
        let file = scratch.open(FileAllocation::Recycled, false).expect("direct I/O");
        let journal = Journal { file, file_bytes: scratch.file_bytes() };
        echo(&journal, record_bytes, pace, Cores::default(), Duration::from_millis(60), 1 << 30)
            .expect("an echo")
    }

    #[test]
    fn one_at_a_time_echo_acknowledges_every_record() {
        let sample = short(1_000, Pace::One(Wait::Block));
        assert!(sample.operations > 0);
        assert_eq!((sample.bytes, sample.latency.len()), (1_000 * sample.operations, sample.operations));
    }

    /// The odd record size makes socket reads end both between and within records. The test also writes enough for
    /// the journal file to wrap around.
    #[test]
    fn saturated_echo_acknowledges_every_record() {
        let sample = short(70_001, Pace::Saturated);
        assert!(sample.operations > 0);
        assert_eq!(sample.bytes, 70_001 * sample.operations);
    }

    #[test]
    fn fixed_rate_echo_records_a_latency_for_every_scheduled_record() {
        let sample = short(100, Pace::Rate { records_per_s: 20_000.0 });
        assert!(!sample.latency.is_empty());
        assert_eq!(sample.latency.len(), sample.operations);
        assert_eq!(sample.bytes, 100 * sample.operations);
    }
}
