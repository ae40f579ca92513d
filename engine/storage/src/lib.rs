//! The storage engine of one core. It builds and is tested without the broker.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`log`] | segment, index and producer state formats, and the logic on them |
//! | [`journal`] | the format of the write-ahead log |
//! | [`partition`] | the in-memory state of one partition |
//! | [`shard`] | the components that perform the I/O: write path, read path, recovery and maintenance |
//!
//! Only `shard` performs I/O, and only through [`base::io::Disk`].

pub mod journal;
pub mod log;
pub mod partition;
pub mod shard;
