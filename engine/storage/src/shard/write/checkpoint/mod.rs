//! Records the state of all partitions in checkpoints, so that older journal files can be reused.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Checkpointer` type, its state and its invariants |
//! | `decode_error` | Diagnoses why a checkpoint file cannot be decoded |
//! | `format` | The checkpoint file format |
//! | `high_watermarks` | The checkpoint trailer that stores the high watermarks of replicated partitions |
//! | `journal_section` | The checkpoint section for the relaxed lane and the retained journal files |
//! | `newest` | Selects which of a core's two checkpoints recovery starts from |
//! | `take` | Schedules and writes checkpoints |

pub(in crate::shard) mod decode_error;
pub(in crate::shard) mod format;
pub(in crate::shard) mod high_watermarks;
pub(in crate::shard) mod journal_section;
pub(in crate::shard) mod newest;
pub(in crate::shard) mod state;
pub(in crate::shard) mod take;
