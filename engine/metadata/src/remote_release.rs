//! The objects that the metadata has released, and how long they have waited for their deletion.
//!
//! The delay has its own clock, which the janitor advances by the time that it has watched the bucket without finding a
//! copy of the cluster. Restarts and outages only pause that clock, and wall clocks do not affect it.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Offset, PartitionKey, TopicId};

use super::bytes::{Malformed, Reader, put_list};

/// How many sets of releases begin to wait within one delay. It bounds the state, and how late a deletion can be.
const SETS_PER_DELAY: u64 = 4;

/// The most releases in one record of a snapshot.
const RELEASES_PER_RECORD: usize = 1000;

/// One period during which a topic is tiered. Enabling tiering again starts a new generation, whose objects are
/// separate from those that await deletion.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicGeneration {
    /// The topic.
    pub topic: TopicId,
    /// The metadata index at which tiering was enabled.
    pub generation: u64,
}

/// Uploads of one leader that can no longer be committed. Those that are not in the remote log are orphans.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AbandonedUploads {
    /// The partition.
    pub key: PartitionKey,
    /// The topic's generation.
    pub generation: u64,
    /// The first half of the objects' IDs, which identifies the leader's process and epoch.
    pub uploader: u64,
    /// The lowest base offset of the objects.
    pub from: Offset,
    /// The objects' base offsets are below this one.
    pub to: Offset,
}

/// Objects that the cluster no longer needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Release {
    /// The oldest objects of a partition.
    Expired {
        /// The partition.
        key: PartitionKey,
        /// The topic's generation.
        generation: u64,
        /// The objects end at or below this offset.
        below: Offset,
    },
    /// All objects of a generation.
    Retired(TopicGeneration),
    /// The orphans among these uploads.
    Abandoned(AbandonedUploads),
}

/// A change to the [`DeletionDelay`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DelayChange {
    /// Sets the clock, and lets the current releases begin to wait.
    Advanced {
        /// The new time.
        clock_ms: u64,
        /// The janitor's `tiering.delete_delay_ms`.
        delay_ms: u64,
    },
    /// Forgets all progress, because a copy of the cluster has appeared.
    Restarted,
    /// Rebuilds a part of the state from a snapshot.
    Restored {
        /// The time of the snapshot.
        clock_ms: u64,
        /// When the releases began to wait.
        since_ms: u64,
        /// The next releases of that time.
        releases: Vec<Release>,
    },
}

/// The progress of `tiering.delete_delay_ms`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeletionDelay {
    clock_ms: u64,
    /// All releases as of a few points in time. No set is empty.
    sets: BTreeMap<u64, Arc<Vec<Release>>>,
}

impl DeletionDelay {
    /// The time on the delay's clock.
    #[must_use]
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// Whether no release has begun to wait.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sets.is_empty()
    }

    /// The releases that have waited for `delay_ms`.
    #[must_use]
    pub fn due(&self, delay_ms: u64) -> Option<&Arc<Vec<Release>>> {
        self.sets.get(&self.due_since(delay_ms)?)
    }

    fn due_since(&self, delay_ms: u64) -> Option<u64> {
        self.sets.range(..=self.clock_ms.checked_sub(delay_ms)?).next_back().map(|(since, _)| *since)
    }

    /// Applies a change. `current` returns all that the metadata has released.
    pub fn apply(&mut self, change: &DelayChange, current: impl FnOnce() -> Vec<Release>) {
        match *change {
            DelayChange::Advanced { clock_ms, delay_ms } => {
                self.clock_ms = self.clock_ms.max(clock_ms);
                let current = current();
                if current.is_empty() {
                    *self = DeletionDelay::default();
                    return;
                }
                if self.sets.last_key_value().is_none_or(|(since, newest)| {
                    self.clock_ms.saturating_sub(*since) >= delay_ms / SETS_PER_DELAY && **newest != current
                }) {
                    self.sets.insert(self.clock_ms, Arc::new(current));
                }
                let due_since = self.due_since(delay_ms);
                self.sets.retain(|since, _| Some(*since) >= due_since);
            }
            DelayChange::Restarted => *self = DeletionDelay::default(),
            DelayChange::Restored { clock_ms, since_ms, ref releases } => {
                self.clock_ms = clock_ms;
                Arc::make_mut(self.sets.entry(since_ms).or_default()).extend_from_slice(releases);
            }
        }
    }

    /// Returns the changes that rebuild this state from an empty one.
    pub(super) fn to_changes(&self) -> Vec<DelayChange> {
        let mut changes = Vec::new();
        for (&since_ms, set) in &self.sets {
            for releases in set.chunks(RELEASES_PER_RECORD) {
                changes.push(DelayChange::Restored {
                    clock_ms: self.clock_ms,
                    since_ms,
                    releases: releases.to_vec(),
                });
            }
        }
        changes
    }
}

impl DelayChange {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            DelayChange::Advanced { clock_ms, delay_ms } => {
                out.push(0);
                out.extend_from_slice(&clock_ms.to_be_bytes());
                out.extend_from_slice(&delay_ms.to_be_bytes());
            }
            DelayChange::Restarted => out.push(1),
            DelayChange::Restored { clock_ms, since_ms, releases } => {
                out.push(2);
                out.extend_from_slice(&clock_ms.to_be_bytes());
                out.extend_from_slice(&since_ms.to_be_bytes());
                put_list(out, releases, |out, release| release.encode(out));
            }
        }
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<DelayChange, Malformed> {
        Ok(match r.u8()? {
            0 => DelayChange::Advanced { clock_ms: r.u64()?, delay_ms: r.u64()? },
            1 => DelayChange::Restarted,
            2 => DelayChange::Restored {
                clock_ms: r.u64()?,
                since_ms: r.u64()?,
                releases: r.list(1 + 16 + 8, Release::decode)?,
            },
            _ => return Err(Malformed::Range),
        })
    }
}

impl Release {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Release::Expired { key, generation, below } => {
                out.push(0);
                put_key(out, *key);
                out.extend_from_slice(&generation.to_be_bytes());
                out.extend_from_slice(&below.0.to_be_bytes());
            }
            Release::Retired(id) => {
                out.push(1);
                out.extend_from_slice(id.topic.0.as_bytes());
                out.extend_from_slice(&id.generation.to_be_bytes());
            }
            Release::Abandoned(uploads) => {
                out.push(2);
                uploads.encode(out);
            }
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Release, Malformed> {
        Ok(match r.u8()? {
            0 => Release::Expired { key: read_key(r)?, generation: r.u64()?, below: Offset(r.i64()?) },
            1 => Release::Retired(TopicGeneration { topic: TopicId(r.uuid()?), generation: r.u64()? }),
            2 => Release::Abandoned(AbandonedUploads::decode(r)?),
            _ => return Err(Malformed::Range),
        })
    }
}

impl AbandonedUploads {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_key(out, self.key);
        out.extend_from_slice(&self.generation.to_be_bytes());
        out.extend_from_slice(&self.uploader.to_be_bytes());
        out.extend_from_slice(&self.from.0.to_be_bytes());
        out.extend_from_slice(&self.to.0.to_be_bytes());
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Result<AbandonedUploads, Malformed> {
        Ok(AbandonedUploads {
            key: read_key(r)?,
            generation: r.u64()?,
            uploader: r.u64()?,
            from: Offset(r.i64()?),
            to: Offset(r.i64()?),
        })
    }
}

pub(super) fn put_key(out: &mut Vec<u8>, key: PartitionKey) {
    out.extend_from_slice(key.topic.0.as_bytes());
    out.extend_from_slice(&key.index.to_be_bytes());
}

pub(super) fn read_key(r: &mut Reader<'_>) -> Result<PartitionKey, Malformed> {
    Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn releases(generation: u64) -> Vec<Release> {
        let key = PartitionKey::default();
        vec![
            Release::Expired { key, generation, below: Offset(1) },
            Release::Retired(TopicGeneration { topic: key.topic, generation }),
            Release::Abandoned(AbandonedUploads {
                key,
                generation,
                uploader: 2,
                from: Offset(3),
                to: Offset(4),
            }),
        ]
    }

    #[test]
    fn releases_are_due_after_the_whole_delay_and_survive_a_snapshot() {
        let mut delay = DeletionDelay::default();
        for clock_ms in 0..100 {
            delay.apply(&DelayChange::Advanced { clock_ms, delay_ms: 40 }, || releases(clock_ms));
            let expected = clock_ms.checked_sub(40).map(|since| Arc::new(releases(since / 10 * 10)));
            assert_eq!(delay.due(40), expected.as_ref());
            assert!(delay.sets.len() <= 5);
        }
        let mut restored = DeletionDelay::default();
        for change in delay.to_changes() {
            let mut bytes = Vec::new();
            change.encode(&mut bytes);
            restored.apply(&DelayChange::decode(&mut Reader(&bytes)).unwrap(), Vec::new);
        }
        assert_eq!(restored, delay);
    }
}
