//! The read path. Serves batches from memory if possible and otherwise from segments, avoiding corrupt ranges.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | state shared by a core's readers |
//! | `peek` | estimates what a fetch would return |
//! | `read` | reads the batches for a fetch |
//! | `check` | verifies batches read from disk |
//! | `fetched` | read results and errors |
//! | `aborted` | finds aborted transactions for `read_committed` consumers |
//! | `rebuild` | rebuilds producer state as of an earlier offset |
//! | `range` | reads a byte range of a segment, up to the first unreadable block |
//! | `pages` | page reads, read-ahead and index lookups |
//! | `page_cache` | the shard's cache of segment pages |
//! | `read_latency` | decides whether the disk is slow enough to use the OS page cache |
//! | `read_budget` | divides the readers' share of the buffer pool |
//! | `reserve` | reserves read memory in FIFO order |
//! | `source` | a segment opened for reading |
//! | `header_walk` | scans batch headers |
//! | `times` | looks up offsets by timestamp (ListOffsets) |
//! | `history` | queries leader epochs and producer state |
//! | `load` | reads a whole log to load coordinator state |
//! | `probe` | limits extra reads of a failing disk |

pub(super) mod aborted;
pub(super) mod check;
pub(super) mod fetched;
pub(super) mod header_walk;
pub(super) mod history;
pub(super) mod load;
pub(super) mod page_cache;
pub(super) mod pages;
pub(super) mod peek;
pub(super) mod probe;
pub(super) mod range;
pub(super) mod read;
pub(super) mod read_budget;
pub(super) mod read_latency;
pub(super) mod rebuild;
pub(super) mod reserve;
pub(super) mod source;
pub(super) mod state;
pub(super) mod times;
