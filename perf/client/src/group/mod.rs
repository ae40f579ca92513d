//! The client side of consumer groups.
//!
//! | File | Purpose |
//! |---|---|
//! | `assignment`, `range_assignor` | Assignments in the classic protocol |
//! | `requests` | Builds group requests and reads their responses |
//! | `membership` | The state machine of a member: joining, assigning and rejoining |
//! | `protocol` | The choice between the classic protocol and KIP-848, and leaving a group |

pub mod assignment;
mod membership;
mod protocol;
pub mod range_assignor;
pub mod requests;

pub use membership::{GroupMembership, JoinOutcome, JoinState, requires_rejoin};
pub use protocol::{GroupProtocol, leave};
