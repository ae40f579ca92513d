//! Segment files: batches are written to them after being acknowledged, and retention eventually deletes them.
//!
//! | module | responsibility |
//! |---|---|
//! | `state` | write queues and file bookkeeping |
//! | `schedule` | choosing the next partition to write |
//! | `writer` | writing and rolling segments |
//! | `open_files` | the cache of open file handles |
//! | `opening` | opening and flushing files within the descriptor limit |
//! | `unsynced_dirs` | directories with entries that are not durable yet |
//! | `retention` | time-based and size-based retention |
//! | `reuse` | reusing deleted segment files for new segments |
//! | `delete_records` | the DeleteRecords operation |
//! | `deleted_files` | the queue of deleted files |
//! | `deletion` | deleting files and gradually reclaiming their space |

pub(super) mod delete_records;
pub(super) mod deleted_files;
pub(super) mod deletion;
pub(super) mod open_files;
pub(super) mod opening;
pub(super) mod retention;
pub(super) mod reuse;
pub(super) mod schedule;
pub(super) mod state;
pub(super) mod unsynced_dirs;
pub(super) mod writer;
