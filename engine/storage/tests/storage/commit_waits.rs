//! Tests that waiting for an append to be committed succeeds only while the broker still leads in the epoch of that
//! append.

use std::time::Duration;

use base::{LeaderEpoch, Offset};
use futures_util::future::join;
use metadata::config::TopicSettings;
use sim_machine::World;
use sim_machine::script::{batch, hosted, journals, key, open, produce};
use storage::partition::Role;

#[test]
fn a_wait_for_the_high_watermark_fails_once_the_leadership_has_ended() {
    let cases = [
        (Role::Leader, 5, true),
        (Role::Follower, 5, false),
        (Role::Follower, 6, false),
        (Role::Leader, 7, false),
    ];
    for (role, epoch, is_committed) in cases {
        World::new(1).run(async move |w| {
            let (shard, _) =
                open(&w, 8 << 20, &hosted(1, &TopicSettings::default()), journals(1 << 20)).await;
            shard.replica_log().set_role(key(0), Role::Leader, LeaderEpoch(5));
            produce(&w, &shard, key(0), &batch(1, 50)).await;
            let waits = join(
                shard.replica_log().until_committed(key(0), LeaderEpoch(5), Offset(1)),
                shard.replica_log().until_log_committed(key(0)),
            );
            let change = async {
                w.sleep(Duration::from_millis(10)).await;
                shard.replica_log().set_role(key(0), role, LeaderEpoch(epoch));
                shard.replica_log().raise_high_watermark(key(0), Offset(1));
            };
            assert_eq!(
                join(waits, change).await.0,
                (is_committed, is_committed),
                "{role:?} in epoch {epoch}"
            );
            shard.host().withdraw(key(0));
            assert_eq!(
                shard.replica_log().commit_position(key(0)),
                Some((LeaderEpoch(-1), Offset::ZERO)),
                "a removed replica"
            );
        });
    }
}
