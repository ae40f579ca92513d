//! The client side of share groups (KIP-932), for the load generator and `ringlog consume --share`.
//!
//! | File | Purpose |
//! |---|---|
//! | `membership` | Heartbeats and the assignment |
//! | `session` | The share session with one leader, and acknowledgements |
//! | `acquired` | Selects the acquired records from a response's batches |
//! | `offsets` | Sets and reads a group's start offsets |

mod acquired;
mod membership;
pub mod offsets;
mod session;

pub use acquired::{CorruptBatch, for_each_acquired};
pub use membership::{ShareMembership, leave, require_support};
pub use session::{AcknowledgeType, Acknowledgements, PartitionId, ShareSession, is_transient};
