//! Tiered storage on a broker. The `tiering` crate has the object format and its reader.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `remote_reads` | `RemoteReads` | Reads offsets below the local log start from the bucket |
//! | `log_manager` | `RemoteLogManager` | Uploads, retention in both tiers, and deleting objects |

pub(super) mod log_manager;
pub(super) mod remote_reads;
