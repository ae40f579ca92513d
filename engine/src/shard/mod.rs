//! One core's storage: where log, journal and reads meet.
//!
//! A [`Shard`] owns the partitions of one core. An append goes into the open journal frame; the
//! commit loop writes and flushes the frame and only then makes its batches visible; the writer
//! copies them into their segments behind the acknowledgement and takes checkpoints, so that
//! journal files can be used again.
//!
//! Invariants:
//! - nothing is visible or acknowledged before the frame that holds it is durable (on a relaxed
//!   topic: written);
//! - `log start <= high watermark`, `written end <= high watermark <= log end` for every partition;
//! - a frame is durable when it and the blocks that its extents put into segments are; an extent
//!   lies in blocks that the file has, under names that are durable;
//! - a segment holds full blocks only; the open block of each partition stands in memory and in the
//!   checkpoint, so a block that was acknowledged is never rewritten on the strength of itself;
//! - a journal file is used again only when a checkpoint covers every frame in it.
//!
//! Jobs are `async` over [`crate::io::Disk`]; no borrow of the state is held across an await.
//!
//! | place | job |
//! |---|---|
//! | `state` | everything a core has in memory, and the signals between its jobs |
//! | `settings` | what it is opened with |
//! | `open`, `hosting`, `close` | its life, and that of its partitions |
//! | `jobs` | what it does by itself |
//! | `rest` | a partition stands still, and all that is known of it goes into a journal |
//! | `cut` | its log ends earlier |
//! | `committed` | which records of a replica are known to have been committed |
//! | `replicate` | other brokers have replicas: what they are given, and what comes from a leader |
//! | `copied` | closed segments come from a leader, file to file |
//! | `tombstones` | which tombstones and transaction markers other replicas still need |
//! | `hand_over` | it goes to another core |
//! | `append`, `large` | a checked batch gets its place in the open journal frame |
//! | `producers` | how many of them it remembers |
//! | `storage_refusals` | which error follows a batch that the disk could not take |
//! | `ticket`, `changes` | when it may be acknowledged, and who else should look |
//! | `journal` | makes it durable |
//! | `segments` | copies it to its segment, and deletes that in the end |
//! | `checkpoint` | so that journal files can be used again |
//! | `reads` | gives it to whoever asks |
//! | `cleaner` | keeps the last record of each key |
//! | `damage` | what a disk does to it |
//! | `health` | disk, clock, space: what goes on, and what does not |
//! | `recovery` | the next start |
//! | `invariants` | what always holds |
//! | `transactions` | how a producer's transaction ends in a partition |
//! | `transfer` | several buffers in one go |

mod append;
mod changes;
mod checkpoint;
mod cleaner;
mod close;
mod committed;
mod copied;
mod cut;
mod damage;
mod hand_over;
mod health;
mod hosting;
mod invariants;
mod jobs;
mod journal;
mod large;
mod open;
mod producers;
mod reads;
mod recovery;
mod replicate;
mod rest;
mod segments;
mod settings;
mod state;
mod storage_refusals;
mod ticket;
mod tombstones;
mod transactions;
mod transfer;

pub use append::{AppendError, Appended};
pub use checkpoint::flaw::CheckpointFlaw;
pub use checkpoint::format::Checkpoint;
pub use copied::CopyError;
pub use cut::CutError;
pub use damage::examine::DamagedPart;
pub use damage::repair::RepairError;
pub use damage::scrub::ScrubReport;
pub use damage::scrub_state::ScrubLimits;
pub use hand_over::{Handed, Held};
pub use health::counters::{LogStats, ShardStats};
pub use health::space::{HOLD, LAST_BYTES, Purpose, SpaceLevel, SpaceLimits};
pub use hosting::Withdrawn;
pub use journal::extents::blocks_of;
pub use journal::frame_times::{FRAMES_KEPT, FrameTimes};
pub use producers::PRODUCERS_PER_CORE_MAX;
pub use reads::fetched::{Bounds, FetchError, Fetched, Hot, Isolation};
pub use reads::glance::{Glance, Place};
pub use reads::history::ProducerView;
pub use reads::load::Load;
pub use reads::times::TimedOffset;
pub use recovery::error::{LossPolicy, RecoveryError};
pub use recovery::recover::{OwnJournal, recover, settle_places};
pub use recovery::replay::{FrameReader, Included, ReadFrame, ReplayEnd};
pub use recovery::report::RecoveryReport;
pub use replicate::ReplicaEnds;
pub use rest::Unrest;
pub use segments::delete_records::{DeleteRecords, DeleteRecordsError};
pub use settings::{ADOPTED_BYTES_MIN, ShardSettings};
pub use state::Shard;
pub use ticket::{Offline, Ticket};
pub use transactions::{Marker, OpenTransaction};
