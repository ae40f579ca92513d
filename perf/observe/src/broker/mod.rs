//! Reads a Ringlog broker's admin endpoint.
//!
//! | File | Purpose |
//! |---|---|
//! | `probe` | The thread that decides when to read |
//! | `figures` | The change of all figures since the first reading |
//! | `metrics` | Stage latencies and the load of each core |
//! | `events` | Times of segment rolls, checkpoints and other background work |
//! | `backlog` | The journal backlog |
//! | `io_setup` | The I/O backend and its buffers |
//! | `journal_fill` | Waits until new brokers have zero-filled their journals |

pub(crate) mod backlog;
mod events;
mod figures;
pub(crate) mod io_setup;
pub mod journal_fill;
mod metrics;
mod probe;

pub(crate) use probe::BrokerProbe;
