//! The write-ahead log that all partitions of a core share.
//!
//! It owns the open frames and the journal files, seals frames, and makes their batches visible once the `Committer` has
//! written them.
//!
//! # Lanes
//!
//! The journal has two lanes with the same format. Each has its own files, frame sequence, incarnations and flush mark.
//!
//! | | Durable lane | Relaxed lane |
//! |---|---|---|
//! | Writes | direct | through the page cache |
//! | A frame is acknowledged | after its flush | after its write; after a flush if it reaches `flush.messages` |
//! | Batches and high watermarks of | durable topics, and partitions with recent transactions | other relaxed partitions |
//! | State and log start entries of | all topics | none |
//! | Files exist | always | from the first use until a clean shutdown |
//!
//! # Crash protocol
//!
//! 1. A partition's batches and states go to one lane at a time. Its next batch may enter the other lane only when its
//!    earlier entries are flushed. A state entry need not wait, because its partition's segments are already flushed.
//! 2. Each durable frame records the last relaxed frame that was acknowledged when it was sealed: its *relaxed mark*.
//!    Recovery replays the relaxed lane up to that mark, then the durable frame, and finally the rest of the relaxed lane.
//!    With rule 1, this restores the order of every partition's entries.
//! 3. A relaxed mark orders frames but does not prove that they were flushed. If they are lost, a log start entry may
//!    lie beyond the recovered log end, and the log resumes at that offset.
//! 4. A checkpoint covers the frames that both lanes had acknowledged at one instant, so a batch and the later log start
//!    entry that deletes it are covered in that order.
//! 5. Transactional batches and markers always go to the durable lane, on leaders and followers. A coordinator's decision
//!    therefore never outlives the transaction's records, nor its completion the markers.
//! 6. A [guard file](crate::journal::LANE_GUARD_NAME), which releases without lanes reject, precedes the first relaxed
//!    frame. A clean shutdown deletes the relaxed files once both checkpoints cover them, and then the guard.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Journal` type, its state and its invariants |
//! | `acknowledge` | Acknowledges written frames in sequence order and makes their batches visible |
//! | `capacity` | Decides from journal usage when another journal file or a checkpoint is needed |
//! | `entries` | Journals partition states and log start offsets |
//! | `files` | Creates, rotates and deletes journal files |
//! | `flight` | An in-flight journal frame, and helpers that locate batches in its buffers |
//! | `frame_times` | Commit timestamps of recent journal frames, measured with the disk's clock |
//! | `header` | Writes the header that starts each use of a journal file |
//! | `high_watermarks` | Persists the changed high watermarks of replicated partitions once per second |
//! | `inventory` | Lists the journal's files in the shard's inventory |
//! | `presence` | Finds deleted, replaced and truncated journal files, and takes them out of use |
//! | `relaxed` | Flushes the relaxed lane in the background, and moves partitions between lanes |
//! | `seal` | Decides when to seal the open frame, and reserves its place in a journal file |
//! | `ticket` | Tickets, which let callers wait until an append is durable |

pub(in crate::shard) mod acknowledge;
pub(in crate::shard) mod capacity;
pub(in crate::shard) mod entries;
pub(in crate::shard) mod files;
pub(in crate::shard) mod flight;
pub(in crate::shard) mod frame_times;
pub(in crate::shard) mod header;
pub(in crate::shard) mod high_watermarks;
pub(in crate::shard) mod inventory;
pub(in crate::shard) mod presence;
pub(in crate::shard) mod relaxed;
pub(in crate::shard) mod seal;
pub(in crate::shard) mod state;
pub(in crate::shard) mod ticket;
