//! Event counters, which show that a run exercised the intended behaviour.

use std::fmt;

use base::Site;
use sim_machine::sites::{SiteCounts, site_named};
use storage::shard::ShardStats;

macro_rules! story {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// The event counts of one or more runs.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct EventCounts {
            $($(#[$doc])* pub $name: u64,)*
            /// The number of times that each rare code path of the engine was forced.
            pub fired: SiteCounts,
        }

        impl EventCounts {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &EventCounts) {
                $(self.$name += other.$name;)*
                self.fired.add(&other.fired);
            }

            fn counts(&self) -> Vec<(&'static str, u64)> {
                vec![$((stringify!($name), self.$name),)*]
            }
        }
    };
}

story! {
    /// Machine stops, including those during recovery.
    crashes,
    /// Recoveries that were interrupted by a crash.
    recoveries_cut,
    /// Crashes directly before or after a step that modifies the disk.
    stops_at_steps,
    /// Clean shutdowns.
    closes,
    /// Batches acknowledged.
    acknowledged,
    /// Batches that consumers read.
    read,
    /// Resent batches that were recognized as duplicates.
    duplicates,
    /// Unacknowledged batches that a crash lost.
    batches_lost,
    /// Log truncations.
    cuts,
    /// Journaled snapshots of a partition's state that recovery found.
    states,
    /// Writes that a power loss discarded.
    writes_lost,
    /// Writes that a power loss tore.
    writes_torn,
    /// Directory changes that a power loss discarded.
    names_lost,
    /// Partitions whose log start offset was advanced by retention.
    retained,
    /// Partitions whose log start offset was advanced by a client.
    deleted,
    /// Acknowledged offset commits.
    commits,
    /// Acknowledged offset deletions.
    commits_ended,
    /// Committed offsets that expired.
    commits_expired,
    /// Topic config changes.
    altered,
    /// Shards that had started a background checksum scan (scrub) by the time they stopped.
    scrubbed,
    /// Starts that distrusted the wall clock and continued from the persisted time.
    clock_distrusted_starts,
    /// Assignments that members of a classic group received.
    synced,
    /// Successful heartbeats of KIP-848 group members.
    beats,
    /// Groups that coordinators loaded at startup.
    groups_loaded,
    /// Offset commits that returned an error but took effect without a restart, after the coordinator reloaded its
    /// log.
    commits_settled,
    /// Journal frames that were written while another was in flight.
    overlapped,
    /// Batches that were written directly to their segments (as extents) instead of through the journal.
    extents,
    /// Extents (batches written directly to their segments) that recovery read back.
    extents_read,
    /// Extents (batches written directly to their segments) that recovery found incomplete.
    extents_torn,
    /// Partitions that moved to another core.
    moved,
    /// Partitions that moved to another core while the broker was running.
    moved_live,
    /// Disk operations that failed or hung.
    faults,
    /// Starts that failed because of disk errors or a full disk.
    starts_failed,
    /// Corrupted pages, and lost or misdirected writes.
    damages,
    /// Starts that reported journal corruption.
    damages_told,
    /// Reads that hit a range that was quarantined as corrupt.
    fenced,
    /// Jumps of the wall clock.
    jumps,
    /// Completed compaction rounds.
    compactions,
    /// Records that compaction removed.
    compacted,
    /// Keys whose final tombstone compaction removed.
    keys_ended,
    /// Compaction rounds that were interrupted by a crash.
    rounds_cut,
    /// Interrupted compaction rounds that had begun to swap files.
    swaps_cut,
    /// Requests that clients sent over the Kafka protocol.
    requests,
    /// Topics that clients created.
    created,
    /// Topics to which clients added partitions.
    grown,
    /// Topics that clients deleted.
    removed,
    /// Terms in which the metadata quorum had a leader.
    elections,
    /// Metadata changes that the quorum committed.
    changes,
    /// Raft appends that a follower rejected because its log did not match the leader's.
    parted,
    /// Metadata snapshots sent to followers.
    installed,
    /// Voter set changes that the quorum started.
    voters_changed,
    /// Switches between voter and observer in running brokers.
    parts_changed,
    /// Disks of voters and observers that were replaced with empty ones.
    exchanged,
    /// Partition leader changes.
    failovers,
    /// ISR expansions.
    joined,
    /// Brokers that were isolated from all others.
    isolated,
    /// Partition reassignments.
    reassigned,
    /// Closed segments that followers copied from their leaders.
    adopted,
    /// Unclean leader elections.
    unclean,
    /// Completed transactions.
    transactions,
    /// Aborted transactions that were reported to `read_committed` consumers.
    aborted_named,
    /// Transaction markers that compaction removed, counted for each read of a replica.
    markers_removed,
    /// Disks that were restored from an older snapshot.
    rollbacks,
    /// Replicas that moved to another log directory.
    directory_moves,
    /// Replicas that moved to another core of a running cluster member.
    core_moves,
    /// Disks that were filled up.
    disks_filled,
    /// Starts of cluster members on a disk that was filled up.
    full_disk_starts,
    /// Stalled transactions that ended while a disk was full.
    stalls_on_full_disks,
    /// Clean restarts of a whole cluster that set nothing aside.
    clean_restarts,
    /// Shards that deferred a segment write between their start and stop.
    deferrals,
    /// Shards that read deferred records from journal files between their start and stop.
    backlog_reads,
    /// Shards that copied deferred records to segments between their start and stop.
    backfills,
    /// Shards that deleted deferred records without copying them to segments, between their start and stop.
    copies_skipped,
    /// Shards whose backlog of deferred segment writes reached its limit between their start and stop.
    backlogs_full,
    /// Shards that backfilled a part of their backlog, and stopped cleanly with the rest still in the journal.
    backlogs_left,
    /// Batch indexes (maps) of journal files that were rebuilt from the files' frames.
    maps_rebuilt,
    /// Shards that crashed while they had deferred segment writes.
    backlog_crashes,
    /// Corrupted journal pages that held deferred records.
    backlog_corruptions,
    /// Partitions that switched between the durable and the relaxed journal.
    lane_changes,
    /// Shards that crashed after writing to both the durable and the relaxed journal.
    two_lane_crashes,
    /// Records for which the broker confirmed a share consumer's acknowledgement.
    share_acks,
    /// Records that a share consumer received with a delivery count above 1.
    redeliveries,
    /// Records in a share group's dead-letter topic.
    dead_letters,
    /// Partitions that were added to a topic while a group consumed it.
    partitions_added,
    /// Offset resets of a group.
    offsets_reset,
    /// Group members that stopped sending heartbeats until their sessions expired.
    members_expired,
    /// Tasks that the members of a streams group gave up.
    tasks_revoked,
    /// Offset commits that a streams group refused because of their member epoch.
    commits_fenced,
    /// Transactions with a streams group's offsets that were committed or aborted.
    streams_transactions,
    /// Telemetry pushes whose metrics a broker exported.
    telemetry_pushes,
    /// Requests that a broker received over a slow link.
    slow_requests,
    /// Periods in which a cluster without faults had more load than it could carry.
    overloads,
    /// Group requests that did not fit into the memory budget.
    groups_refused,
    /// Producers that were evicted to stay within the memory budget.
    producers_evicted,
    /// Batches that a shard without free memory admitted, because their partition had few producers.
    producers_guaranteed,
    /// Objects that were uploaded and committed.
    uploads,
    /// Fetches that returned records which only the bucket held.
    remote_reads,
    /// Objects that total retention released.
    remote_expiries,
    /// Objects with records that brokers deleted from the bucket.
    objects_deleted,
    /// Bucket requests that failed, took effect late or returned corrupt data.
    bucket_faults,
    /// Changes of a topic's tiering settings during the faults.
    tiering_changes,
}

/// The events of deferred segment writes and of the relaxed journal, which every simulation mode with partitions must
/// produce. Each event is expected at least once in the given number of runs.
const BY_JOURNAL: [(&str, u64); 9] = [
    ("deferrals", 16),
    ("backlog_reads", 16),
    ("backfills", 16),
    ("backlog_crashes", 16),
    ("lane_changes", 16),
    ("two_lane_crashes", 32),
    ("maps_rebuilt", 32),
    ("backlogs_full", 50),
    ("copies_skipped", 200),
];

/// The events that occur only in `--frames` runs, which have topic changes and groups.
const BY_FRAMES: [&str; 11] = [
    "requests",
    "created",
    "grown",
    "removed",
    "commits",
    "commits_ended",
    "commits_expired",
    "synced",
    "beats",
    "groups_loaded",
    "moved_live",
];

/// The events that occur only in `--quorum` runs.
const BY_QUORUM: [&str; 7] =
    ["elections", "changes", "parted", "installed", "voters_changed", "parts_changed", "exchanged"];

/// The other events that `--quorum` runs must produce.
const TOO_BY_QUORUM: [&str; 4] = ["crashes", "stops_at_steps", "faults", "damages"];

/// The events that occur only in `--cluster` runs.
const BY_CLUSTER: [&str; 35] = [
    "failovers",
    "joined",
    "isolated",
    "reassigned",
    "adopted",
    "unclean",
    "markers_removed",
    "rollbacks",
    "directory_moves",
    "core_moves",
    "disks_filled",
    "full_disk_starts",
    "stalls_on_full_disks",
    "clean_restarts",
    "overloads",
    "producers_guaranteed",
    "share_acks",
    "redeliveries",
    "dead_letters",
    "partitions_added",
    "offsets_reset",
    "members_expired",
    "tasks_revoked",
    "commits_fenced",
    "streams_transactions",
    "telemetry_pushes",
    "slow_requests",
    "groups_refused",
    "producers_evicted",
    "uploads",
    "remote_reads",
    "remote_expiries",
    "objects_deleted",
    "bucket_faults",
    "tiering_changes",
];

/// The other events that `--cluster` runs must produce.
const TOO_BY_CLUSTER: [&str; 11] = [
    "crashes",
    "acknowledged",
    "read",
    "duplicates",
    "transactions",
    "compacted",
    "keys_ended",
    "deleted",
    "beats",
    "altered",
    "damages",
];

/// The events that occur only in runs with a share group, a streams group, group operations, telemetry, slow links,
/// memory limits or tiered storage.
const BY_OPTIONAL_CLIENTS: [&str; 19] = [
    "share_acks",
    "redeliveries",
    "dead_letters",
    "partitions_added",
    "offsets_reset",
    "members_expired",
    "tasks_revoked",
    "commits_fenced",
    "streams_transactions",
    "telemetry_pushes",
    "slow_requests",
    "groups_refused",
    "producers_evicted",
    "uploads",
    "remote_reads",
    "remote_expiries",
    "objects_deleted",
    "bucket_faults",
    "tiering_changes",
];

/// The events that occur only in runs with transactions.
const BY_TRANSACTIONS: [&str; 2] = ["transactions", "aborted_named"];

/// The other events that `--transactions` runs must produce.
const TOO_BY_TRANSACTIONS: [&str; 5] = ["crashes", "acknowledged", "read", "cuts", "closes"];

/// The events that occur only in `--frames` runs with disk faults.
const BY_FRAMES_ROUGH: [&str; 1] = ["commits_settled"];

/// The events that occur in every mode with disk faults, and never without them.
const ROUGH: [&str; 6] =
    ["faults", "starts_failed", "damages", "damages_told", "fenced", "backlog_corruptions"];

/// The rare code paths of group coordinators and the metadata log.
const SITES_BY_FRAMES: [Site; 3] = [Site::TimerLate, Site::ForgetEntries, Site::MetadataLogFull];

/// The rare code paths of the transaction coordinator, which only cluster runs reach.
const SITES_BY_CLUSTER: [Site; 1] = [Site::HighProducerEpoch];

/// The other events that `--frames` runs must produce.
const TOO_BY_FRAMES: [&str; 14] = [
    "crashes",
    "recoveries_cut",
    "stops_at_steps",
    "closes",
    "acknowledged",
    "read",
    "duplicates",
    "writes_lost",
    "deleted",
    "altered",
    "moved",
    "compactions",
    "scrubbed",
    "jumps",
];

/// The minimum count of an event that is expected once in `every` runs. It is never zero, however short the search.
fn minimum(runs: u64, every: u64) -> u64 {
    (runs / every).max(1)
}

impl EventCounts {
    /// Counts a stopping shard's use of deferred segment writes and of the relaxed journal.
    pub(super) fn count_journal(&mut self, stats: &ShardStats, crashes: bool) {
        self.deferrals += u64::from(stats.backlog_bytes_deferred > 0);
        self.backlog_reads += u64::from(stats.backlog_bytes_read > 0);
        self.backfills += u64::from(stats.backlog_bytes_backfilled > 0);
        self.copies_skipped += u64::from(stats.backlog_bytes_skipped > 0);
        self.backlogs_full += u64::from(stats.backlog_limit_hits > 0);
        self.maps_rebuilt += stats.backlog_maps_rebuilt;
        self.backlog_crashes += u64::from(crashes && stats.backlog_bytes > 0);
        self.lane_changes += stats.lane_changes;
        self.two_lane_crashes += u64::from(crashes && (1..stats.commits).contains(&stats.relaxed_commits));
    }

    /// Returns the events of deferred segment writes and of the relaxed journal that occurred too rarely in `runs`
    /// runs.
    #[must_use]
    pub fn missing_by_journal(&self, runs: u64) -> Vec<String> {
        let is_rare = |&(name, count): &(&str, u64)| {
            BY_JOURNAL.iter().any(|&(expected, every)| name == expected && count < minimum(runs, every))
        };
        self.counts().into_iter().filter(is_rare).map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns the same events as [`EventCounts::missing_by_journal`]. If `rough` is set, adds the disk faults that
    /// never occurred.
    #[must_use]
    pub fn missing_by_backlog(&self, runs: u64, rough: bool) -> Vec<String> {
        let idle = self.counts().into_iter().filter(|(name, n)| rough && ROUGH.contains(name) && *n == 0);
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }

    /// Returns whether `name` is an event counter or a rare code path that the simulator can force.
    #[must_use]
    pub fn has_event(name: &str) -> bool {
        EventCounts::default().counts().iter().any(|(counter, _)| *counter == name)
            || site_named(name).is_some()
    }

    /// Returns the events that occurred too rarely in `runs` storage runs, with disk faults if `rough` is set. A
    /// search that misses events proves little.
    #[must_use]
    pub fn missing(&self, runs: u64, rough: bool) -> Vec<String> {
        let mut missing = self.missing_by_journal(runs);
        if self.crashes < runs {
            missing.push("crashes".to_owned());
        }
        if self.acknowledged < runs * 4 {
            missing.push("acknowledged".to_owned());
        }
        // Do not require this event: a power loss between a batch's journal write and its direct segment write occurs
        // only once in thousands of runs.
        let rare = ["extents_torn"];
        let wanted = |(name, n): &(&str, u64)| {
            let by_frames = [&BY_FRAMES[..], &BY_FRAMES_ROUGH, &BY_QUORUM, &BY_CLUSTER, &BY_TRANSACTIONS];
            let by_frames = by_frames.concat().contains(name);
            let is_here = (rough || !ROUGH.contains(name)) && !by_frames;
            *n == 0 && is_here && !rare.contains(name)
        };
        missing.extend(self.counts().into_iter().filter(wanted).map(|(name, _)| name.to_owned()));
        if !rough {
            let never = self
                .fired
                .never()
                .into_iter()
                .filter(|site| !SITES_BY_FRAMES.contains(site) && !SITES_BY_CLUSTER.contains(site));
            missing.extend(never.map(|site| format!("{site:?}")));
        }
        missing
    }

    /// Returns the events that occurred too rarely in `--frames` runs.
    #[must_use]
    pub fn missing_by_frames(&self, runs: u64, rough: bool) -> Vec<String> {
        let expected = |name: &str| match name {
            "crashes" => runs,
            "acknowledged" | "requests" => runs * 4,
            name if rough && (ROUGH.contains(&name) || BY_FRAMES_ROUGH.contains(&name)) => 1,
            name if BY_FRAMES.contains(&name) || TOO_BY_FRAMES.contains(&name) => 1,
            _ => 0,
        };
        let idle = self.counts().into_iter().filter(|(name, n)| *n < expected(name));
        let mut missing: Vec<String> =
            idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect();
        let never = self.fired.never().into_iter().filter(|site| SITES_BY_FRAMES.contains(site));
        missing.extend(never.map(|site| format!("{site:?}")));
        missing
    }

    /// Returns the events that occurred too rarely in `--quorum` runs.
    #[must_use]
    pub fn missing_by_quorum(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_QUORUM.contains(&name) || TOO_BY_QUORUM.contains(&name);
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < minimum(runs, 20));
        idle.map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns the events that occurred too rarely in `--transactions` runs.
    #[must_use]
    pub fn missing_by_transactions(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_TRANSACTIONS.contains(&name) || TOO_BY_TRANSACTIONS.contains(&name);
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < minimum(runs, 2));
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }

    /// Returns the events that occurred too rarely in `--cluster` runs.
    #[must_use]
    pub fn missing_by_cluster(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_CLUSTER.contains(&name) || TOO_BY_CLUSTER.contains(&name);
        // These events are rare: they occur in a minority of the runs, and only once or twice in each.
        let is_rare = |name: &str| {
            ["unclean", "rollbacks", "directory_moves", "disks_filled", "deleted", "altered", "damages"]
                .contains(&name)
        };
        let least = |name: &str| match name {
            "full_disk_starts"
            | "stalls_on_full_disks"
            | "clean_restarts"
            | "overloads"
            | "producers_guaranteed" => minimum(runs, 32),
            name if is_rare(name) || BY_OPTIONAL_CLIENTS.contains(&name) => minimum(runs, 8),
            _ => minimum(runs, 2),
        };
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < least(name));
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }
}

impl fmt::Display for EventCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = |(name, n): (&'static str, u64)| format!("{n} {}", name.replace('_', " "));
        f.write_str(&self.counts().into_iter().map(words).collect::<Vec<_>>().join(" · "))
    }
}
