//! The write-ahead log that all partitions of a core share.
//!
//! It owns the open frame and the ring of journal files, seals frames, and makes their batches visible once the
//! `Committer` has written them.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Journal` type, its state and its invariants |
//! | `acknowledge` | Acknowledges written frames in sequence order and makes their batches visible |
//! | `capacity` | Decides from journal usage when another journal file or a checkpoint is needed |
//! | `entries` | Journals partition states and log start offsets |
//! | `files` | Preallocates and rotates journal files, and flushes the writes of relaxed topics |
//! | `flight` | An in-flight journal frame, and helpers that locate batches in its buffers |
//! | `frame_times` | Commit timestamps of recent journal frames, measured with the disk's clock |
//! | `header` | Writes the header that starts each use of a journal file |
//! | `high_watermarks` | Persists the changed high watermarks of replicated partitions once per second |
//! | `seal` | Decides when to seal the open frame, and reserves its place in a journal file |
//! | `ticket` | Tickets, which let callers wait until an append is durable |

pub(super) mod acknowledge;
pub(super) mod capacity;
pub(super) mod entries;
pub(super) mod files;
pub(super) mod flight;
pub(super) mod frame_times;
pub(super) mod header;
pub(super) mod high_watermarks;
pub(super) mod seal;
pub(super) mod state;
pub(super) mod ticket;
