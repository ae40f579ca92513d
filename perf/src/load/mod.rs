//! The load generator: a Kafka client on one thread, which knows nothing of our broker.
//!
//! | file | what |
//! |---|---|
//! | `plan` | what is to be sent: rate, sizes, clients, time |
//! | `schedule` | when each record is due: fixed or Poisson arrivals, steps and bursts, from a seed |
//! | `keys` | how often each key comes |
//! | `stamp` | the 24 bytes in each value by which a record is recognised |
//! | `image` | a record batch that is laid out once and patched for each use |
//! | `interval` | what is measured: counts and latencies, by clock and stretch of time |
//! | `recorder` | collects them, second by second; histograms are merged, never averaged |
//! | `check` | lost, duplicate, reordered, corrupt |
//! | `access` | how a client gets in: what it encrypts with, who it is |
//! | `stream` | the bytes of a connection, in plain text or by TLS |
//! | `login` | SASL as frames: the first login, and the next before it runs out |
//! | `client` | blocking calls before and after the load: metadata, topics, offsets |
//! | `socket` | one non-blocking connection: frames in, frames out |
//! | `delay` | a longer way to the broker: half a round trip in each direction |
//! | `cpus` | which there are, and who runs where |
//! | `touch` | the first record of each partition, before anything else |
//! | `producer`, `consumer` | the two sides of the load, driven by the loop |
//! | `delivery`, `waiting` | a producer's batches on their way, and those that wait for a leader |
//! | `transaction`, `coordinator` | a producer's transactions, and its way to who commits them |
//! | `leaders`, `failover` | who leads each partition, and what happens when that changes under load |
//! | `drive` | the loop: one thread, busy, all sockets |
//! | `prepare` | what precedes the load: first records, preload, the maximum of which a share is asked |
//! | `outcome` | what a run is doing, and what came of it |
//! | `null` | a broker that keeps nothing: the generator's own ceiling |
//! | `warm` | when a broker is warm: two successive windows agree |
//!
//! Invariants:
//! - **Planned time is arithmetic.** A record is due when the schedule says so, whatever the broker does; a stalled
//!   broker makes records late, never fewer. Response time counts from the planned time, service time from the actual send.
//! - **Late is ours, slow is theirs.** A send counts as late only if the connection was free to take it.
//! - **Memory is bounded** by connections × depth × batch: what is due but cannot be sent yet exists only in the schedule.
//!   While a partition has no leader, 128 MiB of full batches wait besides.
//! - All clocks are CLOCK_MONOTONIC nanoseconds of this machine, so that two processes on it agree.

pub mod access;
pub mod check;
pub mod client;
pub mod clock;
mod consumer;
mod coordinator;
pub(crate) mod cpus;
mod delay;
mod delivery;
mod drive;
mod failover;
mod image;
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
mod touch;
mod transaction;
mod waiting;
pub mod warm;

pub use drive::{run, run_tracking_topic};
pub use login::LoginError;
pub use outcome::{Failover, Outcome, Phase, Progress};
pub use prepare::{CALIBRATION, Setup};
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
    #[error("a connection under load ended: {0}")]
    Socket(#[from] SocketError),
    /// The system refused something else.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// An answer that cannot be read.
    #[error("an answer cannot be read: {0}")]
    Decode(#[from] DecodeError),
    /// A fetch was refused.
    #[error("a fetch was refused: {}", code.name())]
    Fetch {
        /// Why.
        code: ErrorCode,
    },
    /// A request of a transaction was refused for good.
    #[error("a transaction was refused: {}", code.name())]
    Transaction {
        /// Why.
        code: ErrorCode,
    },
    /// The last transactions stayed open, so that readers cannot come to the end.
    #[error("the broker did not commit the last transactions in time")]
    Uncommitted,
    /// No common version.
    #[error("the broker speaks no version of {api:?} that this build speaks")]
    NoVersion {
        /// The API.
        api: ApiKey,
    },
    /// Nothing was answered while the set was written that is to be read.
    #[error("the broker stopped answering before the load began")]
    Silent,
    /// An answer that fits no question.
    #[error("the broker sent {what}")]
    Unexpected {
        /// What came.
        what: &'static str,
    },
}
