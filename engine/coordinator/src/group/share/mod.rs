//! Share groups (KIP-932): membership, assignment and the stored delivery state.
//!
//! Several members may read one partition, so a member moves to its target assignment without revoking anything. The
//! partition leaders decide which member gets which records, and store that delivery state in the coordinator.
//!
//! | Module | Purpose |
//! |---|---|
//! | `messages` | heartbeats, and the requests with which partition leaders load and store delivery state |
//! | `change` | membership changes and their records |
//! | `state` | a group's members and assignments |
//! | `heartbeat` | validates and handles ShareGroupHeartbeat |
//! | `assign` | the `simple` assignor |
//! | `entry` | the delivery state of one partition: fencing and its record |
//! | `store` | the delivery state of all groups, durable and in flight |

mod assign;
mod change;
mod entry;
mod heartbeat;
mod messages;
mod state;
mod store;

pub(super) use change::{Change, read};
pub(super) use heartbeat::check;
pub use messages::{
    ShareHeartbeatRequest, ShareStateError, ShareStateOperation, ShareStateRequest, ShareStateResult,
    StoredShareState,
};
pub(super) use state::ShareGroup;
pub(super) use store::{ShareStateStore, StagedUpdates};
