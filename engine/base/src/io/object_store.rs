//! The trait for the object store of tiered storage.

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;

/// The outcome of a request. Dropping it abandons the request, which may still take effect.
pub type StoreFuture<T> = Pin<Box<dyn Future<Output = Result<T, StoreError>>>>;

/// The reason that a request failed. After [`StoreError::Unavailable`], a write may have succeeded, or may yet succeed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    /// The object does not exist.
    #[error("the object does not exist")]
    NotFound,
    /// The object ends before the requested range does.
    #[error("the object is shorter than expected")]
    TooShort,
    /// The store will not return the object until an operator restores it from an archive, or allows access to it.
    #[error("{reason}")]
    Unreadable {
        /// The store's response. It holds no secrets.
        reason: String,
        /// Whether the response proves that the object exists.
        exists: bool,
    },
    /// A write failed, and cannot take effect later. The text holds no secrets.
    #[error("{0}")]
    Refused(String),
    /// Any other failure, such as a timeout. The text holds no secrets.
    #[error("{0}")]
    Unavailable(String),
}

/// A bucket, or a directory that stands in for one. Names are relative to the configured URL, and `/` separates their
/// parts. Every request ends within a bounded time, and none blocks the calling thread.
pub trait ObjectStore: fmt::Debug {
    /// Stores the concatenation of `parts` atomically and durably. Callers never use one name for different contents.
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreFuture<()>;

    /// Returns whether the store refuses an upload that was corrupted in transit. To find out, it may upload a few
    /// bytes with a wrong checksum as `name`.
    fn verifies_checksums(&self, name: &str) -> StoreFuture<bool>;

    /// Returns exactly the bytes in `range`, which must not be empty.
    fn get(&self, name: &str, range: Range<u64>) -> StoreFuture<Bytes>;

    /// Returns the full names of the first `limit` objects below `directory`, at any depth, in ascending order.
    /// `directory` does not end with a slash.
    fn list(&self, directory: &str, limit: usize) -> StoreFuture<Vec<String>> {
        self.list_after(directory, "", limit)
    }

    /// Like [`ObjectStore::list`], but skips the full names up to and including `after`.
    fn list_after(&self, directory: &str, after: &str, limit: usize) -> StoreFuture<Vec<String>>;

    /// Deletes objects, in any order. An object that does not exist is not an error.
    fn delete(&self, names: Vec<String>) -> StoreFuture<()>;

    /// Returns the number of reads since the last call that stalled, and that a second request completed.
    fn take_stalled_reads(&self) -> u64 {
        0
    }
}
