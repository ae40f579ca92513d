//! The transaction coordinator's state machine (KIP-98, KIP-360, KIP-890).
//!
//! One [`TxnCoordinator`] owns the transactional ids of one partition of `__transaction_state`. It takes
//! [`TxnRequest`]s and the current time, and emits [`TxnEffect`]s: responses, state records to append and markers to
//! write. A state change takes effect only when its record is durable or is replayed.
//!
//! ```text
//!          add partitions          EndTxn or timeout                  markers written
//!   Empty ───────────────▶ Ongoing ─────────────────▶ PrepareCommit ─────────────────▶ CompleteCommit
//!     ▲                       ▲                       PrepareAbort                     CompleteAbort
//!     │                       └─────────────────────── add partitions ─────────────────────┘   │
//!     └─────────────────────────────────────────────── InitProducerId ─────────────────────────┘
//! ```
//!
//! | File | Contents |
//! |---|---|
//! | `request` | requests, errors and effects |
//! | `state` | the state of one transactional id |
//! | `stored` | the encoding of that state as a record |
//! | `transitions` | the state transition for each request |
//! | `coordinator` | request ordering, replay and timeouts for all ids of a partition |
//!
//! Invariants:
//!
//! - Once a commit or abort decision is durable, this coordinator or a successor writes the markers to all partitions.
//! - An abort that the producer did not request bumps the producer epoch.
//! - A transactional id has at most one transition in flight. Requests that arrive meanwhile are queued.

mod coordinator;
mod request;
mod state;
mod stored;
#[cfg(test)]
mod tests;
mod transitions;

pub use coordinator::{TxnCoordinator, TxnReplayOutcome};
pub use request::{
    ProducerIdAndEpoch, TransactionError, TxnEffect, TxnMarkers, TxnOperation, TxnRequest, TxnResponse,
};
pub use state::{Transaction, TxnState};
