//! The production implementation of the engine's runtime, and the engine types that `net` and `admin` use with it.
//!
//! | File | Purpose |
//! |---|---|
//! | `executor` | Implements [`base::io::Runtime`] on an executor of `runtime` |
//! | `clock` | Reads the wall clock and the monotonic clock for the engine |
//! | `moving` | A socket that is being transferred to another core |
//! | `connection_log` | Rate-limited log lines that unauthenticated clients can trigger |

pub mod clock;
pub(crate) mod connection_log;
mod executor;
mod moving;

pub use base::io::Pieces;
pub use engine::node::{
    AuthenticatedClient, Client, ClientSecurity, CloseReason, ConnectionSlot, ConnectionStatus,
    ConnectionTimeout, ConnectionWait, ConnectionWatchdog, ContentionProbe, CopyBudget, Counters,
    DirectoryStatus, FrameOutcome, HistogramSnapshot, HistogramSnapshots, InboxSocket, LastWrite,
    LeaseBudget, OutboxSocket, RECEIVE_BYTES_MIN, ReadMemoryPressure, RefusalCause, Service, Stage,
    StageClocks, TIMEOUT_CHECK_INTERVAL, TimeoutSettings, TransferProgress,
};
pub use executor::CoreRuntime;
pub use metadata::security::ClientIdentity;
pub use moving::MovingSocket;
pub use runtime::fairness::{SEND_STEP_BYTES, WorkSlice, begin as begin_work};

/// The record bytes of a response.
pub type RecordBytes = engine::node::RecordBytes<CoreRuntime>;

/// The buffer pool for client connections.
pub type Buffers = engine::node::Buffers<RecordBytes>;

/// A connection that is migrating to another core.
pub type Moving = engine::node::MigratingConnection<CoreRuntime>;

/// A connection's receive buffer.
pub type Inbox = engine::node::Inbox<RecordBytes>;

/// A connection's response queue.
pub type Outbox = engine::node::Outbox<RecordBytes>;

/// A broker core that uses the real runtime.
pub type Core = engine::node::Core<CoreRuntime>;

/// The request handler for a core's connections.
pub type Handler = engine::node::RequestHandler<CoreRuntime>;

/// Ends a unit of work. If the time slice is used up, yields so that the executor can process I/O.
pub async fn fair(work: WorkSlice) {
    work.end().await;
}
