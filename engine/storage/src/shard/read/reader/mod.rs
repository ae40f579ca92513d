//! Serves fetches and offset lookups, from memory if possible and otherwise from segments.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `LogReader` type, its state and its invariants |
//! | `aborted` | Finds the aborted transactions that overlap the batches returned to a `read_committed` consumer |
//! | `check` | Verifies batches read from a segment, yielding to other tasks between steps |
//! | `history` | Queries of a partition's leader epoch history and producer state |
//! | `load` | Reads a whole log once, so that a coordinator can rebuild its state from it |
//! | `peek` | Estimates what a fetch would return without reading any records |
//! | `read` | Reads batches for a fetch: from memory without copying, or from a segment with aligned direct I/O |
//! | `rebuild` | Rebuilds producer and transaction state as of an earlier offset |
//! | `salvage` | Reads the valid batches around corruption, for a set-aside copy |
//! | `times` | Looks up offsets by timestamp with record precision (ListOffsets) |

pub(in crate::shard) mod aborted;
pub(in crate::shard) mod check;
pub(in crate::shard) mod history;
pub(in crate::shard) mod load;
pub(in crate::shard) mod peek;
pub(in crate::shard) mod read;
pub(in crate::shard) mod rebuild;
mod salvage;
pub(in crate::shard) mod state;
pub(in crate::shard) mod times;
