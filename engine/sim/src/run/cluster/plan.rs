//! The plan of a cluster run, generated from a seed. It is plain data, so a failing run can be shrunk by removing
//! actions.

use std::collections::BTreeSet;
use std::time::Duration;

use sim_machine::Corruption;
use sim_machine::network::NetFaults;
use sim_machine::random::Random;

use super::brokers::BROKERS;
use super::features::{Feature, FeatureOverrides};
use super::group_operations::{HEARTBEAT_MS, SESSION_MS};
use super::members::MEMBERS;
use super::overload::OverloadPlan;
use super::slow_links::SlowLinksPlan;
use super::small_disks::SmallDisks;
use super::tiering::{StallEnd, TieringAct, TieringPlan};
use super::transactor;
use crate::bucket::BUCKET_SETTINGS;
use crate::run::Op;
use crate::run::backlog::BacklogPlan;

/// The number of producers. Each writes to one partition, and several may write to the same partition.
pub(super) const PRODUCERS: usize = 4;

/// The exclusive upper bound on the number of actions per run. A run has at least half as many.
const ACTS_MAX: u64 = 50;

/// The distribution of the initial number of brokers. Most clusters have three.
const FIRST: [usize; 12] = [1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5];

/// The maximum number of topics, and of partitions per topic.
const TOPICS_MAX: u64 = 3;
const PARTITIONS_MAX: u64 = 2;

/// The most shards per log directory with [`Feature::ManyShards`].
const MANY_SHARDS: u64 = 16;

/// The partition count of `__consumer_offsets` and of `__transaction_state`.
pub(super) const INTERNAL_PARTITIONS: i32 = 2;

/// A `segment.ms` that closes many segments in one run.
pub(super) const SHORT_SEGMENT_MS: u64 = 300;

/// The pause after an [`Act::Diverge`]. It lets the elections finish before another action can restore the blocked
/// network link.
const DIVERGENCE_TIME: Duration = Duration::from_secs(1);

/// The pause after half of the faults that take brokers this long to detect. Most would otherwise be healed unnoticed.
const DETECTION_TIME: Duration = Duration::from_secs(6);

/// The number of [`Act::Diverge`] actions at the start of a plan. They need a full ISR, which is rare once other
/// faults have begun.
const OPENING_DIVERGENCES: usize = 3;

const FLAKY_NETWORK: NetFaults = NetFaults {
    refused_ppm: 50_000,
    dial_timeout_ppm: 50_000,
    slow_ppm: 20_000,
    stalled_ppm: 1_000,
    cut_ppm: 1_000,
};

/// A topic that is created at the start of the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Topic {
    pub(super) partitions: i32,
    pub(super) replicas: i16,
    /// `min.insync.replicas`.
    pub(super) in_sync_min: u16,
    /// `segment.ms`. With a short time, lagging replicas catch up by copying closed segments.
    pub(super) segment_ms: u64,
}

/// One workload step or fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Act {
    /// A producer sends more batches.
    Send { producer: usize, batches: u64 },
    /// A client deletes a prefix of a partition's records.
    Delete { draw: u64 },
    /// A partition is reassigned to other replicas.
    Reassign { draw: u64 },
    /// A partition's replicas move to other log directories.
    MoveReplicas { draw: u64 },
    /// Some replicas on every broker move to other cores.
    MoveToCores { draw: u64 },
    /// A broker restarts with one more log directory.
    AddDisk { broker: usize, how: Shutdown },
    /// A disk other than the metadata disk fails until all faults end. With `restarts`, the broker also restarts
    /// without that disk.
    FailDisk { broker: usize, restarts: bool },
    /// Preferred elections pass a partition's leadership from replica to replica.
    RotateLeader { draw: u64 },
    /// A partition's leader enters maintenance mode for a while.
    Maintenance { draw: u64 },
    /// A follower is cut off from its leader and then elected, so that the other replicas must truncate.
    Diverge { draw: u64 },
    /// A topic's `flush.messages` changes.
    SetDurability { flush_messages: u64, draw: u64 },
    /// A group member leaves and joins again.
    Rejoin { member: usize },
    /// The traffic from one broker to another is blocked, in one direction.
    Block { from: usize, to: usize },
    /// Two brokers are partitioned from each other, but both still reach the rest.
    Part { a: usize, b: usize },
    /// A broker can dial the others, but they cannot dial it.
    ClosePort { broker: usize },
    /// A broker is partitioned from all other brokers.
    Isolate { broker: usize },
    /// All network and disk faults end.
    Heal,
    /// A broker's process ends, and starts again later.
    Stop { broker: usize, how: Shutdown, down_ms: u64 },
    /// All brokers stop, and start again in any order.
    Outage { how: Shutdown, down_ms: u64 },
    /// A broker's process is paused.
    Freeze { broker: usize, ms: u64 },
    /// One of a broker's shards stops running for `ms`, or until the faults end.
    HangShard { broker: usize, draw: u64, ms: u64 },
    /// Large packets to a broker, from it, or both are dropped.
    DropLargePackets { broker: usize, inbound: bool, outbound: bool },
    /// A broker's disk fails `eio_ppm` per million operations and delays each flush, until the broker stops or the
    /// faults end.
    Ail { broker: usize, eio_ppm: u32, late_ms: u64 },
    /// A broker's wall clock jumps by some minutes. The jump is kept small, because records with timestamps an hour
    /// ahead would be rejected.
    Jump { broker: usize, ms: i64 },
    /// The broker's disk has only `free_bytes` left, until the faults are healed.
    Fill { broker: usize, free_bytes: u64 },
    /// A replica moves away while its broker is down, and the broker is killed as it learns of that. With `fills`, the
    /// broker then starts on a full disk.
    StrandReplica { broker: usize, fills: bool },
    /// Takes a snapshot of the broker's disk, either while the broker runs or after a clean shutdown.
    BackUp { broker: usize, stops: bool },
    /// A partition's file is corrupted without stopping the broker.
    OfflineCorruption { broker: usize, how: Corruption, draw: u64 },
    /// The broker stops, its disk is changed, and it restarts. With `outage`, all other brokers stop at the same
    /// time.
    Tamper { broker: usize, tampering: Tampering, how: Shutdown, outage: bool, down_ms: u64 },
    /// The bucket has a fault, or a tiered topic is changed.
    Tiering(TieringAct),
}

/// How a broker's process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shutdown {
    /// As with SIGTERM.
    Clean,
    /// As with SIGKILL.
    Kill,
    /// Unflushed writes may be lost or torn.
    PowerLoss,
}

/// A change to a stopped broker's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tampering {
    /// The last backup is restored.
    RollBack,
    /// A disk other than the metadata disk is replaced by an empty one.
    ReplaceLogDir,
    /// Any one file is corrupted.
    Corrupt {
        /// The kind of corruption.
        how: Corruption,
        /// The random seed that selects the file.
        draw: u64,
    },
}

/// The circumstances in which a broker's disk is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskReplacement {
    /// The other brokers keep running.
    Alone,
    /// All brokers are powered off, so the broker with the new disk is still in the ISRs when it restarts.
    DuringFullOutage,
}

/// The way in which the last in-sync replica is lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastReplicaLoss {
    /// The replica's broker loses power.
    Dead,
    /// The replica's broker is isolated from the other brokers, but keeps serving clients.
    Unheard,
}

/// A clean restart of every broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct CleanRestart {
    /// The broker that stops first.
    pub(super) first: usize,
    /// The time for which clients write before each stop.
    pub(super) pause: Duration,
    /// If set, all brokers stop before any starts, and this one starts late. Otherwise the restart is rolling.
    pub(super) late: Option<usize>,
}

/// The setup and actions of a run, generated from a seed before the run starts.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed for all random choices during the run.
    pub seed: u64,
    pub(super) features: BTreeSet<Feature>,
    /// The only broker on which the run may destroy acknowledged data. If it is set, partitions require two in-sync
    /// replicas.
    pub(super) victim: Option<usize>,
    pub(super) topics: Vec<Topic>,
    /// The topic for transactions and compaction.
    pub(super) keyed: Option<Topic>,
    /// `min.insync.replicas` of the coordinators' topics.
    pub(super) internal_in_sync_min: u16,
    /// The bounds on the number of cores per broker. A broker gets a random number of cores at each start.
    pub(super) cores_min: u64,
    pub(super) cores_max: u64,
    /// The monotonic clock at the start of the run.
    pub(super) uptime: Duration,
    pub(super) backlog: BacklogPlan,
    pub(super) faults: NetFaults,
    pub(super) slow_links: Option<SlowLinksPlan>,
    pub(super) overload: Option<OverloadPlan>,
    pub(super) tiering: Option<TieringPlan>,
    pub(super) small_disks: Option<SmallDisks>,
    /// A restart of the cluster after it has recovered.
    pub(super) clean_restart: Option<CleanRestart>,
    /// The number of initial brokers.
    pub(super) first: usize,
    /// The number of initial voters: 1, 3 or 5. The other initial brokers join immediately.
    pub(super) founders: usize,
    /// A broker that stays down until the others have stabilized without it.
    pub(super) absent: Option<usize>,
    /// The index of the action before which another broker joins and gets replicas of the last topic.
    pub(super) joins_at: Option<usize>,
    /// Whether and how the joining broker's disk is replaced with an empty one at the end.
    pub(super) exchange: Option<DiskReplacement>,
    /// A broker that starts once without its disks mounted, at the end of the run.
    pub(super) unmounted: Option<usize>,
    /// If set, an extra partition allows unclean election, and loses its last in-sync replica at the end.
    pub(super) ruin: Option<LastReplicaLoss>,
    /// The longest time that a transaction stays open after its last write, ms.
    pub(super) linger_ms_max: u64,
    /// The actions, in execution order.
    pub ops: Vec<Op<Act>>,
}

impl Plan {
    /// Generates the plan for a seed.
    #[must_use]
    pub fn of(seed: u64) -> Plan {
        Plan::with(seed, &FeatureOverrides::default())
    }

    /// The plan of a seed with some features forced on or off.
    #[must_use]
    pub fn with(seed: u64, overrides: &FeatureOverrides) -> Plan {
        let random = &mut Random::new(seed);
        let mut features = overrides.draw(seed, random);
        let first_min = if overrides.on.iter().any(|feature| feature.needs_quorum()) { 3 } else { 1 };
        let first_max = BROKERS - usize::from(overrides.on.contains(&Feature::Growth));
        let first = FIRST[random.index(FIRST.len())].clamp(first_min, first_max);
        // Smaller clusters have a single voter, whose failure stops all metadata changes.
        let has_quorum = first >= 3;
        features.retain(|feature| has_quorum || !feature.needs_quorum());
        let has = |feature| features.contains(&feature);
        let has_victim = has_quorum && features.iter().any(|feature| feature.destroys_data());
        let copies_min = if has_victim { 2 } else { 1 };
        let mut topics: Vec<Topic> =
            (0..random.within(1..TOPICS_MAX + 1)).map(|_| topic(random, first, copies_min)).collect();
        let joins = has(Feature::Growth) && first < BROKERS;
        if joins {
            topics.push(Topic { partitions: 1, replicas: 3, ..topic(random, first, copies_min) });
        }
        let mut keyed = Topic { partitions: transactor::PARTITIONS, ..topic(random, first, copies_min) };
        keyed.replicas = keyed.replicas.max(first.min(3) as i16);
        if has(Feature::Compaction) {
            keyed.segment_ms = SHORT_SEGMENT_MS;
        }
        let brokers = first + usize::from(joins);
        let before_wrap = Duration::from_millis((1 << 32) - random.within(0..10_000));
        let mut plan = Plan {
            seed,
            victim: has_victim.then(|| random.index(first)),
            topics,
            keyed: (has(Feature::Transactions) || has(Feature::Compaction)).then_some(keyed),
            internal_in_sync_min: random.within(copies_min.into()..3) as u16,
            cores_min: 1,
            cores_max: random.within(1..4).max(if has(Feature::ManyShards) { MANY_SHARDS } else { 1 }),
            uptime: if has(Feature::Overflow) { before_wrap } else { Duration::ZERO },
            faults: if has(Feature::FlakyNetwork) { FLAKY_NETWORK } else { NetFaults::default() },
            slow_links: has(Feature::SlowLinks).then(|| SlowLinksPlan::draw(seed, first)),
            overload: None,
            tiering: None,
            small_disks: None,
            clean_restart: None,
            first,
            founders: if random.coin() { 1 } else { (first - 1) / 2 * 2 + 1 },
            absent: (has_quorum && random.coin()).then(|| random.index(brokers)),
            joins_at: None,
            unmounted: None,
            exchange: [None, Some(DiskReplacement::Alone), Some(DiskReplacement::DuringFullOutage)]
                [random.index(3)]
            .filter(|_| joins),
            ruin: has(Feature::UncleanElection)
                .then(|| [LastReplicaLoss::Dead, LastReplicaLoss::Unheard][random.index(2)]),
            linger_ms_max: [1, 800][random.index(2)],
            backlog: if has(Feature::Backlog) {
                BacklogPlan::enabled(random)
            } else {
                BacklogPlan::default()
            },
            ops: Vec::new(),
            features,
        };
        plan.ops = plan.draw_ops(random, brokers);
        plan.joins_at = joins.then(|| random.index(plan.ops.len()));
        // Never pick the first broker, because it may be the only voter.
        plan.unmounted = (first > 1 && random.index(4) == 0).then(|| 1 + random.index(first - 1));
        plan.tiering = plan.has(Feature::Tiering).then(|| TieringPlan::draw(seed, &mut plan.ops));
        if plan.has(Feature::SmallDisks) {
            plan.shrink_disks(random);
        }
        if plan.has(Feature::Restarts) && (plan.tiering.is_some() || random.index(8) == 0) {
            let (first, pause) = (random.index(brokers), Duration::from_millis(1 << random.within(0..9)));
            let late = (random.index(4) > 0).then(|| random.index(brokers));
            plan.clean_restart = Some(CleanRestart { first, pause, late });
        }
        plan.overload = plan.has(Feature::Overload).then(|| OverloadPlan::draw(&plan));
        // These runs spend the time on their own scenarios.
        if plan.small_disks.is_some() || plan.clean_restart.is_some() {
            (plan.absent, plan.unmounted) = (None, None);
        }
        plan
    }

    /// Draws the size of the disks, and adds the actions that fill them.
    fn shrink_disks(&mut self, random: &mut Random) {
        self.small_disks = Some(SmallDisks::draw(self, random));
        // Fewer random actions pay for the large records.
        self.ops.truncate(self.ops.len() * 2 / 3);
        self.joins_at = self.joins_at.map(|at| at % self.ops.len());
        let ends = [StallEnd::Commit, StallEnd::Abort, StallEnd::Fence, StallEnd::Timeout];
        let end = ends[random.index(ends.len())];
        let stall = Act::Tiering(TieringAct::Stall { ms: random.within(3_000..8_000), end });
        let strand = (self.has(Feature::Reassignment) && self.first >= 3).then(|| Act::StrandReplica {
            broker: random.index(self.first),
            fills: self.has(Feature::FullDisks),
        });
        self.ops.insert(random.index(self.ops.len()), Op { after: Duration::ZERO, act: stall });
        // It comes first, because the reassignment rarely completes once other faults have begun.
        self.ops.splice(..0, strand.map(|act| Op { after: Duration::from_secs(1), act }));
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// The settings that all brokers share.
    pub(super) fn broker_settings(&self) -> Vec<(&'static str, String)> {
        const LONGER_THAN_ANY_RUN_MS: i32 = 3_600_000;
        let settings = [
            ("offsets.topic.num.partitions", INTERNAL_PARTITIONS),
            ("transaction.state.log.num.partitions", INTERNAL_PARTITIONS),
            ("transaction.max.timeout.ms", transactor::TIMEOUT_MS),
            ("min.insync.replicas", self.internal_in_sync_min.into()),
            ("transaction.state.log.min.isr", self.internal_in_sync_min.into()),
            ("group.consumer.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.consumer.max.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.share.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.share.max.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.share.min.record.lock.duration.ms", 1_000),
            ("group.share.max.delivery.count.limit", 25),
            ("group.streams.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.streams.max.session.timeout.ms", LONGER_THAN_ANY_RUN_MS),
            ("group.streams.initial.rebalance.delay.ms", 500),
            ("group.streams.num.standby.replicas", 1),
            ("group.initial.rebalance.delay.ms", 0),
            ("group.min.session.timeout.ms", SESSION_MS),
            ("group.consumer.min.session.timeout.ms", SESSION_MS),
            ("group.consumer.min.heartbeat.interval.ms", HEARTBEAT_MS),
            ("group.share.min.session.timeout.ms", SESSION_MS),
            ("group.share.min.heartbeat.interval.ms", HEARTBEAT_MS),
            ("group.streams.min.session.timeout.ms", SESSION_MS),
            ("group.streams.min.heartbeat.interval.ms", HEARTBEAT_MS),
            // Keep the ballast (disk space reserved for emergencies) small. Releasing the default amount would free
            // more space than a run can fill.
            (
                "ringlog.disk.ballast.bytes",
                self.small_disks.map_or(16 << 10, |disks| disks.ballast_bytes() as i32),
            ),
            ("ringlog.disk.floor.bytes", self.small_disks.map_or(-1, |disks| disks.floor_bytes() as i32)),
        ];
        // These are broker-wide defaults, so they also apply to the compaction of the internal topics.
        let compaction = [
            ("log.cleaner.backoff.ms", 300),
            ("log.cleaner.delete.retention.ms", 500),
            ("log.cleaner.min.cleanable.ratio", 0),
            ("log.roll.ms", 3_000),
        ];
        let compaction = compaction.into_iter().filter(|_| self.has(Feature::Compaction));
        // Check retention often, so that segments below a new log start offset are removed, some of them before their
        // deferred records are copied.
        let retention = [Feature::Backlog, Feature::ShareGroups, Feature::Tiering]
            .into_iter()
            .any(|feature| self.has(feature))
            .then_some(("log.retention.check.interval.ms", 500));
        let bucket = BUCKET_SETTINGS.into_iter().filter(|_| self.has(Feature::Tiering));
        settings
            .into_iter()
            .chain(compaction)
            .chain(retention)
            .map(|(name, value)| (name, value.to_string()))
            .chain(bucket.map(|(name, value)| (name, value.to_owned())))
            .collect()
    }

    fn draw_ops(&self, random: &mut Random, brokers: usize) -> Vec<Op<Act>> {
        let ops = (0..random.within(ACTS_MAX / 2..ACTS_MAX)).map(|_| {
            // Batches come in bursts. The longer pauses before other acts sometimes leave time for a failover.
            let (act, ms) = match random.coin() {
                true => (Act::Send { producer: random.index(PRODUCERS), batches: random.within(1..6) }, 60),
                false => (self.draw_act(random, brokers), 1_200),
            };
            Op { after: Duration::from_micros(random.within(0..ms * 1_000)), act }
        });
        let mut ops: Vec<Op<Act>> = ops.collect();
        if self.has(Feature::Divergence) {
            let diverge = |_| Op { after: DIVERGENCE_TIME, act: Act::Diverge { draw: random.bits() } };
            ops.splice(..0, (0..OPENING_DIVERGENCES).map(diverge));
        }
        for at in 1..ops.len() {
            let pause = match ops[at - 1].act {
                Act::Diverge { .. } => DIVERGENCE_TIME,
                Act::HangShard { .. } | Act::DropLargePackets { .. } if random.coin() => DETECTION_TIME,
                _ => Duration::ZERO,
            };
            ops[at].after += pause;
        }
        if self.has(Feature::Restarts) && random.coin() {
            // A rolling restart that does not wait for replicas to rejoin the ISR.
            let at = random.index(ops.len());
            let stop = |broker| Act::Stop { broker, how: Shutdown::Clean, down_ms: 200 };
            ops.splice(
                at..at,
                (0..self.first).map(|broker| Op { after: Duration::from_secs(1), act: stop(broker) }),
            );
        }
        ops
    }

    /// Picks a random action from the enabled features, according to their weights.
    fn draw_act(&self, random: &mut Random, brokers: usize) -> Act {
        const HEAL_WEIGHT: usize = 5;
        let (broker, victim) = (random.index(brokers), self.victim.unwrap_or(0));
        let other = (broker + 1 + random.index((brokers - 1).max(1))) % brokers;
        let (down_ms, draw) = (random.within(1..5_000), random.bits());
        let crash = [Shutdown::Kill, Shutdown::PowerLoss][random.index(2)];
        let how = if random.index(3) == 0 { Shutdown::Clean } else { crash };
        // With the short delay, the broker restarts before the controller has fenced it.
        let (outage, restart_ms) = (random.coin(), if random.coin() { down_ms / 20 } else { down_ms });
        let tamper = |tampering| Act::Tamper { broker: victim, tampering, how, outage, down_ms: restart_ms };
        let corruption = Corruption::ALL[random.index(Corruption::ALL.len())];
        let rot = [Corruption::FlipBit, Corruption::ZeroBlock][random.index(2)];
        let flush_messages = [1, 10, 1_000_000][random.index(3)];
        let links = usize::from(broker != other);
        let (inbound, outbound) = [(true, true), (true, false), (false, true)][(draw % 3) as usize];
        let acts = [
            (Feature::DeleteRecords, 5, Act::Delete { draw }),
            (Feature::Groups, 2, Act::Rejoin { member: random.index(MEMBERS) }),
            (Feature::Reassignment, 8, Act::Reassign { draw }),
            (Feature::Elections, 6, Act::RotateLeader { draw }),
            (Feature::Maintenance, 3, Act::Maintenance { draw }),
            (Feature::Divergence, 3, Act::Diverge { draw }),
            (Feature::Durability, 8, Act::SetDurability { flush_messages, draw }),
            (Feature::Crashes, 9, Act::Stop { broker, how: crash, down_ms }),
            (Feature::Crashes, 3, Act::Stop { broker, how: crash, down_ms: restart_ms }),
            (Feature::Outages, 2, Act::Outage { how: crash, down_ms: restart_ms }),
            (Feature::Restarts, 3, Act::Stop { broker, how: Shutdown::Clean, down_ms }),
            (Feature::CutLinks, 3 * links, Act::Block { from: broker, to: other }),
            (Feature::CutLinks, 4 * links, Act::Part { a: broker, b: other }),
            (Feature::CutLinks, links, Act::ClosePort { broker }),
            (Feature::Isolation, 6, Act::Isolate { broker }),
            (Feature::Pauses, 3, Act::Freeze { broker, ms: down_ms }),
            (Feature::HungShards, 6, Act::HangShard { broker, draw, ms: 3 * down_ms }),
            (Feature::LargePacketLoss, 5 * links, Act::DropLargePackets { broker, inbound, outbound }),
            (Feature::DiskErrors, 2, Act::Ail { broker, eio_ppm: 30_000, late_ms: 0 }),
            (Feature::SlowDisks, 2, Act::Ail { broker, eio_ppm: 0, late_ms: down_ms / 2 }),
            (Feature::ClockJumps, 2, Act::Jump { broker, ms: random.within(0..1_200_000) as i64 - 600_000 }),
            (Feature::FullDisks, 3, Act::Fill { broker, free_bytes: 1 << random.within(10..20) }),
            (Feature::Corruption, 3, Act::OfflineCorruption { broker: victim, how: rot, draw }),
            (Feature::Corruption, 5, tamper(Tampering::Corrupt { how: corruption, draw })),
            (Feature::Rollback, 3, Act::BackUp { broker: victim, stops: random.coin() }),
            (Feature::Rollback, 4, tamper(Tampering::RollBack)),
            (Feature::CoreMoves, 12, Act::MoveToCores { draw }),
            (Feature::LogDirs, 12, Act::MoveReplicas { draw }),
            (Feature::LogDirs, 1, Act::AddDisk { broker, how }),
            (Feature::LogDirs, 3, Act::FailDisk { broker, restarts: outage }),
            (Feature::LogDirs, 2 * usize::from(self.victim.is_some()), tamper(Tampering::ReplaceLogDir)),
        ];
        let enabled = acts.into_iter().filter(|(feature, ..)| self.has(*feature));
        let mut urn = vec![Act::Heal; HEAL_WEIGHT];
        urn.extend(enabled.flat_map(|(_, weight, act)| std::iter::repeat_n(act, weight)));
        urn[random.index(urn.len())]
    }
}

/// Draws a topic that keeps each acknowledged record on at least `copies_min` brokers.
fn topic(random: &mut Random, brokers: usize, copies_min: u16) -> Topic {
    let replicas = [1, 2, 3, 3, brokers][random.index(5)].clamp(copies_min.into(), brokers) as i16;
    Topic {
        partitions: random.within(1..PARTITIONS_MAX + 1) as i32,
        replicas,
        in_sync_min: random.within(copies_min.into()..3).min(replicas as u64) as u16,
        segment_ms: [SHORT_SEGMENT_MS, 604_800_000][random.index(2)],
    }
}
