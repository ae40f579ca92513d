//! Checkpoints record the state of a core's partitions and segments, so that older journal files can be reused.
//!
//! | module | responsibility |
//! |---|---|
//! | `state` | in-memory checkpoint state |
//! | `format` | the file format |
//! | `high_watermarks` | the optional trailer with high watermarks |
//! | `slot` | the state of each of the two checkpoint files |
//! | `take` | scheduling and writing checkpoints |
//! | `newest` | selecting the checkpoint to recover from |
//! | `decode_error` | diagnosing invalid checkpoints |

pub(super) mod decode_error;
pub(super) mod format;
pub(super) mod high_watermarks;
pub(super) mod newest;
pub(super) mod slot;
pub(super) mod state;
pub(super) mod take;
