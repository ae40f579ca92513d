//! A map whose copies share what did not change.
//!
//! The metadata and each core's index of it are immutable for whoever holds them, so every change makes a copy. With one plain map
//! that takes as long as there are topics, for each change of one partition's in-sync replicas.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};

/// A copy takes so many steps, and a change of it as many as one of them has entries: about equal at 65,000 entries.
const BUCKETS: usize = 256;

/// Entries in no order, but the same one in equal runs.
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

/// By bits of the hash that the map within does not go by.
fn bucket_of(key: &(impl Hash + ?Sized)) -> usize {
    (FxBuildHasher.hash_one(key) >> 32) as usize % BUCKETS
}

impl<K: Hash + Eq + Clone, V: Clone> SharedMap<K, V> {
    /// The value of a key.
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

    /// Every value that `other` lacks or has another one in the place of, and a few more; all of them without `other`.
    pub fn unshared<'a>(&'a self, other: Option<&'a Self>) -> impl Iterator<Item = &'a V> {
        let is_own = move |(at, bucket): &(usize, &Arc<_>)| {
            other.is_none_or(|other| !Arc::ptr_eq(bucket, &other.buckets[*at]))
        };
        self.buckets.iter().enumerate().filter(is_own).flat_map(|(_, bucket)| bucket.values())
    }

    /// The value of a key, to be changed here alone.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        Arc::make_mut(&mut self.buckets[bucket_of(key)]).get_mut(key)
    }

    /// Gives a key this value.
    pub fn insert(&mut self, key: K, value: V) {
        Arc::make_mut(&mut self.buckets[bucket_of(&key)]).insert(key, value);
    }

    /// Takes a key out; its value.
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
    fn a_change_shows_in_its_own_copy_alone_and_is_found_among_few() {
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
