//! What happened in a run, to show that it was no idle one.

use std::fmt;

use base::Site;
use sim_machine::sites::{SiteCounts, site_named};
use storage::shard::ShardStats;

macro_rules! story {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Counts of what happened, in one run or in many.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct Story {
            $($(#[$doc])* pub $name: u64,)*
            /// How often each rare way of the engine was gone.
            pub fired: SiteCounts,
        }

        impl Story {
            /// Adds what happened in another run.
            pub fn add(&mut self, other: &Story) {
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
    /// Times that the machine stopped, in a recovery or not.
    crashes,
    /// Recoveries that were cut short.
    recoveries_cut,
    /// Machines that stopped right before or after a step that changes the disk.
    stops_at_steps,
    /// Clean stops.
    closes,
    /// Batches acknowledged.
    acknowledged,
    /// Batches that consumers read.
    read,
    /// Batches that idempotent producers sent again and that were known.
    duplicates,
    /// Batches without an answer that a crash took.
    batches_lost,
    /// Logs that were cut.
    cuts,
    /// Starts that found the state of a partition in a journal, once for each.
    states,
    /// Writes that a power cut took.
    writes_lost,
    /// Writes of which it took a part.
    writes_torn,
    /// Names that it took.
    names_lost,
    /// Partitions whose log start retention raised.
    retained,
    /// Partitions whose log start a client raised.
    deleted,
    /// Offsets committed and answered.
    commits,
    /// Offsets whose end was committed and answered.
    commits_ended,
    /// Offsets that had ended because nobody used them for long.
    commits_expired,
    /// Settings of topics that were changed.
    altered,
    /// Shards that a scrub was at work on when they stopped, or before.
    scrubbed,
    /// Starts that went on to hold a clock, or did not believe it.
    holds_recalled,
    /// Members of a classic group that were told their parts.
    synced,
    /// Heartbeats of members of the new protocol that were answered.
    beats,
    /// Groups that coordinators found when a broker started.
    groups_loaded,
    /// Commits that were refused and stood all the same, in one life: a coordinator in doubt had read its log again.
    commits_settled,
    /// Frames that were written while another was.
    overlapped,
    /// Batches that went straight to their segments.
    extents,
    /// Of these, the ones that recovery read back.
    extents_read,
    /// Of these, the ones that were not there.
    extents_torn,
    /// Partitions that changed their core.
    moved,
    /// Partitions that did while the broker ran.
    moved_live,
    /// Operations that failed or hung.
    faults,
    /// Starts that failed on a disk with errors, or without room.
    starts_failed,
    /// Pages that were damaged, and writes that went astray or were lost.
    damages,
    /// Starts that told of damage in a journal.
    damages_told,
    /// Reads that met a fenced range.
    fenced,
    /// Jumps of the wall clock.
    jumps,
    /// Rounds of compaction that ended.
    compactions,
    /// Records that compaction took.
    compacted,
    /// Keys of which it took the tombstone at last.
    keys_ended,
    /// Rounds in which the machine stopped.
    rounds_cut,
    /// Of these, the ones that had begun to put files in the place of others.
    swaps_cut,
    /// Requests that clients sent as frames.
    requests,
    /// Topics that clients created.
    created,
    /// Topics that they gave more partitions.
    grown,
    /// Topics that they deleted.
    removed,
    /// Terms in which a metadata quorum had a leader.
    elections,
    /// Changes that it made.
    changes,
    /// Answers of followers whose log was another than the leader's.
    parted,
    /// Snapshots that followers were sent.
    installed,
    /// Changes of the voters that a quorum began.
    voters_changed,
    /// Brokers that got a vote, or lost it, while they ran.
    parts_changed,
    /// Disks of voters and observers that were exchanged for empty ones.
    exchanged,
    /// Partitions that another broker went on to lead.
    failovers,
    /// Replicas that were in sync again.
    joined,
    /// Brokers that no other one heard.
    isolated,
    /// Partitions that got other replicas.
    reassigned,
    /// Closed segments that followers got file to file.
    adopted,
    /// Leaders that were not in sync.
    unclean,
    /// Transactions that ended.
    transactions,
    /// Aborted transactions that readers of committed records were told of.
    aborted_named,
    /// Transaction markers that compaction removed, counted for each read of a replica.
    markers_removed,
    /// Disks that were restored from an older snapshot.
    rollbacks,
    /// Replicas that moved to another log directory.
    directory_moves,
    /// Disks that were filled up.
    disks_filled,
    /// Shard lifetimes in which a segment write was deferred.
    deferrals,
    /// Shard lifetimes in which deferred records were read from journal files.
    backlog_reads,
    /// Shard lifetimes in which deferred records were copied to segments.
    backfills,
    /// Shard lifetimes in which deferred records were deleted without being copied.
    copies_skipped,
    /// Shard lifetimes in which the backlog reached its limit.
    backlogs_full,
    /// Maps that were rebuilt from journal frames.
    maps_rebuilt,
    /// Shards that crashed with a backlog.
    backlog_crashes,
    /// Corrupted journal pages that held deferred records.
    backlog_corruptions,
    /// Partitions that changed their journal lane.
    lane_changes,
    /// Shards that crashed after using both lanes.
    two_lane_crashes,
    /// Records whose acknowledgement a share consumer had confirmed.
    share_acks,
    /// Records that a share consumer received with a delivery count above 1.
    redeliveries,
    /// Records in a share group's dead-letter topic.
    dead_letters,
    /// Partitions that were added to a topic while a group consumed it.
    partitions_added,
    /// Offset resets of a group.
    offsets_reset,
    /// Group members that fell silent until their sessions expired.
    members_expired,
    /// Tasks that the members of a streams group gave up.
    tasks_revoked,
    /// Offset commits that a streams group refused because of their member epoch.
    commits_fenced,
    /// Transactions with a streams group's offsets that were committed or aborted.
    streams_transactions,
    /// Telemetry pushes whose metrics a broker exported.
    telemetry_pushes,
}

/// What every mode with partitions must do with the backlog and the lanes, and the number of runs that may take.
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

/// What only worlds do whose clients send frames: topics come and go, and there are groups.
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

/// What only quorums do.
const BY_QUORUM: [&str; 7] =
    ["elections", "changes", "parted", "installed", "voters_changed", "parts_changed", "exchanged"];

/// What else happens to them.
const TOO_BY_QUORUM: [&str; 4] = ["crashes", "stops_at_steps", "faults", "damages"];

/// What only clusters do.
const BY_CLUSTER: [&str; 20] = [
    "failovers",
    "joined",
    "isolated",
    "reassigned",
    "adopted",
    "unclean",
    "markers_removed",
    "rollbacks",
    "directory_moves",
    "disks_filled",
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
];

/// What else happens to them.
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

/// Counts that only seeds with a share group, a streams group, group operations or telemetry raise.
const BY_OPTIONAL_CLIENTS: [&str; 10] = [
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
];

/// What only happens where producers have transactions.
const BY_TRANSACTIONS: [&str; 2] = ["transactions", "aborted_named"];

/// What else happens there.
const TOO_BY_TRANSACTIONS: [&str; 5] = ["crashes", "acknowledged", "read", "cuts", "closes"];

/// The same on a disk that fails.
const BY_FRAMES_ROUGH: [&str; 1] = ["commits_settled"];

/// What any machine meets on a disk that fails, and on no other.
const ROUGH: [&str; 6] =
    ["faults", "starts_failed", "damages", "damages_told", "fenced", "backlog_corruptions"];

/// Rare ways of groups, and of the metadata.
const SITES_BY_FRAMES: [Site; 3] = [Site::TimerLate, Site::ForgetEntries, Site::MetadataLogFull];

/// Sites of the transaction coordinator, which only clusters run.
const SITES_BY_CLUSTER: [Site; 1] = [Site::HighProducerEpoch];

/// What else happens in them.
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

impl Story {
    /// Counts a shard's use of the backlog and the lanes, at the end of its lifetime.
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

    /// The uses of the backlog and the lanes that were too rare for this many runs.
    #[must_use]
    pub fn missing_by_journal(&self, runs: u64) -> Vec<String> {
        let is_rare = |&(name, count): &(&str, u64)| {
            BY_JOURNAL.iter().any(|&(expected, every)| name == expected && count < minimum(runs, every))
        };
        self.counts().into_iter().filter(is_rare).map(|(name, _)| name.to_owned()).collect()
    }

    /// Like [`Story::missing_by_journal`], and with `rough` also the disk faults that never occurred.
    #[must_use]
    pub fn missing_by_backlog(&self, runs: u64, rough: bool) -> Vec<String> {
        let idle = self.counts().into_iter().filter(|(name, n)| rough && ROUGH.contains(name) && *n == 0);
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }

    /// Whether `name` is a counter or a buggify site.
    #[must_use]
    pub fn has_event(name: &str) -> bool {
        Story::default().counts().iter().any(|(counter, _)| *counter == name) || site_named(name).is_some()
    }

    /// What should have happened in this many runs, in rough weather or fair, and did not. Nobody proves anything by
    /// idle runs.
    #[must_use]
    pub fn missing(&self, runs: u64, rough: bool) -> Vec<String> {
        let mut missing = self.missing_by_journal(runs);
        if self.crashes < runs {
            missing.push("crashes".to_owned());
        }
        if self.acknowledged < runs * 4 {
            missing.push("acknowledged".to_owned());
        }
        // A power cut between an extent's frame and its blocks: once in thousands of runs.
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

    /// The same of runs whose clients send frames.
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

    /// The same of runs of a metadata quorum.
    #[must_use]
    pub fn missing_by_quorum(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_QUORUM.contains(&name) || TOO_BY_QUORUM.contains(&name);
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < minimum(runs, 20));
        idle.map(|(name, _)| name.to_owned()).collect()
    }

    /// The same of runs with transactions.
    #[must_use]
    pub fn missing_by_transactions(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_TRANSACTIONS.contains(&name) || TOO_BY_TRANSACTIONS.contains(&name);
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < minimum(runs, 2));
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }

    /// The same of runs of whole clusters.
    #[must_use]
    pub fn missing_by_cluster(&self, runs: u64) -> Vec<String> {
        let is_expected = |name: &str| BY_CLUSTER.contains(&name) || TOO_BY_CLUSTER.contains(&name);
        // These happen once or twice in a run, and only in a minority of the seeds.
        let is_rare = |name: &str| {
            ["unclean", "rollbacks", "directory_moves", "disks_filled", "deleted", "altered", "damages"]
                .contains(&name)
        };
        let least = |name: &str| match name {
            name if is_rare(name) || BY_OPTIONAL_CLIENTS.contains(&name) => minimum(runs, 8),
            _ => minimum(runs, 2),
        };
        let idle = self.counts().into_iter().filter(|(name, n)| is_expected(name) && *n < least(name));
        idle.map(|(name, _)| name.to_owned()).chain(self.missing_by_journal(runs)).collect()
    }
}

impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = |(name, n): (&'static str, u64)| format!("{n} {}", name.replace('_', " "));
        f.write_str(&self.counts().into_iter().map(words).collect::<Vec<_>>().join(" · "))
    }
}
