//! Decides which tier holds an offset, and whether a replica's metadata is recent enough to tell.

use base::Offset;
use metadata::RemotePartition;

/// The boundaries of a partition's tiers, as one core of one replica knows them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tiers {
    pub(crate) local_start: Offset,
    /// The uploaded part of the log, or `None` if the metadata has no upload.
    pub(crate) remote: Option<RemotePartition>,
    /// The offset of the latest recorded DeleteRecords.
    pub(super) deleted_below: Offset,
    pub(crate) is_tiered: bool,
    /// Whether the metadata names this core as the leader, and no newer leader has contacted the replica. The metadata
    /// then includes every upload of earlier epochs, and only this core has raised the local start since.
    pub(super) is_leader: bool,
}

/// Where the record at an offset is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OffsetLocation<'a> {
    /// At or above the local start.
    Local,
    Remote(&'a RemotePartition),
    /// Below the log start offset of both tiers.
    Deleted,
    /// In neither tier, although earlier offsets are retained.
    Gap,
    /// Not local, and possibly in an upload that this core's metadata does not include yet.
    Unknown,
}

impl Tiers {
    /// Returns whether the metadata accounts for every offset below the local start.
    fn is_complete(&self) -> bool {
        let uploaded_below = self.remote.map_or(Offset::ZERO, |remote| remote.log.end());
        self.is_leader || self.local_start <= uploaded_below.max(self.deleted_below)
    }

    /// The log start offset of both tiers, or `None` if this replica cannot know it.
    pub(crate) fn log_start(&self) -> Option<Offset> {
        self.is_complete()
            .then(|| self.remote.map_or(self.local_start, |remote| remote.log_start(self.local_start)))
    }

    /// The log start offset to show next to records or lag. If it is unknown for a tiered topic, this is a lower bound.
    pub(crate) fn reported_log_start(&self) -> Offset {
        self.log_start()
            .unwrap_or_else(|| if self.is_tiered { self.released_below() } else { self.local_start })
    }

    /// The offset below which the metadata has deleted the uploaded records.
    fn released_below(&self) -> Offset {
        self.remote.map_or(self.deleted_below, |remote| remote.offsets().start)
    }

    pub(super) fn locate(&self, offset: Offset) -> OffsetLocation<'_> {
        if offset >= self.local_start {
            return OffsetLocation::Local;
        }
        if let Some(remote) = self.remote.as_ref().filter(|remote| remote.offsets().contains(&offset)) {
            return OffsetLocation::Remote(remote);
        }
        match self.log_start() {
            Some(log_start) if offset < log_start => OffsetLocation::Deleted,
            Some(_) => OffsetLocation::Gap,
            None => OffsetLocation::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use base::{LeaderEpoch, PartitionKey, TopicId, WallMs};
    use metadata::{RemoteLog, RemoteObject};
    use uuid::Uuid;

    use super::*;

    fn remote(offsets: Range<i64>, deleted_below: Offset) -> RemotePartition {
        let last = RemoteObject {
            id: Uuid::nil(),
            base: Offset(offsets.end - 1),
            end: Offset(offsets.end),
            position: 0,
            data_bytes: 100,
            index_bytes: 10,
            index_crc: 0,
            max_timestamp: 0,
            retention_time: WallMs(0),
        };
        let log = RemoteLog {
            start: Offset(offsets.start),
            start_position: 0,
            expired_below: Offset(offsets.start),
            last,
            before_last: None,
            last_epoch: LeaderEpoch(0),
            max_timestamp: None,
        };
        let key = PartitionKey { topic: TopicId::ZERO, index: 0 };
        RemotePartition { store: Uuid::nil(), key, generation: 1, log, deleted_below }
    }

    fn leader(uploaded: Option<Range<i64>>, deleted_below: i64, local_start: i64) -> Tiers {
        let deleted_below = Offset(deleted_below);
        let remote = uploaded.map(|offsets| remote(offsets, deleted_below));
        Tiers { local_start: Offset(local_start), remote, deleted_below, is_tiered: true, is_leader: true }
    }

    fn follower(uploaded: Option<Range<i64>>, deleted_below: i64, local_start: i64) -> Tiers {
        Tiers { is_leader: false, ..leader(uploaded, deleted_below, local_start) }
    }

    /// The initial of the location of each offset from 0 to 7.
    fn layout(tiers: Tiers) -> String {
        (0..8).map(|offset| format!("{:?}", tiers.locate(Offset(offset))).remove(0)).collect()
    }

    #[test]
    fn the_leader_locates_every_offset() {
        assert_eq!(layout(leader(None, 0, 3)), "DDDLLLLL");
        assert_eq!(layout(leader(Some(1..6), 0, 4)), "DRRRLLLL", "the disk serves the overlap");
        assert_eq!(layout(leader(Some(1..6), 3, 4)), "DDDRLLLL");
        assert_eq!(layout(leader(Some(1..3), 0, 5)), "DRRGGLLL");
        assert_eq!(layout(leader(Some(3..3), 0, 5)), "DDDDDLLL", "nothing is retained before the gap");
        assert_eq!(layout(leader(Some(4..6), 0, 2)), "DDLLLLLL", "only the remote copies have expired");
    }

    #[test]
    fn a_follower_whose_metadata_explains_its_local_start_agrees_with_the_leader() {
        for (uploaded, deleted_below) in [(Some(1..4), 0), (Some(4..4), 0), (Some(1..2), 4), (None, 4)] {
            let [leader, follower] = [leader, follower].map(|role| role(uploaded.clone(), deleted_below, 4));
            assert_eq!(layout(follower), layout(leader));
            assert_eq!(follower.log_start(), leader.log_start());
        }
    }

    #[test]
    fn a_follower_with_older_metadata_reports_no_offset_as_deleted_or_lost() {
        let not_yet_tiered = Tiers { is_tiered: false, ..follower(None, 0, 5) };
        assert_eq!((layout(not_yet_tiered).as_str(), not_yet_tiered.log_start()), ("UUUUULLL", None));
        for (uploaded, expected, start) in
            [(None, "UUUUULLL", 0), (Some(1..3), "URRUULLL", 1), (Some(3..3), "UUUUULLL", 3)]
        {
            let tiers = follower(uploaded, 0, 5);
            assert_eq!(layout(tiers), expected);
            assert_eq!((tiers.log_start(), tiers.reported_log_start()), (None, Offset(start)));
        }
    }

    #[test]
    fn a_follower_of_a_topic_without_tiering_reports_its_local_start() {
        assert_eq!(Tiers { is_tiered: false, ..follower(None, 0, 5) }.reported_log_start(), Offset(5));
    }
}
