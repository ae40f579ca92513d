//! Adjusts a cluster plan to trigger a specific event that the random seeds of a search did not produce.

use super::features::{Feature, FeatureOverrides};
use super::plan::{Act, Plan, SHORT_SEGMENT_MS};

/// Multiplies the number of batches sent in runs that must build a backlog. Only whole blocks of a segment are
/// deferred, and most batches are much smaller than a block.
const BACKLOG_LOAD_FACTOR: u64 = 8;

/// Enables only the features that cause `event`, so that most of the plan's actions can trigger the event.
pub(super) fn aim_at(plan: &mut Plan, event: &str) {
    let Some(features) = features_for(event) else { return };
    *plan = Plan::with(plan.seed, &FeatureOverrides::only(features));
    if plan.backlog.aim_at(event) || event == "adopted" {
        plan.topics.iter_mut().for_each(|topic| topic.segment_ms = SHORT_SEGMENT_MS);
        for op in &mut plan.ops {
            if let Act::Send { batches, .. } = &mut op.act {
                *batches *= BACKLOG_LOAD_FACTOR;
            }
        }
    }
}

fn features_for(event: &str) -> Option<&'static [Feature]> {
    use Feature::*;
    Some(match event {
        "deferrals" | "backfills" | "backlogs_full" => &[Backlog],
        "backlog_reads" | "backlog_crashes" | "backlogs_left" | "maps_rebuilt" => &[Backlog, Crashes],
        "copies_skipped" => &[Backlog, DeleteRecords],
        "lane_changes" | "two_lane_crashes" | "altered" => &[Durability, Crashes],
        "crashes" | "failovers" | "joined" => &[Crashes],
        "isolated" => &[Isolation],
        "reassigned" | "adopted" => &[Reassignment],
        "unclean" => &[UncleanElection],
        "transactions" | "compacted" | "keys_ended" | "markers_removed" => &[Transactions, Compaction],
        "rollbacks" => &[Rollback],
        "damages" => &[Corruption],
        "core_moves" => &[Feature::CoreMoves],
        "directory_moves" => &[LogDirs],
        "disks_filled" => &[FullDisks],
        "full_disk_starts" => &[FullDisks, Crashes],
        "stalls_on_full_disks" => &[SmallDisks],
        "clean_restarts" => &[Restarts, Tiering],
        "deleted" => &[DeleteRecords],
        "beats" => &[Groups],
        "share_acks" | "redeliveries" | "dead_letters" => &[ShareGroups],
        "tasks_revoked" | "commits_fenced" | "streams_transactions" => &[StreamsGroups, Transactions],
        "partitions_added" | "offsets_reset" | "members_expired" => &[GroupOperations],
        "telemetry_pushes" => &[Telemetry],
        "overloads" => &[Overload],
        "slow_requests" => &[SlowLinks],
        "groups_refused" | "producers_evicted" | "producers_guaranteed" => &[MemoryLimits],
        "uploads" | "remote_reads" | "remote_expiries" | "objects_deleted" | "bucket_faults"
        | "tiering_changes" => &[Tiering],
        _ => return None,
    })
}
