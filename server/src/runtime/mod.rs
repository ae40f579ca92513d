//! The production implementation of the engine's runtime, and the engine types that `net` and `admin` use with it.
//!
//! | File | Purpose |
//! |---|---|
//! | `executor` | Implements [`engine::io::Runtime`] on an executor of `store` |
//! | `clock` | Reads the wall clock and the monotonic clock for the engine |
//! | `moving` | A socket that is being transferred to another core |
//! | `connection_log` | Rate-limited log lines that unauthenticated clients can trigger |

pub mod clock;
pub(crate) mod connection_log;
mod executor;
mod moving;

pub use base::io::Pieces;
pub use engine::node::{
    AuthenticatedClient, Client, ClientSecurity, CloseReason, Counters, DirectoryStatus, FrameOutcome,
    Histograms, LastWrite, LeaseBudget, OutboxSocket, RECEIVE_BYTES_MIN, RECEIVE_BYTES_SMALL,
    ReadMemoryPressure, ReceiveWaiter, Service, Stage, StageClocks,
};
pub use executor::CoreRuntime;
pub use metadata::security::ClientIdentity;
pub use moving::MovingSocket;
pub use runtime::fairness::{WorkSlice, begin as begin_work, is_writing};

/// Record bytes of an answer.
pub type Piece = engine::node::RecordBytes<CoreRuntime>;

/// Memory of connections.
pub type Buffers = engine::node::Buffers<Piece>;

/// A connection on its way to another core.
pub type Moving = engine::node::MigratingConnection<CoreRuntime>;

/// One connection's replies.
pub type Outbox = engine::node::Outbox<Piece>;

/// One core of this process.
pub type Core = engine::node::Core<CoreRuntime>;

/// Serves the connections of a core.
pub type Handler = engine::node::RequestHandler<CoreRuntime>;

/// The work of one request ends: if the executor's budget is spent, everybody waits for its rings.
pub async fn fair(work: WorkSlice) {
    work.end().await;
}
