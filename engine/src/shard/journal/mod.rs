//! The per-core journal: a write-ahead log, shared by all partitions, in which appends first become durable.
//!
//! | module | responsibility |
//! |---|---|
//! | `state` | in-memory journal state other than the open frame |
//! | `commit` | sealing, writing and acknowledging frames |
//! | `flight` | an in-flight frame |
//! | `extents` | writing large batches directly to segments |
//! | `blocks` | an in-flight extent |
//! | `files` | preallocating, rotating and flushing journal files |
//! | `header` | writing and flushing file headers |
//! | `capacity` | deciding when another file or a checkpoint is needed |
//! | `relocate` | failing over to another journal file |
//! | `high_watermarks` | persisting the high watermarks of replicated partitions |
//! | `frame_times` | commit timestamps of recent frames |

pub(super) mod blocks;
pub(super) mod capacity;
pub(super) mod commit;
pub(super) mod extents;
pub(super) mod files;
pub(super) mod flight;
pub(super) mod frame_times;
pub(super) mod header;
pub(super) mod high_watermarks;
pub(super) mod relocate;
pub(super) mod state;
