//! A machine's connection to a [`SimBucket`].

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use base::io::{ObjectStore, StoreError, StoreFuture};
use bytes::Bytes;
use sim_machine::world::World;

use super::contents::Change;
use super::{BucketState, SimBucket, is_segment};

/// Implements [`ObjectStore`] for the cores of one machine.
pub(super) struct SimStore {
    pub(super) bucket: SimBucket,
    pub(super) world: World,
}

impl fmt::Debug for SimStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimStore")
    }
}

fn timed_out() -> StoreError {
    StoreError::Unavailable("the request timed out".to_owned())
}

impl BucketState {
    fn latency(&mut self) -> Duration {
        Duration::from_micros(self.random.within(self.faults.latency_us.clone()))
    }

    fn with_flipped_bit(&mut self, bytes: &[u8]) -> Bytes {
        let (bit, mut bytes) = (self.random.index(bytes.len() * 8), bytes.to_vec());
        bytes[bit / 8] ^= 1 << (bit % 8);
        self.contents.counters.corrupted += 1;
        bytes.into()
    }

    /// Decides whether a request fails without an effect. Returns its error, and the time until the caller sees it.
    fn failure(&mut self, is_write: bool) -> Option<(StoreError, Duration)> {
        let is_refused = self.faults.is_down || (is_write && self.faults.is_read_only);
        let failure = if self.faults.is_hanging || self.random.chance(self.faults.hang_ppm) {
            (timed_out(), self.faults.timeout)
        } else if is_refused || self.random.chance(self.faults.error_ppm) {
            let error = if is_write { StoreError::Refused } else { StoreError::Unavailable };
            (error("503 Service Unavailable".to_owned()), self.latency())
        } else {
            return None;
        };
        self.contents.counters.failed += 1;
        Some(failure)
    }
}

impl SimStore {
    fn respond<T: 'static>(&self, after: Duration, outcome: Result<T, StoreError>) -> StoreFuture<T> {
        let response = self.world.sleep(after);
        Box::pin(async move {
            response.await;
            outcome
        })
    }

    /// Schedules the change at once, so that it takes effect even if the caller abandons the request or crashes.
    fn write(&self, mut change: Change) -> StoreFuture<()> {
        let state = &mut *self.bucket.state();
        if let Some((error, after)) = state.failure(true) {
            return self.respond(after, Err(error));
        }
        if let Change::Put(name, bytes) = &mut change
            && is_segment(name)
            && state.random.chance(state.faults.corrupt_put_ppm)
        {
            *bytes = state.with_flipped_bit(bytes);
            if state.verifies_checksums {
                state.contents.counters.failed += 1;
                return self.respond(state.latency(), Err(StoreError::Refused("400 BadDigest".to_owned())));
            }
        }
        let now = self.world.now().mono;
        if state.random.chance(state.faults.late_ppm) {
            let delay = Duration::from_millis(state.random.within(state.faults.late_by_ms.clone()));
            state.contents.counters.late += 1;
            state.contents.schedule(now.after(delay), change);
            return self.respond(state.faults.timeout, Err(timed_out()));
        }
        let (there, back) = (state.latency(), state.latency());
        if matches!(&change, Change::Put(name, _) if is_segment(name))
            && state.random.chance(state.faults.lost_put_ppm)
        {
            state.contents.counters.failed += 1;
        } else {
            state.contents.schedule(now.after(there), change);
        }
        self.respond(there + back, Ok(()))
    }

    /// Calls `read` when the request arrives, so that its result may be out of date when the caller sees it.
    fn read<T: 'static>(
        &self,
        read: impl FnOnce(&mut BucketState) -> Result<T, StoreError> + 'static,
    ) -> StoreFuture<T> {
        let state = &mut *self.bucket.state();
        if let Some((error, after)) = state.failure(false) {
            return self.respond(after, Err(error));
        }
        let (arrival, back) = (self.world.sleep(state.latency()), state.latency());
        let (bucket, world) = (self.bucket.clone(), self.world.clone());
        Box::pin(async move {
            arrival.await;
            let outcome = read(&mut bucket.state());
            world.sleep(back).await;
            outcome
        })
    }
}

impl ObjectStore for SimStore {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreFuture<()> {
        let bytes = Bytes::from(parts.concat());
        self.world.note(&[bytes.len() as u64], || format!("PUT {name}, {} bytes", bytes.len()));
        self.bucket.state().contents.note_put(name, &bytes);
        self.write(Change::Put(name.to_owned(), bytes))
    }

    fn verifies_checksums(&self, name: &str) -> StoreFuture<bool> {
        self.world.note(&[], || format!("PUT {name} with a wrong checksum"));
        self.read(|state| Ok(state.verifies_checksums))
    }

    fn get(&self, name: &str, range: Range<u64>) -> StoreFuture<Bytes> {
        assert!(!range.is_empty(), "GET of the empty range {range:?} of {name}");
        self.world.note(&[range.start, range.end], || format!("GET {name}, bytes {range:?}"));
        self.bucket.state().contents.counters.gets += 1;
        let name = name.to_owned();
        self.read(move |state| {
            let object = state.contents.objects.get(&name).ok_or(StoreError::NotFound)?;
            if state.faults.archived.contains(&name) {
                return Err(StoreError::Unreadable {
                    reason: "403 InvalidObjectState".to_owned(),
                    exists: true,
                });
            }
            if range.end > object.len() as u64 {
                return Err(StoreError::TooShort);
            }
            let bytes = object[range.start as usize..range.end as usize].to_vec();
            state.contents.counters.bytes_read += bytes.len() as u64;
            if state.random.chance(state.faults.corrupt_get_ppm) {
                return Ok(state.with_flipped_bit(&bytes));
            }
            Ok(bytes.into())
        })
    }

    fn list_after(&self, directory: &str, after: &str, limit: usize) -> StoreFuture<Vec<String>> {
        assert!(!directory.ends_with('/'), "LIST of {directory}, which ends with a slash");
        self.world.note(&[limit as u64], || format!("LIST {directory}"));
        self.bucket.state().contents.counters.lists += 1;
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let after = after.to_owned();
        self.read(move |state| {
            Ok(state.contents.names_below(&prefix).filter(|name| *name > after).take(limit).collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> StoreFuture<()> {
        self.world.note(&[names.len() as u64], || format!("DELETE {names:?}"));
        self.bucket.state().contents.counters.deletes += 1;
        self.write(Change::Delete(names))
    }
}
