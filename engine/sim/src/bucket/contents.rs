//! The objects of a [`SimBucket`](super::SimBucket), and the writes that have yet to take effect.

use std::collections::BTreeMap;

use base::Instant;
use bytes::Bytes;

use super::faults::BucketCounters;
use super::is_segment;

/// The effect of a PUT or DELETE request.
#[derive(Clone)]
pub(super) enum Change {
    Put(String, Bytes),
    Delete(Vec<String>),
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) objects: BTreeMap<String, Bytes>,
    /// The bytes of every PUT request, whatever its outcome.
    offered: BTreeMap<String, Bytes>,
    /// The changes in flight, by the time of their effect and their order of arrival.
    pub(super) pending: BTreeMap<(Instant, u64), Change>,
    scheduled: u64,
    pub(super) counters: BucketCounters,
}

impl Contents {
    /// Records a PUT request. Even a failed request could have taken effect, so no two may differ.
    pub(super) fn note_put(&mut self, name: &str, bytes: &Bytes) {
        self.counters.puts += 1;
        let first = self.offered.entry(name.to_owned()).or_insert_with(|| bytes.clone());
        assert!(*first == *bytes, "the object {name} is overwritten with different bytes");
    }

    pub(super) fn schedule(&mut self, at: Instant, change: Change) {
        self.scheduled += 1;
        self.pending.insert((at, self.scheduled), change);
    }

    /// Applies the changes that are due. The bucket has no task of its own, because any machine may crash.
    pub(super) fn advance(&mut self, now: Instant) {
        while let Some(due) = self.pending.first_entry().filter(|entry| entry.key().0 <= now) {
            match due.remove() {
                Change::Put(name, bytes) => {
                    let has_records = is_segment(&name);
                    let is_new = self.objects.insert(name, bytes).is_none();
                    self.counters.segments_stored += u64::from(has_records && is_new);
                }
                Change::Delete(names) => {
                    for name in names {
                        let existed = self.objects.remove(&name).is_some();
                        self.counters.segments_deleted += u64::from(existed && is_segment(&name));
                    }
                }
            }
        }
    }

    pub(super) fn names_below<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = String> + 'a {
        let from = self.objects.range(prefix.to_owned()..).map(|(name, _)| name);
        from.take_while(move |name| name.starts_with(prefix)).cloned()
    }
}
