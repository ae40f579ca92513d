//! Segments: durable batches are copied here behind the acknowledgement, and leave when they are old.
//!
//! | file | decides |
//! |---|---|
//! | `state` | what the segments of a core wait for, and which files there are |
//! | `schedule` | which partition is written next |
//! | `writer` | writes it, rolls segments, flushes |
//! | `open_files` | which files are open, and which closes for another |
//! | `opening` | opens them |
//! | `new_names` | which names are not durable yet |
//! | `retention` | which segments are too old or too many |
//! | `reuse` | which files of deleted segments are kept, and which new segment gets one |
//! | `delete_records` | a client raises the log start (DeleteRecords) |
//! | `deleted_files` | the deleted files whose bytes are still there |
//! | `deletion` | deletes files: their names at once, their bytes slowly |

pub(super) mod delete_records;
pub(super) mod deleted_files;
pub(super) mod deletion;
pub(super) mod new_names;
pub(super) mod open_files;
pub(super) mod opening;
pub(super) mod retention;
pub(super) mod reuse;
pub(super) mod schedule;
pub(super) mod state;
pub(super) mod writer;
