//! Synchronization primitives for the tasks of one core.
//!
//! | file | responsibility |
//! |---|---|
//! | `local_lock` | mutual exclusion between the tasks of one core |
//! | `offload` | concurrency limits for work on worker threads |
//! | `permits` | a fair limit on concurrent work |
//! | `queue` | first-in, first-out order for waiting tasks |
//! | `ticket_queue` | responses that wait for a journal commit |

pub(crate) mod local_lock;
pub(crate) mod offload;
pub(crate) mod permits;
pub(crate) mod queue;
pub(crate) mod ticket_queue;
