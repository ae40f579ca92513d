//! An in-memory copy of a voter's durable state, through which the `raft` crate reads the log.

use base::{Site, buggify};
use metadata::storage::{FRAME_BYTES_MAX, encode_snapshot};
use metadata::{Image, Position, ReplicaKey};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

/// Applied entries stay cached for lagging followers until the cache exceeds this many entries.
const CACHED_ENTRIES_MAX: usize = 4096;

/// The size limit of the entry cache. A broker that needs evicted entries receives a snapshot. Eviction shrinks the
/// cache to half of this size. That half must fit the largest entry, or the entry could be evicted when it is
/// applied, before observers can fetch it.
pub(super) const CACHED_BYTES_MAX: usize = 4 * FRAME_BYTES_MAX;

/// A voter's term, vote and durable entries after `base`.
#[derive(Default)]
pub(super) struct RaftStore {
    pub(super) hard_state: HardState,
    /// The bootstrap voters, which apply until the metadata contains a voter set.
    bootstrap_voters: ConfState,
    /// The position immediately before the first of `entries`.
    base: Position,
    entries: Vec<Entry>,
    bytes: usize,
    /// The applied metadata, sent as a snapshot to followers that need evicted entries.
    applied: Image,
}

impl RaftStore {
    pub(super) fn new(
        hard: HardState,
        founders: ConfState,
        base: Position,
        entries: Vec<Entry>,
    ) -> RaftStore {
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        RaftStore {
            hard_state: hard,
            bootstrap_voters: founders,
            base,
            entries,
            bytes,
            applied: Image::default(),
        }
    }

    /// The voter set in `image`, or the bootstrap voters if it has none.
    pub(super) fn voters_of(&self, image: &Image) -> ConfState {
        let ids = |keys: &[ReplicaKey]| keys.iter().map(|key| key.voter().0).collect();
        image.voters().map_or_else(
            || self.bootstrap_voters.clone(),
            |set| ConfState {
                voters: ids(&set.voters),
                voters_outgoing: ids(&set.outgoing),
                ..ConfState::default()
            },
        )
    }

    /// Returns the index of the last entry.
    pub(super) fn end(&self) -> u64 {
        self.base.index + self.entries.len() as u64
    }

    /// The metadata image as of the last applied entry.
    pub(super) fn applied(&self) -> &Image {
        &self.applied
    }

    /// The cached entries after `index`.
    pub(super) fn entries_after(&self, index: u64) -> &[Entry] {
        let skipped = usize::try_from(index.saturating_sub(self.base.index)).unwrap_or(usize::MAX);
        self.entries.get(skipped..).unwrap_or_default()
    }

    /// Adds entries that have become durable, replacing any at the same or higher indexes.
    ///
    /// # Panics
    /// If the entries would leave a gap in the log.
    pub(super) fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let kept = first.index.checked_sub(self.base.index + 1).expect("an applied entry is never replaced");
        assert!(
            kept <= self.entries.len() as u64,
            "entry {} leaves a gap after entry {}",
            first.index,
            self.end()
        );
        debug_assert!(entries.is_sorted_by(|a, b| a.index + 1 == b.index), "new entries have a gap");
        self.entries.truncate(kept as usize);
        self.entries.extend_from_slice(entries);
        self.bytes = self.entries.iter().map(|entry| entry.data.len()).sum();
    }

    /// Discards all entries and continues the log from a snapshot.
    pub(super) fn reset_to_snapshot(&mut self, applied: Image) {
        (self.base, self.bytes) = (applied.position(), 0);
        self.entries.clear();
        self.applied = applied;
    }

    /// Records the applied image, and evicts applied entries if the cache exceeds its limits.
    pub(super) fn apply(&mut self, image: Image) {
        let applied = image.position().index.saturating_sub(self.base.index) as usize;
        self.applied = image;
        let evicts_all = buggify(Site::ForgetEntries);
        if self.entries.len() <= CACHED_ENTRIES_MAX && self.bytes <= CACHED_BYTES_MAX && !evicts_all {
            return;
        }
        // Evict down to half of the limits, so that eviction, which moves all remaining entries in memory, happens
        // rarely.
        let (mut evicted, mut bytes) = (0, 0);
        let exceeds_half = |entries, bytes| entries > CACHED_ENTRIES_MAX / 2 || bytes > CACHED_BYTES_MAX / 2;
        while evicted < applied.min(self.entries.len())
            && (evicts_all || exceeds_half(self.entries.len() - evicted, self.bytes - bytes))
        {
            bytes += self.entries[evicted].data.len();
            evicted += 1;
        }
        if let Some(last) = evicted.checked_sub(1).map(|last| &self.entries[last]) {
            self.base = Position { index: last.index, term: last.term };
        }
        self.entries.drain(..evicted);
        self.bytes -= bytes;
    }
}

impl Storage for RaftStore {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.voters_of(&self.applied)))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base.index {
            return Err(StorageError::Compacted.into());
        }
        let wanted = self.entries_after(low - 1).iter().take((high - low) as usize);
        let (max, mut size) = (max_size.into().unwrap_or(u64::MAX), 0);
        // Always return the first entry, even if it exceeds the size limit.
        let fit = wanted.take_while(|entry| {
            let first = size == 0;
            size += 1 + entry.data.len() as u64;
            first || size <= max
        });
        Ok(fit.cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.base.index {
            return Ok(self.base.term);
        }
        let Some(slot) = index.checked_sub(self.base.index + 1) else {
            return Err(StorageError::Compacted.into());
        };
        let entry = self.entries.get(slot as usize).ok_or(StorageError::Unavailable)?;
        Ok(entry.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.end())
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let Position { index, term } = self.applied.position();
        let mut snapshot = Snapshot { data: encode_snapshot(&self.applied).into(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (index, term);
        metadata.set_conf_state(self.voters_of(&self.applied));
        Ok(snapshot)
    }
}
