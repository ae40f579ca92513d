//! The client side of consumer groups.
//!
//! | File | Purpose |
//! |---|---|
//! | `assignment`, `range_assignor` | Assignments in the classic protocol |
//! | `requests` | Builds group requests and reads their responses |
//! | `protocol` | The choice between the classic protocol and KIP-848, and leaving a group |

pub mod assignment;
mod protocol;
pub mod range_assignor;
pub mod requests;

pub use protocol::{GroupProtocol, leave};
