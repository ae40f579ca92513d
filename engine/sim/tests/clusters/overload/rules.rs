//! Each rule of flow control, disk health and the ISR has a planted bug that switches it off, and a scenario that then
//! fails. A rule without such a scenario should be deleted.

use base::{Bug, plant};

#[track_caller]
fn assert_fails_with(bug: Bug, scenario: fn()) {
    plant(Some(bug));
    let outcome = std::panic::catch_unwind(scenario);
    plant(None);
    assert!(outcome.is_err(), "the scenario passes with {bug:?}");
}

macro_rules! rules {
    ($($test:ident: $bug:ident => $($scenario:ident)::+,)*) => {$(
        #[test]
        fn $test() {
            assert_fails_with(Bug::$bug, super::$($scenario)::+);
        }
    )*};
}

rules! {
    keep_full_follower: KeepFullFollower =>
        sick_broker::full_follower_leaves_the_isrs_of_idle_topics_at_once_but_not_those_of_internal_topics,
    forget_full_disk: ForgetFullDisk =>
        sick_broker::disk_that_keeps_filling_stays_out_of_the_isr,
    send_to_full_follower: SendToFullFollower =>
        sick_broker::full_disk_costs_no_more_than_a_kill,
    keep_slow_follower: KeepSlowFollower =>
        sick_broker::narrow_link_costs_no_more_than_a_kill,
    keep_far_slower_follower: KeepFarSlowerFollower =>
        sick_broker::narrow_link_costs_no_more_than_a_kill,
    ignore_follower_capacity: IgnoreFollowerCapacity =>
        followers::slightly_slower_follower_stays_in_the_isr,
    ignore_idle_follower: IgnoreIdleFollower =>
        followers::follower_with_a_ten_times_slower_disk_leaves_while_the_other_is_mostly_idle,
    ignore_other_leaders: IgnoreOtherLeaders =>
        followers::follower_stays_if_another_leader_takes_most_of_its_capacity,
    blame_busiest_leader: BlameBusiestLeader =>
        followers::busiest_acks_1_leader_is_not_far_slower,
    forget_far_slower_follower: ForgetFarSlowerFollower =>
        followers::far_slower_follower_stays_out_until_it_recovers,
    forgive_rejecting_follower: ForgiveRejectingFollower =>
        followers::slow_follower_cannot_avoid_the_verdict_by_rejecting_batches,
    ignore_relapse: IgnoreRelapse =>
        sick_broker::disk_that_keeps_stalling_stays_out_of_the_isr,
    drop_second_replica: DropSecondReplica =>
        sick_broker::slow_follower_stays_as_the_second_replica,
    expel_responding_follower: ExpelRespondingFollower =>
        acks_1_overload_of_many_streams_leaves_the_isrs_of_other_topics_whole,
    wait_for_silent_follower: WaitForSilentFollower =>
        followers::silent_follower_leaves_after_its_lag_time_and_no_sooner,
    blame_follower_for_leader_reads: BlameFollowerForLeaderReads =>
        followers::followers_stay_while_their_leader_reads_from_a_slow_disk,
    never_pace: NeverPace =>
        followers::restarted_follower_rejoins_while_a_closed_loop_saturates_the_links,
    pace_for_outgrown_follower: PaceForOutgrownFollower =>
        followers::producers_are_not_paced_for_a_follower_that_could_not_stay_in_sync,
    abandon_only_follower: AbandonOnlyFollower =>
        followers::only_follower_rejoins_although_its_leader_alone_is_much_faster,
    abandon_equal_follower: AbandonEqualFollower =>
        followers::paused_follower_rejoins_while_all_links_are_saturated,
    freeze_demand: FreezeDemand =>
        followers::pacing_ends_when_the_load_outgrows_the_follower,
    admit_everything: AdmitEverything =>
        links_at_twice_their_capacity,
    hold_light_producers: HoldLightProducers =>
        windows::light_producer_does_not_wait_for_the_admission_of_large_requests,
    share_one_window: ShareOneWindow =>
        windows::congested_path_does_not_hold_back_another,
    keep_stream_minimum: KeepStreamMinimum =>
        windows::many_streams_keep_the_queue_on_their_link_short,
    ignore_commit_time: IgnoreCommitTime =>
        windows::acks_all_keeps_a_share_of_disks_that_acks_1_saturates,
    starve_catch_up: StarveCatchUp =>
        windows::catch_up_gets_a_share_of_streams_that_in_sync_batches_fill,
    ignore_round_trip: IgnoreRoundTrip =>
        followers::distant_follower_rejoins_under_a_load_that_it_sustained,
    share_coordinator_streams: ShareCoordinatorStreams =>
        windows::offset_commits_do_not_queue_behind_records,
    ignore_slow_disk: IgnoreSlowDisk =>
        sick_broker::replaced_leader_names_its_successors_while_its_disk_hangs,
    blame_disk_for_cpu: BlameDiskForCpu =>
        disks::disk_of_a_broker_that_waits_for_its_cpus_is_not_slow,
    ignore_peer_latency: IgnorePeerLatency =>
        disks::no_disk_is_slow_if_all_stall_together,
    ignore_loaded_peer: IgnoreLoadedPeer =>
        disks::disk_that_works_through_large_batches_is_not_slow,
    silence_blocked_voter: SilenceBlockedVoter =>
        disks::controller_is_kept_while_metadata_writes_outlast_the_election_timeout,
    persist_each_raft_message: PersistEachRaftMessage =>
        disks::voter_with_a_slow_disk_keeps_up_with_a_burst_of_changes,
    queue_metadata_behind_records: QueueMetadataBehindRecords =>
        disks::metadata_changes_overtake_records_on_saturated_disks,
    drop_starved_core: DropStarvedCore =>
        cpus::starved_core_keeps_its_connections,
    replace_starved_controller: ReplaceStarvedController =>
        cpus::starved_controller_of_an_overloaded_cluster_is_kept,
    resign_for_starved_followers: ReplaceStarvedController =>
        cpus::controller_with_starved_followers_does_not_resign,
    replace_starved_controller_when_idle: ReplaceStarvedController =>
        cpus::starved_controller_of_an_idle_cluster_is_kept,
    keep_controller_that_loses_large_packets: TrustSmallPackets =>
        super::large_packets::controller_that_loses_large_packets_is_replaced_and_fenced,
    keep_broker_that_loses_large_packets: TrustSmallPackets =>
        super::large_packets::broker_that_loses_large_packets_is_fenced_until_its_link_is_repaired,
    ignore_hung_shard: IgnoreHungShard =>
        super::hung_shards::broker_gives_up_its_leaderships_until_its_hung_shard_returns,
    hand_over_unreplicated_acks: HandOverUnreplicatedAcks =>
        sick_broker::leader_on_a_narrow_link_is_replaced_without_losing_acks_1_records,
    shut_down_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::shutdown_loses_no_acks_1_backlog,
    begin_maintenance_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::maintenance_loses_no_acks_1_backlog,
    elect_preferred_leader_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::preferred_leader_election_waits_for_an_acks_1_backlog,
    end_maintenance_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::end_of_maintenance_loses_no_acks_1_backlog,
    elect_on_request_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::requested_election_loses_no_acks_1_backlog,
    reassign_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::reassignment_loses_no_acks_1_backlog,
    move_and_elect_with_unreplicated_acks: HandOverUnreplicatedAcks =>
        handover::core_move_loses_no_acks_1_backlog,
    give_up_a_drain: HandOverUnreplicatedAcks =>
        handover::shutdown_that_cannot_drain_keeps_the_partition_for_its_return,
    leave_a_shorter_log_eligible: HandOverUnreplicatedAcks =>
        handover::shutdown_of_the_last_in_sync_replica_elects_no_shorter_log,
    ignore_ack_backlog: IgnoreAckBacklog =>
        handover::backlog_is_bounded_so_that_a_shutdown_hands_over_in_time,
    forget_inherited_acks: ForgetInheritedAcks =>
        handover::second_election_waits_for_the_records_of_the_first_leader,
    keep_abandoned_drain: KeepAbandonedDrain =>
        handover::election_that_cannot_drain_fails_and_releases_its_producers,
    hide_rejected_appends: HideRejectedAppends =>
        sick_broker::follower_without_space_for_large_batches_leaves_at_once,
    acknowledge_alone_during_handover: AcknowledgeAloneDuringHandover =>
        sick_broker::leader_on_a_narrow_link_is_replaced_without_losing_acks_1_records,
    expel_successors: ExpelSuccessors =>
        sick_broker::leader_is_replaced_after_a_drain_that_outlasts_the_lag_limit,
    abandon_drain: AbandonDrain =>
        sick_broker::leader_is_replaced_although_the_load_on_other_leaders_ends_during_its_drain,
    lead_until_persisted: LeadUntilPersisted =>
        sick_broker::replaced_leader_names_its_successors_while_its_disk_hangs,
}
