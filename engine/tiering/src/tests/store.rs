//! An in-memory object store in which every read takes one round trip.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use base::io::{ObjectStore, StoreError, StoreFuture};
use bytes::Bytes;

use super::executor::Executor;

pub(super) const ROUND_TRIP: Duration = Duration::from_millis(30);

#[derive(Default)]
pub(super) struct MemoryStore {
    pub(super) executor: Rc<Executor>,
    pub(super) objects: RefCell<BTreeMap<String, Vec<u8>>>,
    /// While set, every request fails. An upload takes effect nevertheless.
    pub(super) is_down: Cell<bool>,
    /// Reads are denied for the names that contain this text.
    pub(super) denied: Cell<Option<&'static str>>,
    /// The number of bytes that an upload silently loses at its end.
    pub(super) lost_bytes: Cell<usize>,
    in_flight: Rc<Cell<u64>>,
    /// The largest total size of concurrent reads.
    pub(super) in_flight_max: Cell<u64>,
}

impl MemoryStore {
    fn check(&self) -> Result<(), StoreError> {
        if self.is_down.get() { Err(StoreError::Unavailable("timed out".to_owned())) } else { Ok(()) }
    }
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemoryStore")
    }
}

impl ObjectStore for MemoryStore {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreFuture<()> {
        let mut bytes = parts.concat();
        bytes.truncate(bytes.len() - self.lost_bytes.get());
        self.objects.borrow_mut().insert(name.to_owned(), bytes);
        Box::pin(ready(self.check()))
    }

    fn verifies_checksums(&self, _name: &str) -> StoreFuture<bool> {
        Box::pin(ready(self.check().map(|()| true)))
    }

    fn get(&self, name: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        let result = self.check().and_then(|()| {
            if self.denied.get().is_some_and(|text| name.contains(text)) {
                return Err(StoreError::Unreadable { reason: "denied".to_owned(), exists: false });
            }
            let objects = self.objects.borrow();
            let object = objects.get(name).ok_or(StoreError::NotFound)?;
            let bytes = object.get(range.start as usize..range.end as usize).ok_or(StoreError::TooShort)?;
            Ok(Bytes::copy_from_slice(bytes))
        });
        let (in_flight, size) = (self.in_flight.clone(), range.end - range.start);
        in_flight.set(in_flight.get() + size);
        self.in_flight_max.set(self.in_flight_max.get().max(in_flight.get()));
        let delay = self.executor.sleep(ROUND_TRIP);
        Box::pin(async move {
            delay.await;
            in_flight.set(in_flight.get() - size);
            result
        })
    }

    fn list_after(&self, directory: &str, after: &str, limit: usize) -> StoreFuture<Vec<String>> {
        let (objects, prefix) = (self.objects.borrow(), format!("{directory}/"));
        let names = objects
            .keys()
            .filter(|name| name.starts_with(&prefix) && name.as_str() > after)
            .take(limit)
            .cloned()
            .collect();
        Box::pin(ready(self.check().map(|()| names)))
    }

    fn delete(&self, names: Vec<String>) -> StoreFuture<()> {
        self.objects.borrow_mut().retain(|name, _| !names.contains(name));
        Box::pin(ready(self.check()))
    }
}
