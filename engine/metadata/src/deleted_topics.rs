//! The IDs of recently deleted topics. They distinguish a deleted topic from one that is missing because metadata was
//! lost or replaced by another history.

use std::collections::{BTreeSet, VecDeque};

use base::TopicId;

/// The number of deletions that are remembered. A broker that misses more sets the older topics aside.
const DELETIONS_MAX: usize = 16_384;

/// The most recent topic deletions.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeletedTopics {
    oldest_first: VecDeque<TopicId>,
    ids: BTreeSet<TopicId>,
}

impl DeletedTopics {
    pub(crate) fn insert(&mut self, id: TopicId) {
        if self.ids.insert(id) {
            self.oldest_first.push_back(id);
        }
        if self.oldest_first.len() > DELETIONS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.ids.remove(&oldest);
        }
    }

    pub(crate) fn contains(&self, id: TopicId) -> bool {
        self.ids.contains(&id)
    }

    /// Returns the IDs, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = TopicId> {
        self.oldest_first.iter().copied()
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::storage::{decode_snapshot, encode_snapshot};
    use crate::{Image, MetadataRecord, Position};

    fn id(number: usize) -> TopicId {
        TopicId(Uuid::from_u128(number as u128 + 1))
    }

    #[test]
    fn the_oldest_deletion_is_forgotten_first() {
        let mut deleted = DeletedTopics::default();
        (0..=DELETIONS_MAX).for_each(|number| deleted.insert(id(number)));
        assert!(!deleted.contains(id(0)) && deleted.contains(id(1)) && deleted.contains(id(DELETIONS_MAX)));
        assert_eq!(deleted.iter().count(), DELETIONS_MAX);
    }

    #[test]
    fn startup_deletes_the_topics_that_the_snapshot_or_the_log_names_unless_they_exist() {
        let mut image = Image::default();
        image.apply(&MetadataRecord::EarlierDeletion { id: id(0) }).unwrap();
        image.apply(&MetadataRecord::TopicCreated { id: id(1), name: "orders".into() }).unwrap();
        assert_eq!(image.known_deletions(vec![id(1), id(2)]), [id(0), id(2)]);
    }

    #[test]
    fn an_image_knows_whether_a_snapshot_skipped_entries() {
        let mut older = Image::default();
        older.advance(Position { index: 3, term: 1 });
        let mut newer = older.clone();
        newer.advance(Position { index: 5, term: 1 });
        let loaded = decode_snapshot(&encode_snapshot(&newer)).unwrap();
        assert!(loaded.replaces(&older) && !newer.replaces(&older) && !loaded.replaces(&newer));
    }

    #[test]
    fn snapshots_hold_deletions() {
        let mut image = Image::default();
        image.apply(&MetadataRecord::TopicCreated { id: id(0), name: "orders".into() }).unwrap();
        image.apply(&MetadataRecord::TopicDeleted { id: id(0) }).unwrap();
        let reloaded = |image: &Image| decode_snapshot(&encode_snapshot(image)).unwrap();
        assert!(reloaded(&image).was_deleted(id(0)) && !reloaded(&image).was_deleted(id(1)));
    }
}
