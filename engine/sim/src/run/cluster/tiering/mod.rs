//! Tiered storage in a cluster run. The other workloads' topics are tiered with a local retention of a fraction of a
//! second, so their clients read from both tiers. Only a compacted topic stays local.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | object sizes, bucket faults and the actions that change settings |
//! | `admin` | topic settings and topic deletion |
//! | `workload` | a topic whose records expire, and a topic that is deleted |
//! | `bulk` | a topic that fills small disks while a transaction stalls |
//! | `reader` | a consumer that reads at random offsets in the bucket |
//! | `objects` | finds the committed objects without the broker's reader |
//! | `monitor` | compares the bucket with the metadata, the replicas and the models |
//!
//! Invariants:
//! - Every retained offset below a replica's local start is covered by committed objects that exist in the bucket.
//! - Committed objects neither overlap nor change, and hold only batches that keep their offsets, even in an unclean
//!   election.
//! - No record of an open transaction is uploaded.
//! - Objects are released only by DeleteRecords, retention, topic deletion or disabling. An acknowledged DeleteRecords
//!   applies to the bucket too.
//! - A fetch of a retained offset never skips records, and never fails with `OFFSET_OUT_OF_RANGE`.
//! - After the faults end, uploads and retention catch up under the settings that each topic has.
//! - With a short local retention, all records leave the disks, and all released objects are deleted.

mod admin;
mod bulk;
mod monitor;
mod objects;
mod plan;
mod reader;
mod workload;

pub(super) use plan::TieringPlan;
pub use plan::{BucketFault, StallEnd, TieringAct};
pub(super) use workload::TieringWorkload;
