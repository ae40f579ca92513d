//! Compares a log directory with what it should contain, so that a missing file is never taken for missing data.
//!
//! | Evidence | Proves |
//! |---|---|
//! | `inventory/shard-<core>` | The shard exists, its newest checkpoint, and the journal files that follow it |
//! | That checkpoint | The segments and their lengths, and the retained journal files |
//! | The metadata and a segment file | A checkpoint or the journal must know that partition |
//!
//! An inventory is written after the files that it lists are durable, and its list holds until the next checkpoint. A
//! crash, a failed write or an earlier release can therefore only leave it outdated, which a newer checkpoint reveals.
//! An outdated or missing inventory is not an error.
//!
//! | File | Purpose |
//! |---|---|
//! | `format` | The inventory file of one shard |
//! | `writer` | Keeps that file current while the shard runs |
//! | `check` | Entry points for recovery and the offline tools |
//! | `shards` | Checks each shard's checkpoints and journal files |
//! | `replicas` | Checks each replica's segments and backlog |
//! | `journaled` | Reads the changes since the checkpoints, which can explain a missing segment |
//! | `survey` | Lists the intact replicas, and those that need a copy on another broker |
//! | `discrepancy` | Describes a file that differs from the evidence |
//! | `closed_by` | Finds an inventory that was restored together with its files |
//! | `start_counter` | Finds a directory that is older than the broker's other directories |

pub(in crate::shard) mod check;
mod closed_by;
pub(in crate::shard) mod discrepancy;
pub(in crate::shard) mod format;
pub(in crate::shard) mod journaled;
pub(in crate::shard) mod replicas;
mod shards;
pub(in crate::shard) mod start_counter;
pub(in crate::shard) mod survey;
pub(in crate::shard) mod writer;
