//! Tests for the retention of committed offsets.

use std::time::Duration;

use coordinator::group::{CommitOffset, GroupRequest, OffsetCommitRequest};
use metadata::config::GroupSettings;

use crate::harness::*;

#[test]
fn offset_expires_after_the_retention_time_given_in_its_commit_request() {
    let day = Duration::from_secs(86_400);
    let kept = GroupSettings { offsets_retention: 7 * day, ..settings() };
    for (retention, gone_after) in [(Some(30 * day), 30), (Some(day), 1), (None, 7)] {
        let mut world = World::new(kept.clone());
        let offsets = vec![CommitOffset {
            topic: "orders".to_owned(),
            partition: 0,
            offset: 42,
            leader_epoch: -1,
            metadata: String::new(),
        }];
        let retention_ms = retention.map(|time| time.as_millis() as u64);
        let ask = OffsetCommitRequest {
            who: outsider(),
            knows_epochs: false,
            retention_ms,
            transaction: None,
            offsets,
        };
        let id = world.ask(GroupRequest::Commit(ask));
        world.committed(id).expect("nobody is in it");
        let mut world = world.restart(kept.clone());
        for days in 1..=gone_after {
            assert_eq!(world.offset(), Some(42), "{retention:?}, before day {days}");
            world.now += day;
            world.expire();
        }
        assert_eq!(world.offset(), None, "{retention:?}");
    }
}
