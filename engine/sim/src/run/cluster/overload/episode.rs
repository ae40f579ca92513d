//! The overload of a random run. It starts in a healthy cluster, either before the faults or after the recovery from
//! them. In the first case, it continues into the first faults.

use std::time::Duration;

use sim_machine::{Random, sites};

use super::limit::Limit;
use super::load::{LoadShape, Pace};
use super::planned_change::PlannedChange;
use super::scenario::{STEPS_PER_CHECK, Scenario};
use super::sickness::{Sickness, check_recovered};
use crate::run::cluster::brokers::BROKERS;
use crate::run::cluster::features::Feature;
use crate::run::cluster::plan::{Act, PRODUCERS, Plan};
use crate::run::cluster::run::Run;
use crate::run::topic::CheckResult;

/// The duration of the checks, in seconds. Without backpressure, twice the capacity takes ten seconds to make a follower
/// lag by five.
const SECONDS: u64 = 12;

/// The load beside a sick broker, in bytes per second.
const SICK_RATE: u64 = 2 << 20;

/// The limit and the load of a run with [`Feature::Overload`].
#[derive(Clone, Copy, Debug)]
pub(in crate::run::cluster) struct OverloadPlan {
    /// If set, the overload precedes the faults, and ends before the action with this index.
    pub(in crate::run::cluster) ends_at: Option<usize>,
    limit: Limit,
    states_disk_limits: bool,
    /// The `acks=all` load as a multiple of the capacity.
    factor: u64,
    partitions_per_broker: usize,
    connections_per_partition: usize,
    request_bytes: usize,
    spans_partitions: bool,
    /// Whether another topic gets twice the capacity with `acks=1`.
    has_acks_one: bool,
    /// If set, one broker gets sick instead of all being limited. The number selects the broker.
    sick: Option<(usize, Sickness)>,
    /// What replaces a leader of the `acks=1` load after the checks.
    planned_change: PlannedChange,
}

impl OverloadPlan {
    pub(in crate::run::cluster) fn draw(plan: &Plan) -> OverloadPlan {
        let mut random = Feature::Overload.random(plan.seed ^ 0x10ad).split();
        // The rates are low, because a run's cost grows with its bytes.
        let limits = [
            Limit::Link(random.within(700_000..1_200_000)),
            Limit::DiskBandwidth(random.within(3_000_000..4_000_000)),
            Limit::Iops(random.within(250..400)),
            Limit::Cpu(random.within(1_000_000..1_800_000)),
        ];
        // Exhausted memory budgets are a fault, which lasts from the start of the run. Corruption can remain
        // undiscovered until its end.
        let is_early = (random.coin() || plan.has(Feature::Corruption)) && !plan.has(Feature::MemoryLimits);

        OverloadPlan {
            ends_at: is_early.then_some(random.index(plan.ops.len() / 2)),
            limit: limits[random.index(limits.len())],
            states_disk_limits: random.coin(),
            factor: random.within(2..11),
            partitions_per_broker: 1 + random.index(3),
            connections_per_partition: 1 << random.index(3),
            request_bytes: 8 << 10 << random.index(4),
            spans_partitions: random.coin(),
            has_acks_one: random.index(4) < 2,
            sick: (is_early && random.index(3) == 0)
                .then(|| (random.index(BROKERS), Sickness::ALL[random.index(Sickness::ALL.len())])),
            planned_change: PlannedChange::ALL[random.index(PlannedChange::ALL.len())],
        }
    }
}

impl Run<'_> {
    /// Overloads a healthy cluster while the other workloads run. The load stays on until [`Run::end_overload`].
    pub(in crate::run::cluster) fn overload(&mut self, plan: OverloadPlan) -> CheckResult {
        (0..BROKERS).for_each(|broker| self.universe.machine(broker).check_every(STEPS_PER_CHECK));
        let mut scenario = Scenario::new(self)?;
        let partitions = plan.partitions_per_broker * scenario.brokers;
        let capacity = plan.limit.capacity(scenario.brokers);
        let acks_all = LoadShape {
            topic: "heavy",
            acks: -1,
            connections: plan.connections_per_partition * partitions,
            request_bytes: plan.request_bytes,
            spans_partitions: plan.spans_partitions,
            pace: Pace::Open(plan.factor * capacity),
        };
        if let Some((broker, sickness)) = plan.sick {
            let shape = LoadShape { pace: Pace::Open(SICK_RATE), ..acks_all };
            return scenario.run_with_sick_broker(broker % scenario.brokers, sickness, shape);
        }

        let acks_one =
            LoadShape { topic: "heavy-acks-1", acks: 1, pace: Pace::Open(2 * capacity), ..acks_all };
        let shapes = &[acks_all, acks_one][..1 + usize::from(plan.has_acks_one)];
        shapes.iter().try_for_each(|shape| scenario.create(shape.topic, partitions))?;
        shapes.iter().try_for_each(|shape| scenario.run.until_topic_is_known(shape.topic))?;

        scenario.run.brokers.trace(|| format!("{plan:?}"));
        scenario.states_disk_limits = plan.states_disk_limits;
        scenario.limit_all(plan.limit);
        let loads: Vec<_> = shapes.iter().map(|shape| scenario.produce(*shape)).collect();

        // Forced segment rolls, trims and checkpoints multiply the I/O, so on a limited disk they are a fault.
        sites::suspend(plan.limit.disk_cap().is_some());
        scenario.begin_checks();
        scenario.pass_with_harmless_acts(SECONDS)?;

        let mut result = scenario.end_checks();
        if let (Ok(()), [_, acks_one]) = (&result, &loads[..]) {
            result = scenario.replace_leader(acks_one, plan.planned_change);
        }
        sites::suspend(false);

        scenario.run.brokers.story.borrow_mut().overloads += 1;
        result.map_err(|error| format!("{error} ({:?}; {scenario})", plan.limit))
    }

    /// Loads are routed by the newest metadata, which a broker that needs a snapshot gets late.
    fn until_topic_is_known(&mut self, topic: &str) -> CheckResult {
        self.until("a new topic did not reach every broker", |run| {
            let lacks_topic =
                |broker: &usize| run.brokers.image(*broker).is_some_and(|image| image.topic(topic).is_none());
            let lagging = (0..BROKERS).find(lacks_topic);
            lagging.map_or(Ok(()), |broker| Err(format!("machine {broker} does not know {topic}")))
        })
    }

    /// Stops the loads, if there are any, and lifts their limits.
    pub(in crate::run::cluster) fn end_overload(&mut self) {
        if self.loads.is_empty() {
            return;
        }

        self.brokers.trace(|| "the overload ends".to_owned());
        self.loads.drain(..).for_each(|load| load.stop());
        self.universe.net().lift_bandwidth_limits();
        for broker in 0..BROKERS {
            self.universe.machine(broker).limit_cpu(None);
            self.universe.machine(broker).check_every(1);
            self.machines.limit_disks(broker, None);
            self.machines.delay_writes(broker, Duration::ZERO);
        }
    }

    /// Checks every topic, including those that the other workloads do not know.
    pub(in crate::run::cluster) fn check_isrs_full(&self) -> CheckResult {
        let image = self.brokers.newest().ok_or("no broker serves")?;
        for topic in image.topics() {
            if let Some((key, state)) =
                topic.keyed().find(|(_, state)| state.isr.len() < state.replicas.len())
            {
                return Err(format!("the ISR of {}-{} is {:?}", topic.name, key.index, state.isr));
            }
        }
        Ok(())
    }
}

impl Scenario<'_, '_> {
    /// The other brokers usually carry the whole load, so the sick one is killed for comparison only if they do not.
    fn run_with_sick_broker(&mut self, broker: usize, sickness: Sickness, shape: LoadShape) -> CheckResult {
        self.create(shape.topic, shape.connections.min(3 * self.brokers))?;
        let load = self.produce(shape);
        let healthy = self.measure(&load)?;

        self.sicken(broker, sickness, healthy);
        let sick = self.recovered_throughput(&load)?;
        self.run.brokers.story.borrow_mut().overloads += 1;
        if check_recovered(sickness, sick, healthy).is_ok() {
            return Ok(());
        }

        self.kill(broker);
        let dead = self.recovered_throughput(&load)?;
        self.start(broker);
        self.run
            .brokers
            .trace(|| format!("bytes per second when healthy, sick and dead: {:?}", [healthy, sick, dead]));
        check_recovered(sickness, sick, dead).map_err(|error| format!("{error} ({self})"))
    }

    fn pass_with_harmless_acts(&mut self, seconds: u64) -> CheckResult {
        for _ in 0..seconds {
            let act = self.universe().random(|random| draw_harmless_act(self.run.plan, random));
            self.run.act(act, false)?;
            self.pass(Duration::from_secs(1))?;
            self.run.brokers.trace(|| self.to_string());
        }
        Ok(())
    }
}

/// Draws an action that is not a fault.
fn draw_harmless_act(plan: &Plan, random: &mut Random) -> Act {
    match random.index(6) {
        0 if plan.has(Feature::CoreMoves) => Act::MoveToCores { draw: random.bits() },
        1 if plan.has(Feature::DeleteRecords) => Act::Delete { draw: random.bits() },
        _ => Act::Send { producer: random.index(PRODUCERS), batches: random.within(1..6) },
    }
}
