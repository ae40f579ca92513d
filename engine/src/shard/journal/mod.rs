//! The journal of a core: what is appended is durable here first.
//!
//! | file | decides |
//! |---|---|
//! | `state` | what the journal of a core has in memory beside its open frame |
//! | `commit` | which frame leaves when, and when it is acknowledged |
//! | `flight` | a frame on its way |
//! | `extents` | the blocks of large batches go straight to their segments |
//! | `blocks` | one such extent on its way |
//! | `files` | journal files are prepared ahead and used in turn |
//! | `header` | who waits until the header of the next file is durable |
//! | `room` | whether another file is needed, or a checkpoint |
//! | `relocate` | a journal file failed: its frames go to another |
//! | `shown` | up to where readers see what other brokers have too, for the next start |
//! | `frame_times` | how long the last frames took, step by step |

pub(super) mod blocks;
pub(super) mod commit;
pub(super) mod extents;
pub(super) mod files;
pub(super) mod flight;
pub(super) mod frame_times;
pub(super) mod header;
pub(super) mod relocate;
pub(super) mod room;
pub(super) mod shown;
pub(super) mod state;
