//! Tiered storage on simulated clusters. The simulated brokers cut objects at 32 KiB, so about 16 records fill one.
//!
//! | Module | Purpose |
//! |---|---|
//! | `fixture` | clusters with a bucket, and a client that reads across the tiers |
//! | `reads` | consumers, share groups and ListOffsets |
//! | `other_tier` | reads that one tier cannot serve |
//! | `uploads` | which records are uploaded, and when |
//! | `upload_faults` | corrupt and failed PUTs, and archived objects |
//! | `corrupt_batches` | batches that are corrupt before their upload |
//! | `producers` | the producers of a leader that lacks uploaded records |
//! | `retention` | local retention, total retention and DeleteRecords |
//! | `deletion` | retention and the deletion delay during faults, and objects that only look like orphans |
//! | `lifecycle` | enabling and disabling tiering, and deleting topics |
//! | `bucket_faults` | unreachable, hung and wrong buckets, and lost or corrupt objects |
//! | `full_disks` | transactions, deletions and restarts on full disks |
//! | `fencing` | old leaders, restored backups and other clusters on the same bucket |
//! | `contention` | metadata changes that compete with uploads |

mod bucket_faults;
mod contention;
mod corrupt_batches;
mod deletion;
mod fencing;
pub(crate) mod fixture;
mod full_disks;
mod lifecycle;
mod other_tier;
mod producers;
mod reads;
mod retention;
mod upload_faults;
mod uploads;
