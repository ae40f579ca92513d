//! Administers a group of any type while faults are injected: adds partitions to its topic, resets its offsets and
//! lets its members expire. The group must receive every record, and its offsets must never pass a record that it has
//! not received.
//!
//! | Module | Purpose |
//! |---|---|
//! | `client` | the requests of the operator and the producer |
//! | `member` | membership in each type of group |
//! | `scenario` | the sequence of operations, the consumer and the invariants |

mod client;
mod member;
mod scenario;

pub(super) use scenario::GroupOperations;

const GROUP: &str = "operated";
const TOPIC: &str = "growing";

/// The session timeout of group members. It is short enough for several members to expire in one run.
pub(super) const SESSION_MS: i32 = 2_000;
pub(super) const HEARTBEAT_MS: i32 = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}
