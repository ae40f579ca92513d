//! The steps of an overload, for both random runs and scripted tests.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use base::CoreId;
use cluster::flow::Slowdown;
use metadata::{Image, PartitionState};
use sim_machine::{Random, Universe};
use wire::{ApiKey, Message, Reader};

use super::limit::{Limit, REPLICAS};
use super::load::{Load, LoadShape};
use super::monitor::Monitor;
use super::probes::{self, HEARTBEAT_MS, PROBE, SESSION_MS};
use crate::run::cluster::admin::{assigned, config, create, set_group_configs};
use crate::run::cluster::brokers::{BROKERS, id};
use crate::run::cluster::features::{Feature, FeatureOverrides};
use crate::run::cluster::plan::{Plan, Shutdown};
use crate::run::cluster::reassigner::set_maintenance;
use crate::run::cluster::run::{POLL_INTERVAL, Run};
use crate::run::topic::CheckResult;

/// Checking every core and all its waiting requests after every step would take most of the time under load.
pub(super) const STEPS_PER_CHECK: u64 = 61;

/// The resolution of [`Scenario::wait_for`].
const WAIT_STEP: Duration = Duration::from_millis(50);

/// Runs `steps` on a cluster of `brokers` brokers with `cores` cores each, and prints the figures of its loads.
///
/// # Panics
/// If a step fails.
pub fn script(
    seed: u64,
    brokers: usize,
    cores: u64,
    steps: &mut dyn FnMut(&mut Scenario<'_, '_>) -> CheckResult,
) {
    let mut plan = Plan::with(seed, &FeatureOverrides::only(&[Feature::Overload]));
    (plan.first, plan.founders, plan.cores_min, plan.cores_max) = (brokers, REPLICAS, cores, cores);
    plan.topics.iter_mut().for_each(|topic| topic.replicas = REPLICAS as i16);

    let universe = Universe::new(seed, BROKERS + 1);
    (0..BROKERS).for_each(|machine| universe.machine(machine).check_every(STEPS_PER_CHECK));
    let mut run = Run::new(&plan, &universe, false);
    run.bootstrap().expect("the cluster forms");

    let mut scenario = Scenario::new(&mut run).expect("the cluster is healthy");
    let result = steps(&mut scenario);
    println!("{scenario}");
    result.unwrap_or_else(|error| panic!("{error}"));
}

/// A cluster that is being overloaded. Brokers are named by the index of their machine. A step returns an error if an
/// invariant is violated.
pub struct Scenario<'r, 'a> {
    pub(super) run: &'r mut Run<'a>,
    /// The number of brokers that were serving at the start.
    pub(super) brokers: usize,
    /// Whether brokers are told the limits that their disks get from now on.
    pub states_disk_limits: bool,
    /// The `min.insync.replicas` of the topics that are created from now on.
    pub min_isr: usize,
    monitor: Rc<Monitor>,
    /// The tasks of the monitor and the probes.
    checks: Vec<u64>,
}

impl<'r, 'a> Scenario<'r, 'a> {
    /// Waits until the cluster is healthy, and prepares the probes.
    pub(super) fn new(run: &'r mut Run<'a>) -> Result<Self, String> {
        run.until("the cluster is not ready for overload", |run| {
            run.check_voters()?;
            run.check_created(run.workload.internal_partitions().iter())?;
            run.check_isrs_full()
        })?;
        run.call(async |brokers, random| {
            let settings = [
                ("consumer.session.timeout.ms", SESSION_MS.to_string()),
                ("consumer.heartbeat.interval.ms", HEARTBEAT_MS.to_string()),
            ];
            set_group_configs(brokers, PROBE, &settings, random).await
        })?;

        let brokers = (0..BROKERS).filter(|broker| run.brokers.serves(*broker)).count();
        let mut scenario = Scenario {
            run,
            brokers,
            states_disk_limits: false,
            min_isr: 2,
            monitor: Rc::default(),
            checks: Vec::new(),
        };
        scenario.create(PROBE, 1)?;
        Ok(scenario)
    }

    /// Creates a topic whose leaders and followers are spread evenly, starting with broker 0.
    pub fn create(&mut self, topic: &'static str, partitions: usize) -> CheckResult {
        let replicas = |first| (first..first + REPLICAS).map(|broker| broker % self.brokers).collect();
        self.create_on(topic, (0..partitions).map(replicas).collect())
    }

    /// Creates a topic with the given replicas for each partition.
    pub fn create_on(&mut self, topic: &'static str, replicas: Vec<Vec<usize>>) -> CheckResult {
        self.create_via(0, topic, replicas)
    }

    /// Like [`Self::create_on`], but sends the request to `broker`.
    pub fn create_via(
        &mut self,
        broker: usize,
        topic: &'static str,
        replicas: Vec<Vec<usize>>,
    ) -> CheckResult {
        let min_isr = self.min_isr.to_string();
        self.run.call(async move |brokers, random| {
            let mut topic = assigned(topic, replicas);
            topic.configs.push(config("min.insync.replicas", &min_isr));
            create(brokers, &mut brokers.connect(broker, random).ok_or("the broker is down")?, vec![topic])
                .await
        })?;
        self.pass(2 * POLL_INTERVAL)
    }

    /// Gives all brokers the same limit.
    pub fn limit_all(&mut self, limit: Limit) {
        (0..self.brokers).for_each(|broker| self.limit(broker, limit));
        self.monitor.capacity.set(Some(limit.capacity(self.brokers)));

        let has_half_the_speed = |broker: &usize| {
            (0..self.brokers).any(|other| self.speed(other, limit) >= 2.0 * self.speed(*broker, limit))
        };
        let slower: Vec<_> = (0..self.brokers).filter(has_half_the_speed).map(id).collect();
        self.run.brokers.trace(|| format!("brokers with at most half the speed of another: {slower:?}"));
        self.monitor.slower_brokers.replace(slower);
    }

    /// A broker's speed as a multiple of `limit`.
    fn speed(&self, broker: usize, limit: Limit) -> f64 {
        match limit {
            Limit::Link(_) => 1.0,
            // A broker's cores share its CPU limit, and one core alone serves a partition.
            Limit::Cpu(_) => {
                1.0 / (0..).map_while(|index| self.run.brokers.core(broker, index)).count() as f64
            }
            // Each disk has the whole limit.
            Limit::DiskBandwidth(_) | Limit::Iops(_) => self.run.machines.disks(broker).len() as f64,
        }
    }

    /// Limits one broker, also across restarts.
    pub fn limit(&mut self, broker: usize, limit: Limit) {
        match limit {
            Limit::Link(rate) => self.universe().net().limit_bandwidth(broker, rate),
            Limit::Cpu(rate) => self.universe().machine(broker).limit_cpu(Some(rate)),
            Limit::DiskBandwidth(_) | Limit::Iops(_) => {
                self.run
                    .machines
                    .limit_disks(broker, limit.disk_cap().map(|cap| (cap, self.states_disk_limits)));
            }
        }
    }

    /// Starts producers.
    pub fn produce(&mut self, shape: LoadShape) -> Rc<Load> {
        let load = Load::start(&self.run.brokers, shape, &mut self.universe().random(Random::split));
        self.monitor.loads.borrow_mut().push(load.clone());
        self.run.loads.push(load.clone());
        load
    }

    /// Starts to check the [invariants](super) of a cluster without faults.
    pub fn begin_checks(&mut self) {
        let brokers = &self.run.brokers;
        for load in self.monitor.loads.borrow().iter() {
            load.errors.take();
            load.restart_measurement();
        }

        self.checks.push(brokers.world.spawn(self.monitor.clone().run(brokers.clone(), self.image())));
        self.checks.extend(probes::start(
            brokers,
            &self.monitor,
            &mut self.run.universe.random(Random::split),
        ));
    }

    /// Ends the checks, and returns the first violation of each invariant.
    pub fn end_checks(&mut self) -> CheckResult {
        self.checks.drain(..).for_each(|task| self.run.brokers.world.stop_task(task));
        let violations = self.monitor.take_violations();
        if violations.is_empty() { Ok(()) } else { Err(format!("overload: {}", violations.join("; "))) }
    }

    /// The mean time of the light requests of one API during the checks.
    #[must_use]
    pub fn mean_time(&self, api: ApiKey) -> Duration {
        let times = &self.monitor.request_times.borrow()[&format!("{api:?}")];
        times.iter().sum::<Duration>() / times.len() as u32
    }

    /// Advances time.
    pub fn pass(&mut self, time: Duration) -> CheckResult {
        self.run.pass(time)
    }

    /// Waits at most `limit` until every partition of a topic meets a condition, and returns the time that this took.
    pub fn wait_for(
        &mut self,
        topic: &str,
        limit: Duration,
        condition: &dyn Fn(&PartitionState) -> bool,
    ) -> Result<Duration, String> {
        let mut waited = Duration::ZERO;
        loop {
            let image = self.image();
            let mut partitions = image.topic(topic).ok_or("the topic does not exist")?.keyed();
            let Some((key, state)) = partitions.find(|(_, state)| !condition(state)) else {
                return Ok(waited);
            };
            if waited >= limit {
                let PartitionState { leader, isr, .. } = state;
                return Err(format!(
                    "after {limit:?}, {topic}-{} has leader {leader:?} and ISR {isr:?}",
                    key.index
                ));
            }

            self.pass(WAIT_STEP)?;
            waited += WAIT_STEP;
        }
    }

    /// Whether any broker is marked as slow.
    #[must_use]
    pub fn has_slow_broker(&self) -> bool {
        let mut cores = (0..BROKERS).filter_map(|broker| self.run.brokers.first_core(broker));
        cores.any(|core| core.replicas.is_slow(core.node.id, core.monotonic()))
    }

    /// The slowdowns that a broker would show to the operator.
    #[must_use]
    pub fn slowdowns(&self, broker: usize) -> Vec<Slowdown> {
        self.run.brokers.first_core(broker).map(|core| core.slowdowns()).unwrap_or_default()
    }

    /// The IDs of the data connections from all cores of one broker to a core of another.
    #[must_use]
    pub fn connections(&self, from: usize, (to, core): (usize, CoreId)) -> Vec<u64> {
        let cores = (0..).map_while(|index| self.run.brokers.core(from, index));
        cores.map(|own| own.peers.connection((id(to), core))).filter(|number| *number != 0).collect()
    }

    /// Kills a broker.
    pub fn kill(&mut self, broker: usize) {
        self.run.machines.stop(broker, Shutdown::Kill);
    }

    /// Begins or ends a broker's maintenance mode.
    pub fn set_maintenance(&mut self, broker: usize, is_on: bool) -> CheckResult {
        self.run.call(async move |brokers, random| {
            set_maintenance(brokers, id(broker), if is_on { "true" } else { "false" }, random).await;
            Ok(())
        })
    }

    /// Shuts a broker down cleanly.
    pub fn shut_down(&mut self, broker: usize) {
        self.run.machines.stop(broker, Shutdown::Clean);
    }

    /// Starts a broker that was killed.
    pub fn start(&mut self, broker: usize) {
        self.run.machines.start_after(broker, 0);
    }

    /// The active controller.
    #[must_use]
    pub fn controller(&self) -> Option<usize> {
        (0..BROKERS).find(|broker| {
            self.run.brokers.first_core(*broker).is_some_and(|core| core.metadata.leads_quorum())
        })
    }

    /// The machines and their network.
    #[must_use]
    pub fn universe(&self) -> &'a Universe {
        self.run.universe
    }

    /// The metadata that a broker has applied, if it is serving.
    #[must_use]
    pub fn image_of(&self, broker: usize) -> Option<Image> {
        self.run.brokers.first_core(broker).map(|core| core.catalog().image().clone())
    }

    /// The leader and leader epoch of each partition in a broker's Metadata response.
    pub fn advertised_leaders(&mut self, broker: usize, topic: &'static str) -> Vec<(i32, i32)> {
        const VERSION: i16 = 9;
        let leaders = Rc::new(Cell::new(Vec::new()));
        let result = leaders.clone();

        let asked = self.run.call(async move |brokers, random| {
            let mut connection = brokers.connect(broker, random).ok_or("the broker is down")?;
            let request = wire::metadata::Request { topics: None, ..Default::default() };
            let body = connection.call(VERSION, &request).await.map_err(|reason| format!("{reason:?}"))?;
            let response = wire::metadata::Response::decode(VERSION, &mut Reader::new(&body));

            let topics = response.map_err(|error| error.to_string())?.topics;
            let named = topics.iter().filter(|described| described.name.as_deref() == Some(topic));
            let partitions = named.flat_map(|described| &described.partitions);
            result.set(partitions.map(|partition| (partition.leader_id, partition.leader_epoch)).collect());
            Ok(())
        });
        asked.expect("the broker responds");
        leaders.take()
    }

    /// The newest metadata of any broker.
    #[must_use]
    pub fn image(&self) -> Image {
        self.run.brokers.newest().expect("the cluster has formed")
    }
}

impl fmt::Display for Scenario<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(capacity) = self.monitor.capacity.get() {
            write!(f, "capacity: at most {} KiB/s; ", capacity >> 10)?;
        }
        self.monitor.loads.borrow().iter().try_for_each(|load| write!(f, "{load}; "))?;

        let times = self.monitor.request_times.borrow();
        let slowest: BTreeMap<_, _> =
            times.iter().filter_map(|(api, times)| Some((api, times.iter().max()?))).collect();
        write!(f, "slowest light requests: {slowest:.1?}")
    }
}
