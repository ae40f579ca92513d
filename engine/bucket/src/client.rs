//! Routes each request to a thread pool and a store.
//!
//! Uploads have their own threads, slots and connections, so a read never waits for an upload or for its hash.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use base::io::{ObjectStore, StoreError, StoreFuture};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use metadata::config::TieringSettings;
use object_store::PutResult;

use crate::connections::{ConnectionConfig, tls_config};
use crate::directory::DirectoryStore;
use crate::http::{StalledReads, Transport};
use crate::location::{BucketLocation, is_valid_name};
use crate::s3::S3Store;
use crate::thread_pool::{RequestSlots, ThreadPool};

/// How far the nice values are above the cores'. A consumer waits for a read, whereas nothing waits for an upload.
const READ_NICENESS: i32 = 5;
const UPLOAD_NICENESS: i32 = 10;

/// The limit on DELETE requests in flight. They also use slots for reads, and must leave most of them free.
const DELETES_AT_ONCE: usize = 8;

/// The descriptors of the two event loops, and of name and credential lookups.
const FIXED_DESCRIPTORS: usize = 24;

/// The reason that the tiering settings cannot be used. The text holds no secrets.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot set up tiered storage: {0}")]
pub struct OpenError(String);

/// The concurrency for a number of cores.
struct Limits {
    /// The threads of each pool. One thread hashes and encrypts several hundred MB/s.
    threads: usize,
    /// One request transfers 30 to 80 MB/s from or to S3, so throughput comes from concurrency.
    reads: usize,
    uploads: usize,
}

impl Limits {
    fn for_cores(cores: usize) -> Limits {
        Limits {
            threads: cores.div_ceil(2).clamp(1, 8),
            reads: (16 * cores).clamp(32, 128),
            uploads: (4 * cores).clamp(8, 32),
        }
    }
}

#[derive(Clone)]
enum Store {
    S3(Arc<S3Store>),
    Directory(Arc<DirectoryStore>),
}

/// A broker's access to its bucket. Clones share the threads, which stop when the last clone is dropped.
#[derive(Clone)]
pub struct BucketClient {
    location: BucketLocation,
    /// Runs all requests other than uploads.
    pub(crate) read_pool: Arc<ThreadPool>,
    read_store: Store,
    upload_pool: Arc<ThreadPool>,
    upload_store: Store,
    delete_slots: RequestSlots,
    stalled_reads: Arc<StalledReads>,
}

impl BucketClient {
    /// Starts the threads for a broker with this many cores. Returns `None` if `tiering.url` is not set. The bucket is
    /// not contacted. `env` supplies the `AWS_*` variables, which the settings override, and `HTTPS_PROXY`.
    ///
    /// The threads inherit the caller's CPU affinity, so the caller must not be a pinned core.
    ///
    /// # Errors
    /// If a setting or variable is invalid, or the threads cannot be started.
    pub fn open(
        settings: &TieringSettings,
        env: &[(String, String)],
        cores: usize,
    ) -> Result<Option<BucketClient>, OpenError> {
        let Some(url) = &settings.url else { return Ok(None) };
        let location = BucketLocation::parse(url).ok_or_else(|| {
            OpenError("tiering.url must be s3://BUCKET[/PREFIX] or file:///PATH".to_owned())
        })?;
        let limits = Limits::for_cores(cores);
        let stalled_reads = StalledReads::new();
        let (read_store, upload_store) = match &location {
            BucketLocation::Directory(root) => {
                let store = Store::Directory(Arc::new(DirectoryStore::new(root.clone())));
                (store.clone(), store)
            }
            BucketLocation::S3 { bucket, prefix } => {
                let tls = tls_config().map_err(|e| OpenError(e.to_string()))?;
                let config = Arc::new(ConnectionConfig::new(tls, env));
                let store = || {
                    let transport = Transport::new(config.clone(), stalled_reads.clone());
                    let store = S3Store::new(bucket, prefix, settings, env, transport);
                    store.map(|store| Store::S3(Arc::new(store))).map_err(OpenError)
                };
                (store()?, store()?)
            }
        };
        let pool = |name, requests, niceness| {
            let pool = ThreadPool::start(name, limits.threads, requests, niceness);
            pool.map(Arc::new).map_err(|e| OpenError(format!("failed to start a thread: {e}")))
        };
        Ok(Some(BucketClient {
            location,
            read_pool: pool("bucket-read", limits.reads, READ_NICENESS)?,
            read_store,
            upload_pool: pool("bucket-upload", limits.uploads, UPLOAD_NICENESS)?,
            upload_store,
            delete_slots: RequestSlots::new(DELETES_AT_ONCE),
            stalled_reads,
        }))
    }

    /// Returns the number of file descriptors to reserve for the client of a broker with this many cores.
    #[must_use]
    pub fn descriptors(cores: usize) -> usize {
        let limits = Limits::for_cores(cores);
        // A request that finds no idle connection opens one, even if another is about to become idle.
        // A stalled read has a second connection too.
        FIXED_DESCRIPTORS + 2 * (limits.reads + limits.uploads)
    }

    /// Returns the place that `tiering.url` names.
    #[must_use]
    pub fn location(&self) -> &BucketLocation {
        &self.location
    }

    /// Stores an object, and returns the response if the store is S3.
    pub(crate) fn upload(&self, name: &str, parts: Vec<Bytes>) -> StoreFuture<Option<PutResult>> {
        let (store, slots, name) = (self.upload_store.clone(), self.upload_pool.slots(), name.to_owned());
        self.upload_pool.spawn(async move {
            check_name(&name)?;
            let bytes = parts.iter().map(|part| part.len() as u64).sum();
            match store {
                Store::S3(s3) => slots.run(bytes, s3.put(&name, parts)).await.map(Some),
                Store::Directory(files) => {
                    slots.run_blocking(bytes, move || files.put(&name, &parts)).await.map(|()| None)
                }
            }
        })
    }

    /// Returns the version ID that the store reports when the object is read.
    pub(crate) fn read_version(&self, name: &str) -> StoreFuture<Option<String>> {
        let (store, slots, name) = (self.read_store.clone(), self.read_pool.slots(), name.to_owned());
        self.read_pool.spawn(async move {
            match store {
                Store::S3(s3) => slots.run(0, s3.read_version(&name)).await,
                Store::Directory(_) => Ok(None),
            }
        })
    }
}

impl ObjectStore for BucketClient {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreFuture<()> {
        let upload = self.upload(name, parts);
        Box::pin(async move { upload.await.map(drop) })
    }

    fn verifies_checksums(&self, name: &str) -> StoreFuture<bool> {
        let (store, slots, name) = (self.upload_store.clone(), self.upload_pool.slots(), name.to_owned());
        self.upload_pool.spawn(async move {
            check_name(&name)?;
            match store {
                Store::S3(s3) => slots.run(0, s3.verifies_checksums(&name)).await,
                // The bytes go straight to the kernel, and reading them back would only test its page cache.
                Store::Directory(_) => Ok(true),
            }
        })
    }

    fn take_stalled_reads(&self) -> u64 {
        self.stalled_reads.take()
    }

    fn get(&self, name: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let (store, slots, name) = (self.read_store.clone(), self.read_pool.slots(), name.to_owned());
        self.read_pool.spawn(async move {
            check_name(&name)?;
            if range.is_empty() {
                return Err(StoreError::Unavailable(format!("the range {range:?} is empty")));
            }
            let bytes = range.end - range.start;
            match store {
                Store::S3(s3) => slots.run(bytes, s3.get(&name, range)).await,
                Store::Directory(files) => slots.run_blocking(bytes, move || files.get(&name, range)).await,
            }
        })
    }

    fn list_after(&self, directory: &str, after: &str, limit: usize) -> StoreFuture<Vec<String>> {
        let (store, slots, name) = (self.read_store.clone(), self.read_pool.slots(), directory.to_owned());
        let after = after.to_owned();
        self.read_pool.spawn(async move {
            check_name(&name)?;
            match store {
                Store::S3(s3) => slots.run(0, s3.list(&name, &after, limit)).await,
                Store::Directory(files) => {
                    slots.run_blocking(0, move || files.list(&name, &after, limit)).await
                }
            }
        })
    }

    fn delete(&self, names: Vec<String>) -> StoreFuture<()> {
        let (store, slots, deletes) =
            (self.read_store.clone(), self.read_pool.slots(), self.delete_slots.clone());
        self.read_pool.spawn(async move {
            names.iter().try_for_each(|name| check_name(name))?;
            match store {
                Store::S3(s3) => {
                    let delete = move |name: String| {
                        let (s3, slots, deletes) = (s3.clone(), slots.clone(), deletes.clone());
                        async move { deletes.run(0, slots.run(0, s3.delete(&name))).await }
                    };
                    stream::iter(names).map(delete).buffer_unordered(DELETES_AT_ONCE).try_collect().await
                }
                Store::Directory(files) => slots.run_blocking(0, move || files.delete(&names)).await,
            }
        })
    }
}

impl fmt::Debug for BucketClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BucketClient").field(&self.location).finish()
    }
}

fn check_name(name: &str) -> Result<(), StoreError> {
    if is_valid_name(name) {
        Ok(())
    } else {
        Err(StoreError::Unavailable(format!("invalid object name {name:?}")))
    }
}
