//! A copy-on-write map whose clones share their unchanged buckets.
//!
//! The metadata image and each core's index of that image are immutable, so every change makes a copy. With a plain
//! map, each ISR change would take time proportional to the number of topics.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};

/// The number of buckets. Cloning the map copies one pointer per bucket, and changing an entry copies the entries of
/// its bucket. The two costs are about equal at 65,000 entries.
const BUCKETS: usize = 256;

/// A hash map that is cheap to clone. Its iteration order is arbitrary but deterministic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedMap<K: Hash + Eq, V> {
    buckets: Vec<Arc<FxHashMap<K, V>>>,
}

impl<K: Hash + Eq, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        let empty = Arc::default();
        SharedMap { buckets: vec![empty; BUCKETS] }
    }
}

/// Selects a key's bucket, using hash bits that the bucket's own hash map does not use.
fn bucket_of(key: &(impl Hash + ?Sized)) -> usize {
    (FxBuildHasher.hash_one(key) >> 32) as usize % BUCKETS
}

impl<K: Hash + Eq + Clone, V: Clone> SharedMap<K, V> {
    /// Returns the value for `key`.
    #[must_use]
    pub fn get<Q: Hash + Eq + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.buckets[bucket_of(key)].get(key)
    }

    /// All values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.unshared(None)
    }

    /// Returns the values in all buckets that are not shared with `other`. This includes every added or changed
    /// value, plus some unchanged ones. Returns all values if `other` is `None`.
    pub fn unshared<'a>(&'a self, other: Option<&'a Self>) -> impl Iterator<Item = &'a V> {
        let is_own = move |(at, bucket): &(usize, &Arc<_>)| {
            other.is_none_or(|other| !Arc::ptr_eq(bucket, &other.buckets[*at]))
        };
        self.buckets.iter().enumerate().filter(is_own).flat_map(|(_, bucket)| bucket.values())
    }

    /// Returns a mutable reference to the value for `key`, first copying its bucket if it is shared.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        Arc::make_mut(&mut self.buckets[bucket_of(key)]).get_mut(key)
    }

    /// Inserts or replaces the value for `key`.
    pub fn insert(&mut self, key: K, value: V) {
        Arc::make_mut(&mut self.buckets[bucket_of(&key)]).insert(key, value);
    }

    /// Removes `key`, and returns its value.
    pub fn remove<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Arc::make_mut(&mut self.buckets[bucket_of(key)]).remove(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_a_clone_leaves_the_original_intact_and_copies_few_entries() {
        let mut before = SharedMap::default();
        (0..10_000).for_each(|n| before.insert(format!("topic-{n}"), n));
        let mut after = before.clone();
        assert_eq!(after.unshared(Some(&before)).count(), 0);
        *after.get_mut(&"topic-7".to_owned()).unwrap() = -7;
        after.insert("new".to_owned(), -1);
        assert_eq!(after.remove("topic-9"), Some(9));

        assert_eq!((before.get("topic-7"), before.get("topic-9")), (Some(&7), Some(&9)));
        assert_eq!((before.values().count(), after.values().count()), (10_000, 10_000));
        let came: Vec<i32> = after.unshared(Some(&before)).copied().collect();
        let went: Vec<i32> = before.unshared(Some(&after)).copied().collect();
        assert!(came.contains(&-7) && came.contains(&-1) && went.contains(&7) && went.contains(&9));
        assert!(came.len() < 300 && went.len() < 300, "{} and {}", came.len(), went.len());
    }
}
