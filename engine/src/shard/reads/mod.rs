//! Reads: from memory, else from segments, around what cannot be read.
//!
//! | file | decides |
//! |---|---|
//! | `state` | what readers of a core share |
//! | `glance` | what a reader would find, without reading it |
//! | `read` | batches from an offset on: what a fetch gets |
//! | `check` | whether what was read holds, in steps |
//! | `fetched` | what a read gives, or why it cannot |
//! | `aborted` | which aborted transactions a reader of committed records must know of |
//! | `rebuild` | producers and transactions as they were earlier |
//! | `range` | a range of a segment, as far as the disk can |
//! | `pages` | pages of segments, and those that will be asked for next |
//! | `page_cache` | which pages stay in memory |
//! | `pace` | whether the disk is so slow that the system's memory is worth asking |
//! | `room` | how the readers' share of memory is dealt out |
//! | `reserve` | waiting for it, in turn |
//! | `source` | one segment as a reader sees it |
//! | `header_walk` | from batch to batch by their headers |
//! | `times` | offsets by time (ListOffsets) |
//! | `history` | leader epochs and producers of a partition |
//! | `load` | a whole log once, for the state of a coordinator |
//! | `probe` | whether a failing disk may be asked again |

pub(super) mod aborted;
pub(super) mod check;
pub(super) mod fetched;
pub(super) mod glance;
pub(super) mod header_walk;
pub(super) mod history;
pub(super) mod load;
pub(super) mod pace;
pub(super) mod page_cache;
pub(super) mod pages;
pub(super) mod probe;
pub(super) mod range;
pub(super) mod read;
pub(super) mod rebuild;
pub(super) mod reserve;
pub(super) mod room;
pub(super) mod source;
pub(super) mod state;
pub(super) mod times;
