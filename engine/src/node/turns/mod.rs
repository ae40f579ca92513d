//! Scheduling primitives that determine when a task may proceed.
//!
//! | file | responsibility |
//! |---|---|
//! | `local_lock` | mutual exclusion between the tasks of one core |
//! | `offload` | concurrency limits for work on worker threads |
//! | `queue` | first-in, first-out order for waiting tasks |
//! | `last_write` | detection of an idle broker |

pub(crate) mod last_write;
pub(crate) mod local_lock;
pub(crate) mod offload;
pub(crate) mod queue;
