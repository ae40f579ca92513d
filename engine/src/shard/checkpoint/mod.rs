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

pub(super) mod decode_error;
pub(super) mod format;
pub(super) mod high_watermarks;
pub(super) mod journal_section;
pub(super) mod newest;
pub(super) mod state;
pub(super) mod take;
