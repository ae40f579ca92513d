//! [`SimBucket`] simulates the object store of tiered storage in virtual time. It outlives the brokers that use it,
//! and fails the run if one name is written with different contents.
//!
//! | Module | Purpose |
//! |---|---|
//! | `contents` | the objects, and the writes in flight |
//! | `store` | a machine's connection, which implements `base::io::ObjectStore` |
//! | `faults` | [`BucketFaults`] and [`BucketCounters`] |

mod contents;
mod faults;
mod store;

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::ObjectStore;
use bytes::Bytes;
use engine::node::TieringSizes;
use sim_machine::random::Random;
use sim_machine::world::World;

use contents::Contents;
pub use faults::{BucketCounters, BucketFaults};
use store::SimStore;

/// The settings of a broker with a bucket. The intervals are short, so that objects are deleted within seconds.
pub const BUCKET_SETTINGS: [(&str, &str); 3] = [
    ("tiering.url", "s3://simulated"),
    ("tiering.delete_delay_ms", "4000"),
    ("remote.log.manager.task.interval.ms", "200"),
];

/// Sizes with which a few hundred kilobytes make several objects, and a spine of several levels.
pub const TIERING_SIZES: TieringSizes = TieringSizes {
    object_bytes: 32 << 10,
    block_bytes: 8 << 10,
    fanout: 3,
    upload_bytes: 256 << 10,
    read_bytes: 256 << 10,
};

/// Returns whether an object holds records, as opposed to a marker or a claim.
#[must_use]
pub fn is_segment(name: &str) -> bool {
    name.contains("/topics/")
}

struct BucketState {
    random: Random,
    faults: BucketFaults,
    contents: Contents,
    verifies_checksums: bool,
}

/// A simulated bucket. Clones share the same objects.
#[derive(Clone)]
pub struct SimBucket {
    clock: World,
    state: Rc<RefCell<BucketState>>,
}

impl SimBucket {
    /// Creates an empty bucket without faults. `clock` is any machine of the simulation, and is used only for the time.
    #[must_use]
    pub fn new(seed: u64, clock: &World) -> SimBucket {
        let (random, faults) = (Random::new(seed), BucketFaults::default());
        let state = BucketState { random, faults, contents: Contents::default(), verifies_checksums: true };
        SimBucket { clock: clock.clone(), state: Rc::new(RefCell::new(state)) }
    }

    fn state(&self) -> RefMut<'_, BucketState> {
        let mut state = self.state.borrow_mut();
        state.contents.advance(self.clock.now().mono);
        state
    }

    /// Returns a connection for tasks that run on `world`.
    #[must_use]
    pub fn store(&self, world: &World) -> Rc<dyn ObjectStore> {
        Rc::new(SimStore { bucket: self.clone(), world: world.clone() })
    }

    /// Makes this a store that accepts corrupt uploads. Brokers test that once, so call it before their first upload.
    pub fn ignore_checksums(&self) {
        self.state().verifies_checksums = false;
    }

    /// Changes which faults are injected into new requests.
    pub fn faults(&self, change: impl FnOnce(&mut BucketFaults)) {
        change(&mut self.state().faults);
    }

    /// Stops injecting faults. Late writes that are in flight still take effect.
    pub fn heal(&self) {
        self.state().faults = BucketFaults::default();
    }

    /// Returns the counters since the bucket was created.
    #[must_use]
    pub fn counters(&self) -> BucketCounters {
        self.state().contents.counters
    }

    /// Returns whether a PUT or DELETE has yet to take effect.
    #[must_use]
    pub fn has_writes_in_flight(&self) -> bool {
        !self.state().contents.pending.is_empty()
    }

    /// Returns the names of all objects, in ascending order.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.names_below("")
    }

    /// Returns the names that start with `prefix`, in ascending order.
    #[must_use]
    pub fn names_below(&self, prefix: &str) -> Vec<String> {
        self.state().contents.names_below(prefix).collect()
    }

    /// Returns the names of the objects that hold records. Those of one partition are in offset order.
    #[must_use]
    pub fn segments(&self) -> Vec<String> {
        self.names().into_iter().filter(|name| is_segment(name)).collect()
    }

    /// Returns an object's contents.
    #[must_use]
    pub fn object(&self, name: &str) -> Option<Bytes> {
        self.state().contents.objects.get(name).cloned()
    }

    /// Returns all objects by name.
    #[must_use]
    pub fn snapshot(&self) -> BTreeMap<String, Bytes> {
        self.state().contents.objects.clone()
    }

    /// Replaces all objects with those of a snapshot, which may come from the bucket of another simulation.
    pub fn restore(&self, snapshot: BTreeMap<String, Bytes>) {
        self.state().contents.objects = snapshot;
    }

    /// Creates or replaces an object, as an operator could.
    pub fn insert(&self, name: &str, bytes: Bytes) {
        self.state().contents.objects.insert(name.to_owned(), bytes);
    }

    /// Removes an object, as an operator could, and returns its contents.
    ///
    /// # Panics
    /// If there is no such object.
    pub fn remove(&self, name: &str) -> Bytes {
        self.state().contents.objects.remove(name).expect("the object exists")
    }

    /// Flips a bit of the stored byte at `position`. A second call restores it.
    ///
    /// # Panics
    /// If there is no such byte.
    pub fn corrupt(&self, name: &str, position: usize) {
        let mut bytes = self.remove(name).to_vec();
        bytes[position] ^= 1;
        self.insert(name, bytes.into());
    }
}
