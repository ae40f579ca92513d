//! The partitions of a run and the clients that use them.

use std::rc::Rc;

use engine::node::OFFSETS_TOPIC;
use sim_machine::random::Random;

use super::admin::{LOSSY, delete};
use super::auditor::Auditor;
use super::brokers::Brokers;
use super::committer::Committer;
use super::consumer::consume;
use super::features::Feature;
use super::freshness::follow_log_ends;
use super::group_operations::GroupOperations;
use super::invariants::is_writable;
use super::ledger::Partition;
use super::members::{GroupMembers, MEMBERS};
use super::memory_limits::MemoryLoad;
use super::plan::{INTERNAL_PARTITIONS, PRODUCERS, Plan};
use super::producer::Producer;
use super::queue::ShareGroup;
use super::read_back::{check_replicas, read_replicas};
use super::streams::StreamsGroup;
use super::telemetry::TelemetryWorkload;
use super::tiering::TieringWorkload;
use super::transactor::TOPIC;
use crate::run::topic::CheckResult;

const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// With [`Feature::Overflow`], sequence numbers wrap within this many records.
const RECORDS_BEFORE_WRAP_MAX: u64 = 40;

pub(super) struct Workload {
    brokers: Rc<Brokers>,
    /// The partitions whose batches are checked against a ledger of sent and acknowledged batches.
    plain: Vec<Rc<Partition>>,
    /// The partitions of the topic with transactions and compaction, which the auditor checks record by record.
    keyed: Vec<Rc<Partition>>,
    /// The partitions of the internal topics.
    internal: Vec<Rc<Partition>>,
    producers: Vec<Rc<Producer>>,
    /// One idempotent producer for each partition in `plain`. It proves that the partition is writable after the
    /// faults end.
    probes: Vec<Rc<Producer>>,
    groups: Option<(Rc<Committer>, Rc<GroupMembers>)>,
    auditor: Option<Rc<Auditor>>,
    share_group: Option<ShareGroup>,
    streams_group: Option<Rc<StreamsGroup>>,
    group_operations: Option<GroupOperations>,
    memory_load: Option<Rc<MemoryLoad>>,
    telemetry: Option<Rc<TelemetryWorkload>>,
    pub(super) tiering: Option<Rc<TieringWorkload>>,
}

fn partitions_of(topic: &str, count: i32, in_sync_min: u16) -> Vec<Rc<Partition>> {
    let partition = |index| Partition {
        topic: topic.to_owned(),
        index,
        in_sync_min: in_sync_min.into(),
        may_lose: topic == LOSSY,
        ledger: Default::default(),
    };
    (0..count).map(partition).map(Rc::new).collect()
}

impl Workload {
    pub(super) fn new(plan: &Plan, brokers: Rc<Brokers>, random: &mut Random) -> Workload {
        let mut plain = Vec::new();
        for (number, topic) in plan.topics.iter().enumerate() {
            plain.extend(partitions_of(&format!("t{number}"), topic.partitions, topic.in_sync_min));
        }
        let mut targets: Vec<usize> = (0..PRODUCERS).map(|_| random.index(plain.len())).collect();
        if plan.ruin.is_some() {
            // One of these two producers is idempotent.
            targets[1..3].fill(plain.len());
            plain.extend(partitions_of(LOSSY, 1, 1));
        }
        let mut producer = |number, target: usize| {
            let near_wrap = i32::MAX - random.within(0..RECORDS_BEFORE_WRAP_MAX) as i32;
            let first_sequence = if plan.has(Feature::Overflow) { near_wrap } else { 0 };
            Rc::new(Producer::new(number, plain[target].clone(), first_sequence))
        };
        let producers =
            targets.into_iter().enumerate().map(|(number, target)| producer(number, target)).collect();
        let probes = (0..plain.len()).map(|target| producer(PRODUCERS * (target + 1), target)).collect();
        let keyed =
            plan.keyed.map_or(Vec::new(), |topic| partitions_of(TOPIC, topic.partitions, topic.in_sync_min));
        let transacts = plan.has(Feature::Transactions) || plan.has(Feature::Overload);
        let has_groups = [
            Feature::Groups,
            Feature::ShareGroups,
            Feature::StreamsGroups,
            Feature::GroupOperations,
            Feature::MemoryLimits,
        ]
        .into_iter()
        .any(|feature| plan.has(feature));
        let internal = [(OFFSETS_TOPIC, transacts || has_groups), (TRANSACTIONS_TOPIC, transacts)]
            .into_iter()
            .filter(|(_, is_used)| *is_used)
            .flat_map(|(topic, _)| partitions_of(topic, INTERNAL_PARTITIONS, plan.internal_in_sync_min))
            .collect();
        let groups = plan.has(Feature::Groups).then(Default::default);
        let auditor = plan.keyed.map(|_| Rc::new(Auditor::new(plan, &keyed)));
        let share_group = plan.has(Feature::ShareGroups).then(|| {
            let history = auditor.as_ref().map(|auditor| auditor.history.clone());
            ShareGroup::new(plan, [&plain[..], &keyed[..]].concat(), history)
        });
        let streams_group = plan.has(Feature::StreamsGroups).then(|| Rc::new(StreamsGroup::new(plan)));
        let memory_load = plan.has(Feature::MemoryLimits).then(|| Rc::new(MemoryLoad::new(plan, &plain)));
        let tiering = plan.tiering.as_ref().map(|tiering| {
            let shared = plain.iter().chain(&keyed).chain(share_group.iter().map(ShareGroup::expiring));
            let history = auditor.as_ref().map(|auditor| auditor.history.clone());
            Rc::new(TieringWorkload::new(
                (plan, tiering),
                brokers.clone(),
                shared.cloned().collect(),
                history,
            ))
        });
        Workload {
            tiering,
            memory_load,
            brokers,
            plain,
            keyed,
            internal,
            producers,
            probes,
            groups,
            auditor,
            share_group,
            streams_group,
            group_operations: plan.has(Feature::GroupOperations).then(|| GroupOperations::new(plan)),
            telemetry: plan.has(Feature::Telemetry).then(|| Rc::new(TelemetryWorkload::new(plan.seed))),
        }
    }

    /// Stores the group settings, before the topics are created.
    pub(super) async fn configure_groups(&self) -> CheckResult {
        if let Some(operations) = &self.group_operations {
            operations.configure(&self.brokers).await?;
        }
        let Some(group) = &self.share_group else { return Ok(()) };
        group.configure(&self.brokers).await
    }

    /// Starts the clients. They run until the simulation ends.
    pub(super) fn start(&self, random: &mut Random) {
        let (brokers, world) = (&self.brokers, &self.brokers.world);
        for producer in self.producers.iter().chain(&self.probes) {
            world.spawn(producer.clone().run(brokers.clone(), random.split()));
        }
        world.spawn(consume(brokers.clone(), self.plain.clone(), random.split()));
        self.auditor.iter().for_each(|auditor| auditor.start(brokers, random));
        world.spawn(follow_log_ends(
            brokers.clone(),
            [self.plain.clone(), self.keyed.clone()],
            random.split(),
        ));
        self.share_group.iter().for_each(|group| group.start(brokers));
        self.streams_group.iter().for_each(|group| group.start(brokers));
        self.group_operations.iter().for_each(|operations| operations.start(brokers));
        self.memory_load.iter().for_each(|load| load.start(brokers));
        self.telemetry.iter().for_each(|telemetry| telemetry.start(brokers));
        self.tiering.iter().for_each(|tiering| tiering.start());
        if let Some((committer, members)) = self.groups.clone() {
            for number in 0..MEMBERS {
                world.spawn(members.clone().run(number, brokers.clone(), random.split()));
            }
            let (brokers, random) = (brokers.clone(), random.split());
            world.spawn(async move { committer.run(&brokers, random).await });
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Rc<Partition>> {
        self.user_partitions()
            .chain(&self.internal)
            .chain(self.share_group.iter().flat_map(ShareGroup::own_partitions))
            .chain(self.archive())
            .chain(self.bulk())
    }

    /// The tiered partition that fills small disks.
    fn bulk(&self) -> Option<&Rc<Partition>> {
        self.tiering.as_ref()?.bulk_partition()
    }

    /// The tiered partition whose records expire.
    fn archive(&self) -> Option<&Rc<Partition>> {
        self.tiering.as_ref().map(|tiering| tiering.archive())
    }

    pub(super) fn user_partitions(&self) -> impl Iterator<Item = &Rc<Partition>> {
        self.plain.iter().chain(&self.keyed)
    }

    pub(super) fn internal_partitions(&self) -> &[Rc<Partition>] {
        &self.internal
    }

    /// Picks a random partition of a user topic for an administrator's request.
    pub(super) fn draw_user_partition(&self, random: &mut Random) -> Rc<Partition> {
        if !self.keyed.is_empty() && random.coin() {
            return self.keyed[random.index(self.keyed.len())].clone();
        }
        // Usually pick a partition that a producer writes to.
        let written = self.producers.iter().map(|producer| &producer.partition);
        let any = &self.plain[random.index(self.plain.len())];
        let candidates: Vec<_> = written.chain([any]).filter(|partition| !partition.may_lose).collect();
        candidates[random.index(candidates.len())].clone()
    }

    /// Picks a random partition of any topic, including the internal topics.
    pub(super) fn draw_partition(&self, random: &mut Random) -> Rc<Partition> {
        if let Some(bulk) = self.bulk().filter(|_| random.index(4) == 0) {
            return bulk.clone();
        }
        if let Some(archive) = self.archive().filter(|_| random.index(6) == 0) {
            return archive.clone();
        }
        if self.internal.is_empty() || random.index(4) > 0 {
            return self.draw_user_partition(random);
        }
        self.internal[random.index(self.internal.len())].clone()
    }

    /// Picks a random partition that is being written to, usually from the topic `keyed`.
    pub(super) fn draw_busy_partition(&self, random: &mut Random) -> Rc<Partition> {
        if self.keyed.is_empty() || random.index(4) == 0 {
            return self.producers[0].partition.clone();
        }
        self.keyed[random.index(self.keyed.len())].clone()
    }

    /// Gives work to one producer and to the clients of the keyed topic.
    pub(super) fn send(&self, producer: usize, batches: u64) {
        self.producers[producer].ask(batches);
        self.share_group.iter().for_each(|group| group.send(batches));
        self.tiering.iter().for_each(|tiering| tiering.send(batches));
        self.auditor.iter().for_each(|auditor| auditor.ask());
    }

    /// Gives work to every client that writes.
    pub(super) fn send_everywhere(&self, batches: u64) {
        self.producers.iter().for_each(|producer| producer.ask(batches));
        self.probes.iter().for_each(|probe| probe.ask(1));
        self.tiering.iter().for_each(|tiering| tiering.send(batches));
        self.auditor.iter().for_each(|auditor| auditor.ask());
    }

    pub(super) fn rejoin(&self, member: usize) {
        self.groups.iter().for_each(|(_, members)| members.rejoin(member));
    }

    /// Deletes some of the records that a consumer has read.
    pub(super) async fn delete_records(&self, partition: &Partition, random: &mut Random) -> CheckResult {
        let limit = match &self.auditor {
            Some(auditor) if partition.topic == TOPIC => auditor.deletable(partition.index as usize),
            _ => partition.ledger.borrow().consumed_end(),
        };
        delete(&self.brokers, partition, limit, random).await
    }

    /// Checks that every partition in `plain` with enough in-sync replicas has acknowledged the batch of its probe
    /// producer.
    pub(super) fn check_probes(&self) -> CheckResult {
        let mut due = self
            .plain
            .iter()
            .zip(&self.probes)
            .filter(|(partition, _)| is_writable(&self.brokers, partition));
        due.find_map(|(_, probe)| probe.is_behind()).map_or(Ok(()), Err)
    }

    /// Checks that all clients have finished their work.
    pub(super) fn check_finished(&self) -> CheckResult {
        let behind = self.producers.iter().chain(&self.probes).find_map(|producer| producer.is_behind());
        let behind = behind.or_else(|| self.auditor.as_ref()?.is_behind());
        let behind = behind.or_else(|| self.streams_group.as_ref()?.is_behind(&self.brokers));
        let behind = behind.or_else(|| self.group_operations.as_ref()?.is_behind());
        let behind = behind.or_else(|| self.memory_load.as_ref()?.is_behind());
        let behind = behind.or_else(|| self.telemetry.as_ref()?.is_behind(&self.brokers));
        let behind = behind.or_else(|| self.tiering.as_ref()?.is_behind());
        behind.or_else(|| self.groups.as_ref()?.1.is_behind(&self.brokers)).map_or(Ok(()), Err)
    }

    /// Compares every replica and the committed offsets with the responses that clients received.
    pub(super) async fn verify(&self, random: &mut Random) -> CheckResult {
        let brokers = &*self.brokers;
        for partition in self.plain.iter().chain(self.archive()) {
            check_replicas(brokers, partition, random).await?;
        }
        if let Some(auditor) = &self.auditor {
            auditor.check(brokers, random).await?;
        }
        if let Some((committer, _)) = &self.groups {
            committer.check(brokers, random.split()).await?;
        }
        if let Some(group) = &self.share_group {
            group.check(brokers).await?;
        }
        for partition in &self.internal {
            read_replicas(brokers, partition, random).await.map_err(|error| partition.told(&error))?;
        }
        Ok(())
    }
}
