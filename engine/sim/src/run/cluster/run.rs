//! Executes a cluster plan: bootstraps the cluster, performs the actions, ends all faults, and checks liveness and
//! safety.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::Site;
use metadata::{Image, PartitionState};
use sim_machine::random::Random;
use sim_machine::sites;
use sim_machine::universe::Universe;

use super::admin::{check_creation_without, create_first, create_internal, create_late, set_flush_messages};
use super::brokers::{BROKERS, Brokers, id};
use super::features::Feature;
use super::invariants::{check_high_watermarks, check_stabilized, note_losses};
use super::ledger::{Partition, batches};
use super::log_dirs::{check_directories_online, check_single_copy, images_agree, move_replicas};
use super::machines::Machines;
use super::overload::Load;
use super::plan::{Act, Plan, Shutdown, Tampering};
use super::read_back::check_last_copies;
use super::reassigner::{diverge, maintain_leader, move_to_cores, reassign, rotate_leader};
use super::slow_links::FAST;
use super::workload::Workload;
use crate::bucket::SimBucket;
use crate::run::Outcome;
use crate::run::act_selection::ActSelection;
use crate::run::topic::CheckResult;

/// The time within which a cluster must stabilize after all faults end.
pub const REST: Duration = Duration::from_secs(30);

/// The time within which a follower must be in sync after its probation.
const REJOIN: Duration = Duration::from_secs(5);

/// How often a condition is polled.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The number of batches that each producer sends after all faults end.
pub(super) const LAST_BATCHES: u64 = 30;

/// The index of the clients' machine.
const CLIENTS: usize = BROKERS;

pub(super) fn run(plan: &Plan, keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let universe = Universe::new(plan.seed ^ 0xc1, BROKERS + 1);
    universe.pass(plan.uptime);
    let mut run = Run::new(plan, &universe, printed);
    let brokers = run.brokers.clone();
    let result = run.bootstrap().and_then(|()| run.inject(keep)).and_then(|()| run.finish());
    (0..brokers.count).for_each(|broker| brokers.count_journal(broker, false));
    let mut story = *brokers.story.borrow();
    story.adopted += brokers.adopted();
    story.slow_requests += brokers.client_link.requests.get();
    if let Some(counters) = brokers.bucket.as_ref().map(SimBucket::counters) {
        story.objects_deleted += counters.segments_deleted;
        story.bucket_faults += counters.failed + counters.late + counters.corrupted;
    }
    let hash = universe.trace_hash() ^ story.acknowledged.rotate_left(20) ^ story.read.rotate_left(40);
    Outcome { failure: brokers.failure().or(result.err()), story, hash }
}

/// The names of the directories in `set-aside/`, each with its broker.
pub(super) type SetAsideEntries = BTreeSet<(usize, String)>;

pub(super) struct Run<'a> {
    pub(super) plan: &'a Plan,
    pub(super) universe: &'a Universe,
    pub(super) brokers: Rc<Brokers>,
    pub(super) machines: Machines<'a>,
    pub(super) workload: Rc<Workload>,
    /// When the run began. No fault is older.
    began: Duration,
    /// The metadata images seen so far, keyed by the index of their last log entry. All brokers must have the same
    /// image at the same index.
    images: BTreeMap<u64, Image>,
    /// The last observed state of each of the workload's partitions.
    states: BTreeMap<usize, PartitionState>,
    /// During a clean restart, the earlier set-aside entries, and the earlier leader epoch of the partition that allows
    /// unclean elections.
    pub(super) before_restart: Option<(SetAsideEntries, Option<i32>)>,
    /// The producers of the overload in progress.
    pub(super) loads: Vec<Rc<Load>>,
}

impl<'a> Run<'a> {
    pub(super) fn new(plan: &'a Plan, universe: &'a Universe, printed: bool) -> Run<'a> {
        let count = plan.first + usize::from(plan.joins_at.is_some());
        let bucket = plan.tiering.map(|tiering| {
            let bucket = SimBucket::new(tiering.seed, universe.machine(CLIENTS));
            if tiering.seed & 1 == 1 {
                bucket.ignore_checksums();
            }
            bucket
        });
        let brokers = Rc::new(Brokers::new(universe.machine(CLIENTS).clone(), count, bucket, printed));
        brokers.trace(|| format!("{:?}", Plan { ops: Vec::new(), ..plan.clone() }));

        Run {
            plan,
            universe,
            machines: Machines::new(plan, universe, brokers.clone()),
            workload: Rc::new(Workload::new(plan, brokers.clone(), &mut universe.random(Random::split))),
            brokers,
            began: universe.now(),
            images: BTreeMap::new(),
            states: BTreeMap::new(),
            before_restart: None,
            loads: Vec::new(),
        }
    }

    /// Forms the cluster, creates the topics and starts the clients.
    pub(super) fn bootstrap(&mut self) -> CheckResult {
        let plan = self.plan;
        (0..plan.first).for_each(|broker| self.machines.start_after(broker, 0));
        self.until("the cluster did not form", |run| run.check_serving(0..plan.first))?;
        let mut topics = plan.topics.clone();
        if let Some(late) = topics.pop_if(|_| plan.joins_at.is_some()) {
            let (brokers, random) = (self.brokers.clone(), self.universe.random(Random::split));
            let name = format!("t{}", topics.len());
            self.brokers.world.spawn(async move { create_late(&brokers, &name, late, random).await });
        }
        let (owned, workload) = (plan.clone(), self.workload.clone());
        self.call(async move |brokers, random| {
            workload.configure_groups().await?;
            create_first(brokers, &owned, &topics, random.split()).await
        })?;
        if let Some(tiering) = self.workload.tiering.clone() {
            self.call(async move |_, _| tiering.configure().await)?;
        }
        let (brokers, workload, random) =
            (self.brokers.clone(), self.workload.clone(), self.universe.random(Random::split));
        self.brokers
            .world
            .spawn(async move { create_internal(&brokers, workload.internal_partitions(), random).await });
        self.workload.start(&mut self.universe.random(Random::split));
        if let Some(victim) = plan.victim {
            // Wait for redundancy first. The broker whose data the run destroys must never hold the only copy of the
            // metadata or of an internal topic's partition.
            self.until("the cluster is not redundant", |run| {
                run.check_voters()?;
                run.check_created(run.workload.internal_partitions().iter())
            })?;
            self.pass(POLL_INTERVAL)?;
            self.machines.back_up(victim);
        }
        Ok(())
    }

    fn inject(&mut self, keep: Option<&ActSelection>) -> CheckResult {
        let plan = self.plan;
        if let Some(overload) = plan.overload.filter(|overload| overload.ends_at.is_some()) {
            self.overload(overload)?;
        }

        self.start_network_faults();
        for (number, op) in plan.ops.iter().enumerate() {
            self.pass(op.after)?;
            if plan.overload.is_some_and(|overload| overload.ends_at == Some(number)) {
                self.end_overload();
                self.start_network_faults();
            }
            if plan.joins_at == Some(number) {
                self.machines.start_after(plan.first, 0);
            }
            if keep.is_none_or(|keep| keep.acts.contains(&number)) {
                self.brokers.trace(|| format!("{number}: {:?}", op.act));
                self.act(op.act, keep.is_some_and(|keep| keep.plain.contains(&number)))?;
            }
        }
        Ok(())
    }

    /// Ends the faults, runs the closing scenarios and reads everything back.
    fn finish(&mut self) -> CheckResult {
        let plan = self.plan;
        self.heal();
        self.brokers.is_healed.set(true);
        self.until("the cluster did not recover", |run| {
            run.check_requests_completed()?;
            run.check_created(run.workload.partitions())?;
            run.workload
                .partitions()
                .try_for_each(|partition| check_directories_online(&run.brokers, partition))?;
            run.check_voters()
        })?;
        self.recover_unaided()?;
        if let Some(tiering) = self.workload.tiering.clone() {
            self.call(async move |_, _| tiering.finish().await)?;
        }
        if let Some(absent) = plan.absent {
            self.brokers.trace(|| format!("all is healed, but machine {absent} is down"));
            self.machines.stop(absent, Shutdown::Kill);
            self.come_to_rest(Some(absent))?;
            self.call(async move |brokers, random| check_creation_without(brokers, absent, random).await)?;
            self.machines.start_after(absent, 0);
        }
        self.brokers.trace(|| "all is healed".to_owned());
        self.come_to_rest(None)?;
        self.brokers.tampered.set(None);
        if let Some(overload) = plan.overload {
            if overload.ends_at.is_none() {
                self.overload(overload)?;
                self.end_overload();
                self.come_to_rest(None)?;
            }
            self.until("the cluster did not recover from overload", Run::check_isrs_full)?;
        }
        if let Some(restart) = plan.clean_restart {
            self.restart_cleanly(restart)?;
        }
        if let Some(ruin) = plan.ruin {
            self.force_unclean_election(ruin)?;
            self.come_to_rest(None)?;
        }
        if plan.has(Feature::Durability) && plan.has(Feature::Outages) {
            self.make_durable_and_cut_power()?;
            self.come_to_rest(None)?;
        }
        if let Some(broker) = plan.unmounted {
            self.start_unmounted(broker)?;
            self.come_to_rest(None)?;
        }
        self.verify()?;
        // Skip this check if the run destroys a broker's data, because that can itself destroy the last copy of a
        // record.
        if plan.victim.is_none() {
            self.verify_last_copies()?;
        }
        if let Some(tiering) = self.workload.tiering.clone() {
            self.until("tiered storage did not catch up", |_| tiering.check_settled())?;
        }
        if let Some(exchange) = plan.exchange {
            self.exchange(exchange);
            self.come_to_rest(None)?;
            self.verify()?;
        }
        Ok(())
    }

    pub(super) fn verify(&self) -> CheckResult {
        self.brokers.trace(|| "reading every replica".to_owned());
        // Thousands of small blocks are read one at a time, and all other clients keep running meanwhile.
        self.brokers.bucket.iter().for_each(|bucket| bucket.faults(|faults| faults.latency_us = 1..100));
        let workload = self.workload.clone();
        self.call(async move |_, random| workload.verify(random).await)
    }

    fn verify_last_copies(&self) -> CheckResult {
        for partition in self.workload.partitions().filter(|partition| partition.may_lose) {
            let disks = (0..self.brokers.count).flat_map(|broker| self.machines.disks(broker));
            let files = disks.flat_map(|disk| {
                disk.visible_files(|name| name.starts_with("set-aside/") && name.ends_with(".log"))
            });
            let set_aside: Vec<_> = files.flat_map(|(_, bytes)| batches(&bytes)).collect();
            let partition = partition.clone();
            self.call(async move |brokers, random| {
                check_last_copies(brokers, &partition, &set_aside, random)
                    .await
                    .map_err(|error| partition.told(&error))
            })?;
        }
        Ok(())
    }

    pub(super) fn act(&mut self, act: Act, plain: bool) -> CheckResult {
        let (plan, workload) = (self.plan, self.workload.clone());
        match act {
            Act::Send { producer, batches } => workload.send(producer, batches),
            Act::Rejoin { member } => workload.rejoin(member),
            Act::Delete { draw } => {
                self.administer(draw, Workload::draw_user_partition, async move |_, partition, random| {
                    workload.delete_records(partition, random).await
                });
            }
            Act::Reassign { draw } => {
                // The joining broker is left out, because it may lose its disk.
                let replicas = (if plan.victim.is_some() { 2 } else { 1 })..=plan.first;
                self.administer(draw, Workload::draw_partition, async move |brokers, partition, random| {
                    reassign(brokers, replicas, partition, random).await
                });
            }
            Act::MoveReplicas { draw } => {
                workload.send_everywhere(2);
                self.administer(draw, Workload::draw_partition, move_replicas);
            }
            Act::MoveToCores { draw } => {
                workload.send_everywhere(2);
                self.administer(draw, Workload::draw_partition, move_to_cores);
            }
            Act::AddDisk { broker, how } => self.machines.add_disk(broker, how),
            Act::FailDisk { broker, restarts } => self.machines.fail_disk(broker, restarts),
            Act::RotateLeader { draw } => self.administer(draw, Workload::draw_partition, rotate_leader),
            Act::Maintenance { draw } => self.administer(draw, Workload::draw_partition, maintain_leader),
            Act::Diverge { draw } => {
                let (net, transacts) = (self.universe.net().clone(), plan.has(Feature::Transactions));
                self.administer(
                    draw,
                    Workload::draw_busy_partition,
                    async move |brokers, partition, random| {
                        if transacts {
                            workload.send(0, 1);
                            brokers.run_with_timeout(brokers.transaction_ended.wait()).await;
                        }
                        workload.send_everywhere(1);
                        diverge(brokers, &net, partition, random).await
                    },
                );
            }
            Act::SetDurability { flush_messages, draw } => {
                self.administer(
                    draw,
                    Workload::draw_user_partition,
                    async move |brokers, partition, random| {
                        set_flush_messages(brokers, partition, flush_messages, random).await.map(drop)
                    },
                );
            }
            Act::Block { from, to } => self.universe.net().block(from, to, true),
            Act::Part { a, b } => self.machines.cut_link(a, b),
            Act::ClosePort { broker } => self.universe.net().close_port(broker, true),
            Act::Isolate { broker } => self.machines.isolate(broker),
            Act::Tiering(act) => workload.tiering.iter().for_each(|tiering| tiering.act(act)),
            Act::Heal => self.machines.heal(),
            Act::Freeze { broker, ms } => self.universe.freeze(broker, Duration::from_millis(ms)),
            Act::HangShard { broker, draw, ms } => self.machines.hang_shard(broker, draw, ms),
            Act::DropLargePackets { broker, inbound, outbound } => {
                self.machines.drop_large_packets(broker, inbound, outbound);
            }
            // Ignore disk errors on a stopped broker, because the single-machine simulations already test starting on
            // a failing disk.
            Act::Ail { broker, .. } if !self.brokers.serves(broker) => {}
            Act::Ail { broker, eio_ppm, late_ms } => self.machines.draw_disk(broker).faults(|faults| {
                (faults.eio_ppm, faults.flushes_late) = (eio_ppm, Duration::from_millis(late_ms));
            }),
            Act::Fill { broker, free_bytes } => self.machines.fill(broker, free_bytes),
            Act::StrandReplica { broker, fills } => self.strand_replica(broker, fills)?,
            Act::Jump { broker, ms } => self.universe.machine(broker).jump(ms),
            Act::Stop { broker, how, down_ms } => {
                self.machines.stop(broker, if plain { Shutdown::Kill } else { how });
                self.machines.start_after(broker, down_ms);
            }
            Act::Outage { how, down_ms } => {
                (0..self.brokers.count).for_each(|broker| self.machines.stop(broker, how));
                self.start_all_within(down_ms);
            }
            Act::BackUp { broker, stops } => {
                if stops {
                    self.machines.stop(broker, Shutdown::Clean);
                    self.machines.start_after(broker, 0);
                }
                self.machines.back_up(broker);
            }
            Act::OfflineCorruption { broker, how, draw } => {
                self.brokers.tampered.set(Some(broker));
                self.machines.corrupt(
                    broker,
                    how,
                    |name| name.starts_with("topics/"),
                    &mut Random::new(draw),
                );
            }
            Act::Tamper { broker, tampering, how, outage, down_ms } => {
                // End the other faults first. The data loss can be detected only through a reachable broker that has
                // recorded a later state.
                self.heal();
                self.until_metadata_is_replicated()?;
                let stopped = if outage { 0..self.brokers.count } else { broker..broker + 1 };
                stopped.for_each(|broker| self.machines.stop(broker, how));
                self.brokers.tampered.set(Some(broker));
                match tampering {
                    Tampering::ReplaceLogDir => self.machines.replace_log_dir(broker),
                    Tampering::RollBack => self.machines.roll_back(broker),
                    Tampering::Corrupt { how, draw } => {
                        self.machines.corrupt(broker, how, |_| true, &mut Random::new(draw));
                    }
                }
                self.start_all_within(down_ms);
                self.until_metadata_is_replicated()?;
                self.start_network_faults();
            }
        }
        Ok(())
    }

    /// Runs a client to completion.
    pub(super) fn call(
        &self,
        client: impl AsyncFnOnce(&Brokers, &mut Random) -> CheckResult + 'static,
    ) -> CheckResult {
        let (brokers, mut random) = (self.brokers.clone(), self.universe.random(Random::split));
        self.universe.run_until(CLIENTS, async move { client(&brokers, &mut random).await })
    }

    /// Starts an administrator's request for a randomly drawn partition in the background.
    fn administer(
        &self,
        draw: u64,
        choose: fn(&Workload, &mut Random) -> Rc<Partition>,
        request: impl AsyncFnOnce(&Brokers, &Partition, &mut Random) -> CheckResult + 'static,
    ) {
        let (brokers, mut random) = (self.brokers.clone(), Random::new(draw));
        let partition = choose(&self.workload, &mut random);
        brokers.requests_in_flight.update(|count| count + 1);
        self.brokers.world.spawn(async move {
            if let Err(error) = request(&brokers, &partition, &mut random).await {
                brokers.fail(partition.told(&error));
            }
            brokers.requests_in_flight.update(|count| count - 1);
        });
    }

    fn start_all_within(&mut self, delay_ms_max: u64) {
        for broker in 0..self.brokers.count {
            self.machines.start_after(broker, self.universe.random(|r| r.within(0..delay_ms_max + 1)));
        }
    }

    fn start_network_faults(&self) {
        self.universe.net().faults(|faults| *faults = self.plan.faults.clone());
        self.plan.slow_links.iter().for_each(|links| links.start(self.universe.net(), &self.brokers));
    }

    pub(super) fn heal(&mut self) {
        self.end_overload();
        self.brokers.client_link.bytes_per_second.set(FAST);
        self.machines.heal();
        self.universe.net().heal();
        self.brokers.bucket.iter().for_each(SimBucket::heal);
        self.start_all_within(0);
    }

    /// Advances time, then checks the invariants that always hold.
    pub(super) fn pass(&mut self, time: Duration) -> CheckResult {
        self.machines.pass(time);
        if let Some(failure) = self.brokers.failure() {
            return Err(failure);
        }
        for broker in 0..BROKERS {
            let Some(known) = self.brokers.image(broker) else { continue };
            // Such an image is local. The one that follows the broker's correction is compared again.
            if self.brokers.has_uncommitted_cores(broker) {
                continue;
            }
            let same = self.images.entry(known.position().index).or_insert_with(|| known.clone());
            if !images_agree([same, &known]) {
                return Err(format!("broker {} knows other metadata than others did", id(broker).0));
            }
        }
        self.check_nothing_set_aside()?;
        self.workload.tiering.iter().try_for_each(|tiering| tiering.check())?;
        for (number, partition) in self.workload.partitions().enumerate() {
            let Some((key, state)) = self.brokers.partition(partition) else { continue };
            let before = self.states.insert(number, state.clone());
            if before.as_ref() != Some(&state) {
                self.brokers.trace(|| partition.told(&format!("{key} {state:?}")));
            }
            let mut story = self.brokers.story.borrow_mut();
            story.unclean += note_losses(&self.brokers, partition);
            check_high_watermarks(&self.brokers, partition)?;
            let Some(before) = before else { continue };
            story.failovers +=
                u64::from(state.leader.zip(before.leader).is_some_and(|(new, old)| new != old));
            story.joined += u64::from(state.isr.len() > before.isr.len());
            story.reassigned += u64::from(state.reassignment.is_none() && state.replicas != before.replicas);
        }
        Ok(())
    }

    /// Polls until `check` passes, for at most [`REST`], or until a recovered follower has served its probation.
    pub(super) fn until(&mut self, failure: &str, check: impl Fn(&Self) -> CheckResult) -> CheckResult {
        let mut deadline = self.universe.now() + REST;

        // A probation takes as long as an intermittent sickness has lasted, which must end by the first deadline.
        let sickness_max = deadline - self.began;
        let probation_deadline = deadline + sickness_max;

        while let Err(reason) = check(self) {
            if self.universe.now() < probation_deadline && self.awaits_probation() {
                deadline = deadline.max(self.universe.now() + REJOIN);
            }

            if self.universe.now() >= deadline {
                self.machines.trace_small_disks();
                return Err(format!("{failure}: {reason}"));
            }

            if self.universe.now() + REST / 2 >= deadline {
                self.end_forced_disk_faults();
            }
            self.pass(POLL_INTERVAL)?;
        }
        Ok(())
    }

    fn awaits_probation(&self) -> bool {
        !self.brokers.has_full_disk()
            && self.workload.partitions().any(|partition| self.brokers.has_follower_on_probation(partition))
    }

    /// Disables the buggify sites that act as a lasting fault on this run's disks.
    fn end_forced_disk_faults(&self) {
        // Only backfill frees journal files.
        if self.plan.small_disks.is_some() {
            sites::disable(Site::HoldBackfill);
        }

        if self.plan.has(Feature::IopsLimits) {
            // Even idle shards take forced checkpoints several times per second, which can use up the IOPS limit.
            sites::disable(Site::CheckpointAtOnce);

            // A read without hints scans its segment from the start. While a follower copies a large segment, these
            // scans take most of the bandwidth of the leader's disk.
            sites::disable(Site::NoHint);
        }
    }

    pub(super) fn until_metadata_is_replicated(&mut self) -> CheckResult {
        self.until("the cluster did not recover", |run| {
            run.check_requests_completed()?;
            run.check_serving(0..run.brokers.count)?;
            run.check_voters()?;
            let newest = run.brokers.newest().map(|image| image.position());
            let lags = |broker: &usize| run.brokers.image(*broker).map(|image| image.position()) != newest;
            let lagging = (0..run.brokers.count).find(lags);
            lagging.map_or(Ok(()), |broker| Err(format!("broker {} has stale metadata", id(broker).0)))
        })
    }

    /// Checks liveness: with all brokers but `absent` running, replicas must rejoin the ISRs and partitions must
    /// accept writes.
    pub(super) fn come_to_rest(&mut self, absent: Option<usize>) -> CheckResult {
        self.workload.send_everywhere(LAST_BATCHES);
        self.until_at_rest(absent)
    }

    pub(super) fn until_at_rest(&mut self, absent: Option<usize>) -> CheckResult {
        self.pass(POLL_INTERVAL)?;
        self.until("not at rest", |run| {
            run.check_serving((0..run.brokers.count).filter(|broker| Some(*broker) != absent))?;
            run.workload
                .partitions()
                .try_for_each(|partition| check_stabilized(&run.brokers, partition, absent))?;
            for broker in (0..run.brokers.count).filter(|broker| Some(*broker) != absent) {
                let disks = run.machines.disks(broker);
                run.workload
                    .partitions()
                    .try_for_each(|partition| check_single_copy(&run.brokers, &disks, partition))?;
            }
            if absent.is_some() { run.workload.check_probes() } else { run.workload.check_finished() }
        })
    }

    pub(super) fn check_serving(&self, mut brokers: impl Iterator<Item = usize>) -> CheckResult {
        let down = brokers.find(|broker| !self.brokers.serves(*broker));
        down.map_or(Ok(()), |broker| Err(format!("broker {} does not serve", id(broker).0)))
    }

    fn check_requests_completed(&self) -> CheckResult {
        match self.brokers.requests_in_flight.get() {
            0 => Ok(()),
            count => Err(format!("{count} administrative requests are in flight")),
        }
    }

    pub(super) fn check_created<'p>(
        &self,
        mut partitions: impl Iterator<Item = &'p Rc<Partition>>,
    ) -> CheckResult {
        let missing = partitions.find(|partition| self.brokers.partition(partition).is_none());
        missing.map_or(Ok(()), |partition| Err(partition.told("the topic was not created")))
    }

    /// Checks that the quorum has as many voters as it started with, and at least three if the cluster has that many
    /// brokers.
    pub(super) fn check_voters(&self) -> CheckResult {
        let voters = self.plan.founders.max(if self.plan.first >= 3 { 3 } else { 1 });
        let is_complete = self.brokers.newest().is_some_and(|image| match image.voters() {
            Some(set) => !set.is_joint() && set.voters.len() == voters,
            None => self.plan.founders == voters,
        });
        if is_complete { Ok(()) } else { Err("too few brokers vote".to_owned()) }
    }
}
