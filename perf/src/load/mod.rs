//! The load generator: a single-threaded Kafka client that works with any broker.
//!
//! | File | Purpose |
//! |---|---|
//! | `plan` | Validated run settings: rate, sizes, clients and duration |
//! | `schedule` | Seeded send times: fixed or Poisson arrivals, steps and bursts |
//! | `keys`, `random` | Key distributions and the seeded random source |
//! | `stamp` | The 24-byte prefix that identifies each record value |
//! | `batch_template` | A record batch that is encoded once and patched for each send |
//! | `clock`, `interval`, `recorder` | Time source, and counts and latency histograms per interval |
//! | `check` | Detects lost, duplicate, reordered and corrupt records |
//! | `access` | A client's TLS configuration and credentials |
//! | `stream` | Plaintext or TLS byte stream |
//! | `login` | SASL authentication and re-authentication |
//! | `client`, `setup` | Blocking requests for metadata, topics and offsets |
//! | `socket`, `poll` | Non-blocking framed connections and epoll |
//! | `delay` | Simulated network latency |
//! | `cpus` | CPU discovery and pinning |
//! | `first_write` | Writes one record to each partition before the run |
//! | `producer`, `consumer` | The clients that the event loop drives |
//! | `delivery`, `waiting` | Batches that are in flight or waiting for a leader |
//! | `transaction`, `coordinator` | Transactions and the connection to the transaction coordinator |
//! | `leaders`, `failover` | Tracks partition leaders and handles leader changes |
//! | `event_loop` | Busy-polls all sockets on one thread |
//! | `run` | State shared by a run's producers and consumers |
//! | `prepare` | First writes, preloading and measuring the maximum rate |
//! | `outcome` | Progress and results |
//! | `null` | An in-memory broker for measuring the generator's own limit |
//! | `warm` | Ends the warm-up when two consecutive windows give similar results |
//!
//! Invariants:
//! - **The schedule is independent of the broker.** A stalled broker delays records but does not reduce their number.
//!   Response time starts at the scheduled send; service time starts at the actual send.
//! - **Late sends measure the generator.** A send counts as late only if the connection could have accepted it.
//! - **Memory is bounded** by connections × depth × batch size, because overdue records exist only in the schedule.
//!   While a partition has no leader, up to 128 MiB of full batches are also queued.
//! - All times are CLOCK_MONOTONIC nanoseconds, so they are comparable between processes on one machine.

pub mod access;
mod batch_template;
pub mod check;
pub mod client;
pub mod clock;
mod consumer;
mod coordinator;
pub(crate) mod cpus;
mod delay;
mod delivery;
mod event_loop;
mod failover;
mod first_write;
pub mod interval;
mod keys;
mod leaders;
mod login;
pub mod null;
mod outcome;
pub mod plan;
mod poll;
mod prepare;
mod producer;
pub(crate) mod random;
pub mod recorder;
mod run;
pub mod schedule;
pub mod setup;
mod socket;
pub mod stamp;
mod stream;
mod transaction;
mod waiting;
pub mod warm;

pub use event_loop::{run, run_tracking_topic};
pub use login::LoginError;
pub use outcome::{Failover, Outcome, Phase, Progress};
pub use prepare::{CALIBRATION, SetupTimes};
pub use producer::LATE_NS;
pub use socket::SocketError;

use client::ClientError;
use wire::{ApiKey, DecodeError, ErrorCode};

/// What ends a run.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The plan makes no sense.
    #[error(transparent)]
    Plan(#[from] plan::PlanError),
    /// A call before or after the load failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A connection under load ended.
    #[error("a connection failed during the run: {0}")]
    Socket(#[from] SocketError),
    /// The system refused something else.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// An answer that cannot be read.
    #[error("cannot decode a response: {0}")]
    Decode(#[from] DecodeError),
    /// A fetch was refused.
    #[error("a fetch failed: {}", code.name())]
    Fetch {
        /// Why.
        code: ErrorCode,
    },
    /// A request of a transaction was refused for good.
    #[error("a transaction failed: {}", code.name())]
    Transaction {
        /// Why.
        code: ErrorCode,
    },
    /// The last transactions stayed open, so that readers cannot come to the end.
    #[error("the broker did not commit the last transactions in time")]
    Uncommitted,
    /// No common version.
    #[error("the broker and this client have no {api:?} version in common")]
    NoVersion {
        /// The API.
        api: ApiKey,
    },
    /// Nothing was answered while the set was written that is to be read.
    #[error("the broker stopped responding before the load began")]
    Silent,
    /// An answer that fits no question.
    #[error("the broker sent {what}")]
    Unexpected {
        /// What came.
        what: &'static str,
    },
}
