//! The object format and the read path of tiered storage.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`names`] | the names of all objects in the store |
//! | `sizes` | object sizes and memory budgets |
//! | `error` | the reasons that an upload or a remote read fails |
//! | `bucket` | the object store, with request counters |
//! | `format` | the layout of an object, and its builder |
//! | `upload` | stores an object and verifies it |
//! | `reader` | fetches, timestamp lookups and retention planning |
//! | `unlinked` | finds the objects that only lost indexes name |
//! | `replay` | reads the newest producer snapshot and the batches after it |
//!
//! Invariants:
//! - An object never changes, and the objects of one remote log never overlap.
//! - Every byte that a consumer gets is checked against a checksum that leads back to the metadata.
//! - The loss of any one object makes no other object unreadable.
//! - A read returns the first batch that ends above its offset, or an error. It never skips records.

pub mod names;

mod bucket;
mod error;
mod format;
mod reader;
mod replay;
mod sizes;
#[cfg(test)]
mod tests;
mod unlinked;
mod upload;

pub use bucket::{Bucket, BucketStats};
pub use error::RemoteError;
pub use format::{BuiltObject, InvalidBatches, ObjectBuilder, RemoteAborted, RemoteBatches, Spine};
pub use reader::{ConsumerId, LocalTask, ReaderHooks, RemotePosition, RemoteReader};
pub use replay::{ProducerReplay, ReplayStep};
pub use sizes::TieringSizes;
pub use upload::ObjectUpload;
