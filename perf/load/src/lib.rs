//! The load generator: a Kafka client that works with any broker.
//!
//! A run is divided into slices, first among workers and then among threads. A slice owns its clients, sockets and
//! histograms. Slices meet at barriers between phases, and their results are merged before the data check is judged.
//!
//! | File | Purpose |
//! |---|---|
//! | `plan`, `validate` | Validated run settings: rate, sizes, clients and duration |
//! | `group_plan` | The settings of each consumer group |
//! | `placement` | Divides topics and partitions among clients |
//! | `schedule` | Seeded send times: fixed or Poisson arrivals, steps and bursts |
//! | `keys`, `random` | Key distributions and the seeded random source |
//! | `profile`, `traffic` | Per-topic settings, and the records that a producer draws from them |
//! | `compressibility` | Fits the payload to a compression ratio |
//! | `stamp` | The 24-byte prefix that identifies each record value |
//! | `batch_template` | A record batch that is encoded once and patched for each send |
//! | `clock`, `interval`, `recorder` | Time source, and counts and latency histograms per interval |
//! | `backlog_drain` | The time of one pass over the preload, and the produce latency before and during it |
//! | `breakdown` | Counts and latency per broker and per partition |
//! | `named_stats` | Latency, lag and rebalances per named group and named topic |
//! | `leader_history`, `cluster_events` | The leader changes and rebalances that clients observed |
//! | `check` | Detects lost, duplicate, reordered and corrupt records |
//! | `socket`, `poll` | Non-blocking framed connections and epoll |
//! | `delay` | Simulated network latency |
//! | `cpus` | CPU discovery and pinning |
//! | `first_write` | Writes one record to each partition before the run |
//! | `producer`, `consumer` | The clients that the event loop drives |
//! | `group` | Members of consumer groups and share groups |
//! | `record_writer`, `partitioner`, `batch` | A producer's records, their partitions and their batches |
//! | `accumulator`, `producer_limits` | A producer's bounded buffer of batches, and its timeouts |
//! | `delivery`, `produce_connection`, `sequencer` | Requests in flight, retries and sequence numbers |
//! | `completion` | Counts and times acknowledged and failed batches |
//! | `transaction`, `coordinator` | Transactions and the connection to the transaction coordinator |
//! | `fetch_limits` | The size and time limits of a consumer's fetches |
//! | `leaders`, `metadata_refresh`, `failover` | Tracks partition leaders and handles leader changes |
//! | `dropped_requests` | Ends the run if a single broker closes the connection on every request |
//! | `slice` | Divides clients among workers and threads |
//! | `launch`, `supervisor`, `reporter` | Starts the threads and connects them to the calling thread |
//! | `barrier`, `budget`, `workers` | Coordination between threads and between workers |
//! | `event_loop`, `wakeups`, `usage` | One thread's sockets, timers and utilisation |
//! | `run` | State shared by a thread's producers and consumers |
//! | `prepare`, `phases` | The phases of a run, before and under load |
//! | `read_progress` | Ends the read after the load when it makes no progress |
//! | `throttle` | The time for which quotas throttled the clients |
//! | `progress`, `totals`, `timeline`, `histogram_serde` | Live and cumulative figures that merge exactly |
//! | [`histogram_files`] | Histograms in the file formats of the HdrHistogram tools |
//! | [`histogram_math`] | Optimised histogram operations for reports |
//! | [`batch_shape`] | The record sizes of a batch that `bench capture` has sampled |
//! | `slice_result`, `outcome` | The result of a slice, and of the whole run |
//! | `null` | An in-memory broker for measuring the generator's own limit |
//! | `floors` | Measures the limits of the disk, loopback network and CPU |
//! | `warm` | Ends the warm-up when two consecutive windows give similar results |
//!
//! Invariants:
//! - **The schedule is independent of the broker.** A stalled broker delays records but does not reduce their number.
//!   Response time starts at the scheduled send; service time starts at the actual send.
//! - **Late sends measure the generator.** A send counts as late only if the connection could have accepted it.
//! - **Brokers are independent.** A slow or silent broker delays other partitions only once a producer's buffer is full.
//! - **Memory is bounded** by the producers' buffers and requests in flight. Other overdue records exist only in the schedule.
//! - Times are CLOCK_MONOTONIC nanoseconds, except in stamps and barriers, which use the workers' common clock.

// Shadows the standard `eprintln!`, which panics if the terminal has closed. A run must still finish and delete its
// topics in that case. Unit tests keep the standard macro, because the test harness captures its output.
#[cfg(not(test))]
macro_rules! eprintln {
    ($($argument:tt)*) => {{
        let line = format!("{}\n", format_args!($($argument)*));
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}

mod accumulator;
pub mod backlog_drain;
mod barrier;
mod batch;
pub mod batch_shape;
mod batch_template;
pub mod breakdown;
mod budget;
mod buffers;
pub mod check;
pub mod clock;
pub mod cluster_events;
mod completion;
pub mod compressibility;
mod connect;
mod consumer;
mod coordinator;
pub mod cpus;
mod delay;
mod delivery;
mod dropped_requests;
mod event_loop;
mod failover;
mod fetch_limits;
mod first_write;
pub mod floors;
pub mod group;
pub mod group_plan;
pub mod histogram_files;
pub mod histogram_math;
pub mod histogram_serde;
pub mod interval;
mod keys;
mod launch;
mod leader_history;
mod leaders;
mod metadata_refresh;
pub mod named_stats;
pub mod null;
mod outcome;
mod partitioner;
mod phases;
mod placement;
pub mod plan;
mod poll;
mod prepare;
mod produce_connection;
mod produce_request;
mod producer;
mod producer_limits;
pub mod profile;
mod progress;
pub mod provision;
pub mod random;
mod read_progress;
mod record_writer;
pub mod recorder;
mod reporter;
mod run;
pub mod schedule;
mod send_delay;
mod sequencer;
mod sizes;
mod slice;
mod slice_result;
mod socket;
pub mod stamp;
mod supervisor;
mod throttle;
mod timeline;
pub mod topics;
mod totals;
mod traffic;
mod transaction;
mod usage;
mod validate;
mod wakeups;
pub mod warm;
mod workers;

use client::ClientError;
use wire::{ApiKey, DecodeError, ErrorCode};

pub use failover::SILENCE_MAX;
pub use launch::{run, run_tracking_topic};
pub use outcome::{Failover, MergeError, Outcome, PartialRun, merge};
pub use prepare::CALIBRATION;
pub use producer::LATE_NS;
pub use progress::{Phase, Progress, ProgressMerger};
pub use slice_result::SliceResult;
pub use socket::SocketError;
pub use throttle::{ThrottleTime, Throttling};
pub use totals::{FetchSessionCounts, SetupTimes, ThreadUsage, Totals};

/// An error that ends a run.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The plan is invalid.
    #[error(transparent)]
    Plan(#[from] plan::PlanError),
    /// A request before or after the load failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A connection failed during the load.
    #[error("a connection failed during the run: {0}")]
    Socket(#[from] SocketError),
    /// Another I/O operation failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A response could not be decoded.
    #[error("cannot decode a response: {0}")]
    Decode(#[from] DecodeError),
    /// A fetch returned an error.
    #[error("a fetch failed: {}", code.name())]
    Fetch {
        /// The broker's error code.
        code: ErrorCode,
    },
    /// A transactional request failed with a non-retriable error.
    #[error("a transaction failed: {}", code.name())]
    Transaction {
        /// The broker's error code.
        code: ErrorCode,
    },
    /// A batch of a transaction expired.
    #[error("a transaction failed: a batch was not acknowledged within --delivery-timeout")]
    TransactionExpired,
    /// The last transactions were not committed, so consumers cannot reach the end of the log.
    #[error("the broker did not commit the last transactions in time")]
    Uncommitted,
    /// Coordination with the other workers failed.
    #[error("{0}")]
    Workers(String),
    /// An error from a worker's stored result.
    #[error("{message}")]
    Reported {
        /// The original message.
        message: String,
        /// The result of [`LoadError::is_connection`] for the original error.
        is_connection: bool,
    },
    /// The broker and the client have no version of an API in common.
    #[error("the broker and this client have no {api:?} version in common")]
    NoVersion {
        /// The API key.
        api: ApiKey,
    },
    /// The broker stopped responding while the run was being prepared, such as during the preload.
    #[error("the broker stopped responding before the load began")]
    Silent,
    /// The preload did not move to remote storage.
    #[error(
        "the preload is still on the brokers' disks; check their bucket and the topic's local.retention.ms"
    )]
    PreloadStillLocal,
    /// The broker sent an unexpected response.
    #[error("the broker sent {what}")]
    Unexpected {
        /// A description of the response.
        what: &'static str,
    },
}

impl LoadError {
    /// Whether a broker or worker was unreachable, as opposed to rejecting a request.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        match self {
            LoadError::Client(error) => error.is_connection(),
            LoadError::Reported { is_connection, .. } => *is_connection,
            LoadError::Socket(_)
            | LoadError::Silent
            | LoadError::TransactionExpired
            | LoadError::Uncommitted
            | LoadError::Workers(_) => true,
            _ => false,
        }
    }

    fn workers_missing(workers: &[usize]) -> LoadError {
        let names: Vec<_> = workers.iter().map(|index| format!("worker {index}")).collect();
        LoadError::Workers(format!(
            "{} did not start, or ended before the load began; check the output there, and that all workers have the \
             same arguments",
            names.join(", ")
        ))
    }
}
