//! The runtime shared by group and transaction coordinators. A core runs one coordinator for each partition of an
//! internal topic that it leads, and the coordinator stores its state in that partition.
//!
//! The runtime is generic over [`CoordinatorMachine`](machine::CoordinatorMachine), which `groups` and
//! `transactions` implement.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `CoordinatorRuntime` |
//! | `machine` | the interface of a coordinator's state machine |
//! | `host` | one coordinator with its pending requests and writes |
//! | `log` | appending and replaying a coordinator's records |
//! | `write` | combining queued writes into rounds of batches |
//! | `run` | starting and stopping coordinators, and their timers |

pub(crate) mod host;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod run;
pub(crate) mod state;
mod write;
