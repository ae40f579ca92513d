//! Swarm testing: each seed enables a random subset of all features and faults.
//!
//! With everything enabled in every run, faults would mask each other. For example, frequent crashes reset the in-memory
//! state that a compaction bug needs.

use std::collections::BTreeSet;

use clap::ValueEnum;
use sim_machine::random::Random;

/// A workload or a kind of fault that a cluster seed may enable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub enum Feature {
    /// Transactional producers that also commit offsets
    Transactions,
    /// A compacted topic whose tombstones and transaction markers expire quickly
    Compaction,
    /// DeleteRecords at any offset, including inside a batch
    DeleteRecords,
    /// Offset commits, and consumer group members that join and leave
    Groups,
    /// Partition reassignments and their cancellation
    Reassignment,
    /// Preferred leader elections
    Elections,
    /// A follower is elected just after losing its connection to the leader, often while transaction markers are in
    /// flight
    Divergence,
    /// Topics switch between durable and relaxed mode
    Durability,
    /// Sequence numbers, producer epochs and 32-bit millisecond counters start near overflow
    Overflow,
    /// Another broker joins, and may get an empty disk later
    Growth,
    /// A partition loses its only in-sync replica and has an unclean election
    UncleanElection,
    /// One broker is killed or loses power
    Crashes,
    /// All brokers are killed or lose power at once
    Outages,
    /// Clean restarts and rolling restarts
    Restarts,
    /// Links between brokers are cut in one or both directions, or a broker's port refuses other brokers
    CutLinks,
    /// A broker is cut off from all other brokers
    Isolation,
    /// Connections are refused, delayed, stalled and reset
    FlakyNetwork,
    /// A broker's process is suspended
    Pauses,
    /// Disk operations fail with EIO
    DiskErrors,
    /// Flushes take up to 2.5 seconds
    SlowDisks,
    /// Wall clocks jump
    ClockJumps,
    /// Disks run out of space
    FullDisks,
    /// Files of one broker are corrupted, truncated or removed
    Corruption,
    /// One broker's disk is restored from an older snapshot
    Rollback,
    /// Records stay in journal files instead of being copied to segments, and disks may have a bandwidth cap
    Backlog,
    /// Brokers have several log directories: replicas move between them, and disks fail, are added or are replaced
    LogDirs,
    /// Brokers enter and leave maintenance mode
    Maintenance,
    /// A share group consumes all topics, including one with a short retention
    ShareGroups,
    /// A streams group with internal topics and standby tasks, whose members join and leave
    StreamsGroups,
    /// A client pushes metrics to any broker while its subscription changes
    Telemetry,
    /// A group of any type gets more partitions, has its offsets reset and loses members to session expiry
    GroupOperations,
    /// Disks limit their operations per second, and brokers may or may not know the limit
    IopsLimits,
    /// Clients share a slow link, so do the connections of one broker, and network buffers are scarce
    SlowLinks,
    /// Shards have a record cache whose limit changes, and often read from it
    RecordCache,
    /// Abandoned groups and one-time producers exhaust small memory budgets
    MemoryLimits,
    /// Topics are tiered with a short local retention, their tiering settings change, and the bucket has faults
    Tiering,
    /// Disks have no volatile write cache, or wrongly report whether they have one
    WriteThrough,
    /// Replicas move to random cores, in addition to the moves with which every broker rebalances its cores
    CoreMoves,
    /// Brokers start with up to 16 shards per log directory, instead of up to three
    ManyShards,
    /// Disks stay small, and a stalled transaction fills them. Implies tiering and transactions
    SmallDisks,
    /// Producers offer 2 to 10 times what the links, disks or CPUs carry. Excludes small disks and many shards
    Overload,
    /// One shard of a broker stops running, for up to 15 seconds
    HungShards,
    /// A broker's link drops large packets in one or both directions, as after an MTU mistake
    LargePacketLoss,
}

impl Feature {
    /// Returns a random number generator that only this feature uses.
    pub(super) fn random(self, seed: u64) -> Random {
        Random::new(seed ^ ((self as u64) << 56))
    }

    /// Returns whether this feature can make a broker lose acknowledged data.
    pub(super) fn destroys_data(self) -> bool {
        matches!(self, Feature::Durability | Feature::Corruption | Feature::Rollback)
    }

    /// Whether the feature needs at least three brokers.
    pub(super) fn needs_quorum(self) -> bool {
        matches!(
            self,
            Feature::Divergence
                | Feature::Growth
                | Feature::UncleanElection
                | Feature::Corruption
                | Feature::Rollback
                | Feature::Overload
        )
    }
}

/// Features that are forced on or off, regardless of the seed.
#[derive(Clone, Debug, Default)]
pub struct FeatureOverrides {
    /// Always enabled. Takes precedence over `off`.
    pub on: Vec<Feature>,
    /// Never enabled.
    pub off: Vec<Feature>,
}

impl FeatureOverrides {
    /// Enables these features and leaves the others to the seed.
    #[must_use]
    pub fn with(features: &[Feature]) -> FeatureOverrides {
        FeatureOverrides { on: features.to_vec(), off: Vec::new() }
    }

    /// Enables these features and no others.
    #[must_use]
    pub fn only(features: &[Feature]) -> FeatureOverrides {
        FeatureOverrides { on: features.to_vec(), off: Feature::value_variants().to_vec() }
    }

    /// Chooses the enabled features for a seed. Forcing one feature on or off does not change the choice of the
    /// others.
    pub(super) fn draw(&self, seed: u64, random: &mut Random) -> BTreeSet<Feature> {
        let is_enabled = |feature: &Feature| {
            // Enable the costly features less often: those that destroy data rule out `min.insync.replicas=1`, and an
            // unclean election doubles a run's length.
            let is_rare = feature.destroys_data() || *feature == Feature::UncleanElection;
            let is_drawn = match feature {
                // These features use their own random generators, so that they do not change the runs of seeds that
                // leave them disabled.
                Feature::LogDirs
                | Feature::CoreMoves
                | Feature::Telemetry
                | Feature::IopsLimits
                | Feature::WriteThrough
                | Feature::SlowLinks
                | Feature::RecordCache
                | Feature::MemoryLimits
                | Feature::HungShards
                | Feature::LargePacketLoss
                | Feature::Tiering => feature.random(seed).index(4) == 0,
                Feature::SmallDisks => feature.random(seed).coin(),
                // Every shard adds its own journal, timers and connections to the cost of a run.
                Feature::ManyShards => feature.random(seed).index(32) == 0,
                // The load moves far more bytes than all other workloads together.
                Feature::Overload => feature.random(seed).index(8) == 0,
                Feature::ShareGroups | Feature::StreamsGroups | Feature::GroupOperations => {
                    feature.random(seed).coin()
                }
                _ => random.index(if is_rare { 4 } else { 2 }) == 0,
            };
            self.on.contains(feature) || is_drawn && !self.off.contains(feature)
        };
        let mut features: BTreeSet<_> =
            Feature::value_variants().iter().copied().filter(is_enabled).collect();
        let is_possible = features.contains(&Feature::Tiering)
            && !features.contains(&Feature::ManyShards)
            && !self.off.contains(&Feature::Transactions);
        if features.remove(&Feature::SmallDisks) && (is_possible || self.on.contains(&Feature::SmallDisks)) {
            features.extend([Feature::SmallDisks, Feature::Tiering, Feature::Transactions]);
        }

        // Overload is checked without faults. Memory limits rule out the start of a run, and corruption its end.
        if features.contains(&Feature::MemoryLimits) && features.contains(&Feature::Corruption) {
            let is_forced = self.on.contains(&Feature::Overload);
            features.remove(if is_forced { &Feature::MemoryLimits } else { &Feature::Overload });
        }

        // The load would fill small disks, and the idle work of many shards would alone exceed the scaled-down limits.
        let excluded = [Feature::SmallDisks, Feature::ManyShards];
        if self.on.contains(&Feature::Overload) {
            features.retain(|feature| !excluded.contains(feature));
        } else if excluded.iter().any(|feature| features.contains(feature)) {
            features.remove(&Feature::Overload);
        }
        features
    }
}
