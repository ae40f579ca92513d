//! Advances log start offsets and deletes old segments, by time, by size or on request.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Retention` type and its settings |
//! | `delete_records` | DeleteRecords: advances the log start offset at a client's request |
//! | `deletion_log` | Limits the log lines about deleted records |
//! | `expire` | Retention: advances the log start offset and deletes expired segments |
//! | `tiered` | Local retention of tiered topics, and the segments that await their upload |
//! | `truncated` | Deletes the segments that a truncation failed to delete |
//! | `upload` | What an upload needs to know about producers and corrupt segments |

pub(in crate::shard) mod delete_records;
mod deletion_log;
pub(in crate::shard) mod expire;
pub(in crate::shard) mod state;
pub(in crate::shard) mod tiered;
mod truncated;
mod upload;
