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
//!    lie beyond the recovered log end, and the log resumes at that offset. Producer state cannot be skipped like
//!    that, so the lane is flushed before a partition with producers deletes batches that no checkpoint covers.
//! 4. A checkpoint covers the frames that both lanes had acknowledged at one instant, so a batch and the later log start
//!    entry that deletes it are covered in that order.
//! 5. Transactional batches and markers always go to the durable lane, on leaders and followers. A coordinator's decision
//!    therefore never outlives the transaction's records, nor its completion the markers.
//! 6. A clean shutdown deletes the relaxed files once both checkpoints cover them.
//!
//! # Components
//!
//! Each component keeps its state private, and calls only the components above it in this table.
//!
//! | File | Type | Purpose |
//! |---|---|---|
//! | `progress` | `LaneProgress` | Tracks which of a lane's frames are sealed, acknowledged and flushed |
//! | `pacing` | `RelaxedPacer` | Paces the relaxed lane while its producers outrun the disk |
//! | `open_frame` | `OpenFrame` | The frame of a lane that accepts new entries |
//! | `published` | `PublishedFrames` | Lets replication read a leader's batches before they are durable |
//! | `files` | `JournalFiles` | Creates, tracks and deletes journal files, and finds lost ones |
//! | `inventory` | `JournalInventory` | Lists the journal's files in the shard's inventory |
//! | `header` | `JournalRotator` | Switches journal files, and writes the header that starts each use of a file |
//! | `unflushed` | `UnflushedFrames` | Tracks the frames that the relaxed lane has written but not flushed |
//! | `relaxed` | `RelaxedFlusher` | Flushes the relaxed lane in the background, and moves partitions between lanes |
//! | `zero_fill` | `ZeroFiller` | Creates and zero-fills journal files while the disk is idle |
//! | `capacity` | `JournalCapacity` | Decides from journal usage when another journal file or a checkpoint is needed |
//! | `high_watermarks` | `HighWatermarkWriter` | Persists the changed high watermarks once per second |
//! | `state` | `Journal` | Connects the components |
//!
//! The other files hold the methods of `Journal` and the values that it returns.
//!
//! | File | Purpose |
//! |---|---|
//! | `acknowledge` | Acknowledges written frames in sequence order and makes their batches visible |
//! | `confirm` | Records on disk that the last frames of an idle lane were flushed |
//! | `durability` | Issues tickets and waits until they are durable |
//! | `entries` | Journals partition states and log start offsets |
//! | `erasure` | Erases deleted records from the files that later frames have not overwritten in time |
//! | `flight` | An in-flight journal frame, and helpers that locate batches in its buffers |
//! | `frame_times` | Commit timestamps of recent journal frames, measured with the disk's clock |
//! | `lifecycle` | The journal's part in startup, checkpoints, failovers and shutdown |
//! | `seal` | Decides when to seal the open frame, and reserves its place in a journal file |
//! | `ticket` | Tickets, which let callers wait until an append is durable |

pub(in crate::shard) mod acknowledge;
pub(in crate::shard) mod capacity;
mod confirm;
pub(in crate::shard) mod durability;
pub(in crate::shard) mod entries;
mod erasure;
pub(in crate::shard) mod files;
pub(in crate::shard) mod flight;
pub(in crate::shard) mod frame_times;
pub(in crate::shard) mod header;
pub(in crate::shard) mod high_watermarks;
pub(in crate::shard) mod inventory;
pub(in crate::shard) mod lifecycle;
pub(in crate::shard) mod open_frame;
mod pacing;
pub(in crate::shard) mod progress;
pub(in crate::shard) mod published;
pub(in crate::shard) mod relaxed;
pub(in crate::shard) mod seal;
pub(in crate::shard) mod state;
pub(in crate::shard) mod ticket;
pub(in crate::shard) mod unflushed;
mod zero_fill;
