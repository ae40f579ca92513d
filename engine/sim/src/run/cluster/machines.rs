//! The brokers' machines: starts, stops, and faults of their disks and links.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::CoreId;
use base::io::DiskFault;
use cluster::peer::{ProtocolVersions, Secret};
use engine::node::PeerSetup;
use sim_machine::network::Net;
use sim_machine::random::Random;
use sim_machine::universe::Universe;
use sim_machine::world::World;
use sim_machine::{Corruption, DiskSnapshot, IoCap};
use storage::shard::DiskScheduler;
use uuid::Uuid;

use super::brokers::{BROKERS, Brokers, id};
use super::features::Feature;
use super::memory_limits;
use super::plan::{Plan, Shutdown};
use super::retry_time::{RETRIED_WITHIN, may_be_retrying};
use super::small_disks::{SmallDisks, uncounted_bytes};
use crate::node::{SimNode, setup, with_log_dirs};
use crate::run::backlog::has_left_backlog;
use crate::run::io_limits::IoLimitPlan;

/// The maximum number of log directories per broker.
const DISKS_MAX: usize = 3;

/// The pause before a broker that could not start is started again, as a service manager would do.
const RESTART_MS: u64 = 1_000;

const BALLAST: &str = "ballast";

/// The free space below which the server deletes the ballast file, with the default floor.
const RELEASE_BALLAST_BELOW: u64 = 16 << 20;

#[derive(Default)]
struct Machine {
    /// The time at which the stopped broker is scheduled to start.
    starts_at: Option<Duration>,
    /// Whether the broker's process exists. It may still be starting.
    is_running: bool,
    /// The unclean-shutdown flag that the server keeps in `node.json`. A start sets it and a clean shutdown clears
    /// it.
    unclean: bool,
    disks_replaced: u128,
    /// The number of cores of the last start, in all log directories.
    cores: u16,
    /// Whether other files fill one of the machine's disks.
    is_filled: bool,
    /// Whether other files have also taken the space that the broker reserves for its next or current start.
    lacks_reserve: Rc<Cell<bool>>,
    /// Set when the start has failed because of that.
    has_exited: Rc<Cell<bool>>,
    /// Set when the start has left a log directory offline because of that. The server restarts once space is freed.
    lacks_log_dir: Rc<Cell<bool>>,
    /// The time at which the machine's disk last stopped being full.
    full_until: Option<Duration>,
    /// The numbers of the machine's disks, starting with the metadata disk.
    disks: Vec<usize>,
    /// The highest disk number used so far.
    last_disk: usize,
    /// A disk that fails at every start until the faults are healed.
    missing_disk: Option<usize>,
    /// A snapshot of each disk by number, with the value of `unclean` at that time.
    backup: Option<(BTreeMap<usize, DiskSnapshot>, bool)>,
    /// The cap that replaces the plan's during an overload, and whether the broker knows it.
    disk_cap: Option<(IoCap, bool)>,
    /// The disks of the last start, with their schedulers.
    schedulers: Vec<(World, DiskScheduler)>,
}

pub(super) struct Machines<'a> {
    plan: &'a Plan,
    universe: &'a Universe,
    brokers: Rc<Brokers>,
    machines: [Machine; BROKERS],
}

impl<'a> Machines<'a> {
    pub(super) fn new(plan: &'a Plan, universe: &'a Universe, brokers: Rc<Brokers>) -> Machines<'a> {
        let machines = std::array::from_fn(|_| {
            let last_disk = usize::from(plan.has(Feature::LogDirs) && universe.random(|r| r.index(4)) > 0);
            Machine { disks: (0..=last_disk).collect(), last_disk, ..Machine::default() }
        });
        Machines { plan, universe, brokers, machines }
    }

    pub(super) fn disks(&self, broker: usize) -> Vec<World> {
        self.machines[broker].disks.iter().map(|disk| self.universe.machine(broker).log_dir(*disk)).collect()
    }

    pub(super) fn draw_disk(&self, broker: usize) -> World {
        let mut disks = self.disks(broker);
        let index = if disks.len() > 1 { self.universe.random(|r| r.index(disks.len())) } else { 0 };
        disks.swap_remove(index)
    }

    /// Restarts a broker with one more disk. The new disk is listed before the other data disks, which renumbers the
    /// cores that serve them.
    pub(super) fn add_disk(&mut self, broker: usize, how: Shutdown) {
        self.stop(broker, how);
        let machine = &mut self.machines[broker];
        if machine.disks.len() < DISKS_MAX {
            machine.last_disk += 1;
            machine.disks.insert(1, machine.last_disk);
        }
        self.start_after(broker, 0);
    }

    /// Makes a broker's last disk fail, unless that disk holds the metadata.
    pub(super) fn fail_disk(&mut self, broker: usize, restarts: bool) {
        let [_, .., disk] = self.machines[broker].disks[..] else { return };
        if restarts {
            self.machines[broker].missing_disk = Some(disk);
            self.stop(broker, Shutdown::Kill);
            self.start_after(broker, 0);
        } else if self.brokers.serves(broker) {
            self.universe.machine(broker).log_dir(disk).fail_disk();
        }
    }

    /// Replaces a stopped broker's last disk with an empty one, unless that disk holds the metadata.
    pub(super) fn replace_log_dir(&mut self, broker: usize) {
        let machine = &mut self.machines[broker];
        if let [_, .., disk] = &mut machine.disks[..] {
            machine.last_disk += 1;
            *disk = machine.last_disk;
        }
    }

    /// Schedules the start of a broker, unless it is running.
    pub(super) fn start_after(&mut self, broker: usize, delay_ms: u64) {
        let machine = &mut self.machines[broker];
        machine.starts_at =
            (!machine.is_running).then(|| self.universe.now() + Duration::from_millis(delay_ms));
    }

    /// Advances time and starts the brokers that are due.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.universe.now() + time;
        for broker in 0..BROKERS {
            if !self.machines[broker].is_filled {
                self.reset_capacity(broker);
            }
            let machine = &self.machines[broker];
            if machine.has_exited.get() || machine.lacks_log_dir.get() && self.brokers.is_healed.get() {
                self.stop_exactly(broker, Shutdown::Kill);
                self.start_after(broker, RESTART_MS);
            }
        }
        loop {
            let due =
                (0..BROKERS).filter_map(|broker| Some((self.machines[broker].starts_at?, broker))).min();
            let Some((at, broker)) = due.filter(|(at, _)| *at <= end) else { break };
            self.universe.pass(at.saturating_sub(self.universe.now()));
            self.start(broker);
        }
        self.universe.pass(end.saturating_sub(self.universe.now()));
    }

    fn start(&mut self, broker: usize) {
        self.release_ballast(broker);
        self.machines[broker].lacks_reserve.set(self.lacks_reserve(broker));
        self.brokers.story.borrow_mut().full_disk_starts += u64::from(self.machines[broker].is_filled);
        let (plan, machine) = (self.plan, &mut self.machines[broker]);
        (machine.starts_at, machine.is_running) = (None, true);
        let cores = self.universe.random(|r| r.within(plan.cores_min..plan.cores_max + 1));
        let cores = plan.small_disks.map_or(cores, |disks| disks.cores) as u16;
        self.brokers.trace(|| format!("machine {broker} starts broker {} on {cores} cores", id(broker).0));
        let mut settings = plan.broker_settings();
        settings.push(("node.id", id(broker).0.to_string()));
        if plan.has(Feature::RecordCache) && broker.is_multiple_of(2) {
            // With this setting, the broker also caches the records that it writes as a follower.
            let selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
            settings.push(("replica.selector.class", selector.to_owned()));
        }
        let settings: Vec<_> = settings.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let mut setup = setup(cores, &settings);
        plan.backlog.draw_limit(self.universe.machine(broker)).apply_to_broker(&mut setup);
        plan.slow_links.iter().for_each(|links| links.shrink_buffers(&mut setup.sizes));
        if plan.has(Feature::MemoryLimits) {
            memory_limits::shrink_budgets(&mut setup.sizes, plan.seed);
            super::shared_budgets::contend(self.universe.machine(broker), &mut setup, &self.brokers);
            setup.sizes.fetch_bytes = super::freshness::SMALL_FETCH_BUDGET_BYTES;
        }
        if let Some(tiering) = &plan.tiering {
            setup.sizes.tiering = tiering.sizes;
        }
        if plan.small_disks.is_some() {
            SmallDisks::shrink_journals(&mut setup.sizes);
        }
        for &number in &machine.disks {
            let disk = self.universe.machine(broker).log_dir(number);
            disk.faults(|faults| faults.write_cap = plan.backlog.write_cap);
            if plan.has(Feature::RecordCache) {
                crate::run::cache::enable(&disk, plan.seed % 2 == 0);
            }
            if machine.missing_disk == Some(number) {
                disk.fail_disk();
            }
        }
        setup.directory = Uuid::from_u128(100 * (1 + machine.disks_replaced) + broker as u128);
        with_log_dirs(&mut setup, self.universe.machine(broker), &machine.disks);
        machine.cores = setup.cores;
        let mut io_limits = io_limits_of(plan).overridden(machine.disk_cap);
        if plan.has(Feature::WriteThrough) {
            io_limits = self.universe.random(|random| io_limits.with_write_through(random));
        }
        let world = self.universe.machine(broker);
        setup.scheduler = io_limits.apply(world);
        machine.schedulers = vec![(world.clone(), setup.scheduler.clone())];
        for dir in &mut setup.extra_dirs {
            let disk = world.log_dir(dir.id.as_u64_pair().1 as usize);
            dir.scheduler = io_limits.apply(&disk);
            machine.schedulers.push((disk, dir.scheduler.clone()));
        }
        setup.unclean = std::mem::replace(&mut machine.unclean, true);
        setup.advertised[0].host = format!("machine-{broker}");
        let founds = broker < plan.founders;
        let others = (0..plan.founders).filter(|other| founds && *other != broker);
        let known = self.universe.random(|r| r.index(plan.founders));
        let peers = PeerSetup {
            protocols: ProtocolVersions::SUPPORTED,
            status: Default::default(),
            secret: Secret::new("known to all three"),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: others.map(|other| (id(other), Net::address(other))).collect(),
            is_listed_voter: founds,
            bootstrap: if founds { Vec::new() } else { vec![Net::address(known)] },
            address: Net::address(broker),
        };
        let (brokers, net) = (self.brokers.clone(), self.universe.net().clone());
        let world = self.universe.machine(broker).clone();
        let (lacks_reserve, has_exited) = (machine.lacks_reserve.clone(), machine.has_exited.clone());
        let lacks_log_dir = machine.lacks_log_dir.clone();
        let is_excused = move |error: &str| {
            lacks_reserve.get() && (error.to_lowercase().contains("space") || error.contains("full"))
        };
        self.universe.machine(broker).spawn(async move {
            match SimNode::launch(&world, setup, Some((&net, broker, &peers)), brokers.bucket.as_ref()).await
            {
                Ok(node) => {
                    let dirs = &node.cores[0].node.log_dirs;
                    lacks_log_dir.set(dirs.iter().filter_map(|dir| dir.status.lost_reason()).any(is_excused));
                    brokers.put(broker, node);
                }
                Err(error) if is_excused(&error) => {
                    brokers.trace(|| format!("broker {} exits: {error}", id(broker).0));
                    has_exited.set(true);
                }
                Err(error) => brokers.fail(format!("broker {} does not start: {error}", id(broker).0)),
            }
        });
    }

    /// Stops a broker, which stays down until a start is scheduled.
    ///
    /// A topic that does not flush every write keeps its records only if at most one replica loses power. In runs
    /// with such topics, only the plan's `victim` broker loses power, and any other broker is killed instead.
    pub(super) fn stop(&mut self, broker: usize, how: Shutdown) {
        if how != Shutdown::PowerLoss || !self.plan.has(Feature::Durability) {
            return self.stop_exactly(broker, how);
        }
        self.stop_exactly(broker, if self.plan.victim == Some(broker) { how } else { Shutdown::Kill });
    }

    /// Stops a broker exactly as `how` says. Unlike `stop`, it never turns a power loss into a kill.
    pub(super) fn stop_exactly(&mut self, broker: usize, how: Shutdown) {
        // End the disk errors, because the single-machine simulations already test starting on a failing disk.
        self.end_disk_errors(broker);
        self.machines[broker].has_exited.set(false);
        self.machines[broker].lacks_log_dir.set(false);
        (self.machines[broker].starts_at, self.machines[broker].is_running) = (None, false);
        self.brokers.story.borrow_mut().crashes += u64::from(how != Shutdown::Clean);
        self.brokers.count_journal(broker, how != Shutdown::Clean);
        match (how, self.brokers.take(broker)) {
            (Shutdown::PowerLoss, node) => {
                drop(node);
                return self.universe.crash(broker);
            }
            (Shutdown::Clean, Some(node)) => self.shut_down(broker, node),
            (_, node) => drop(node.inspect(SimNode::hang_up)),
        }
        self.universe.kill(broker);
    }

    /// Shuts a broker down cleanly. The shutdown may fail only if the disk recently returned an error or was full.
    fn shut_down(&mut self, broker: usize, node: SimNode) {
        let disks: Vec<_> =
            self.disks(broker).iter().map(|disk| (disk.counters(), disk.now().mono)).collect();
        let had_error = |file| disks.iter().any(|(counters, now)| may_be_retrying(file, counters, *now));
        let machine = &mut self.machines[broker];
        let was_full = machine.is_filled
            || machine.full_until.is_some_and(|at| self.universe.now() < at + RETRIED_WITHIN);
        self.brokers.story.borrow_mut().closes += 1;

        self.brokers.begin_shutdown(&node);
        let (result, backlogs_left) = self.universe.run_until(broker, async move {
            node.cores[0].controlled_shutdown().await;
            let result = node.stop().await;
            node.hang_up();
            (result, node.cores.iter().filter(|core| has_left_backlog(&core.shard)).count())
        });
        self.brokers.end_shutdown();

        self.brokers.story.borrow_mut().backlogs_left += backlogs_left as u64;
        match &result {
            Ok(()) => machine.unclean = machine.missing_disk.is_some(),
            Err(error) if had_error(&error.file) && error.fault == DiskFault::Io => {}
            Err(error) if was_full && error.fault == DiskFault::NoSpace => {}
            Err(error) => self.brokers.fail(format!("broker {} does not stop: {error}", id(broker).0)),
        }
    }

    /// Caps a broker's disks, and states the cap to the broker if the flag is set. `None` restores the plan's limits.
    pub(super) fn limit_disks(&mut self, broker: usize, cap: Option<(IoCap, bool)>) {
        let (machine, limits) = (&mut self.machines[broker], io_limits_of(self.plan).overridden(cap));
        machine.disk_cap = cap;
        machine.schedulers.iter().for_each(|(disk, scheduler)| limits.change_cap(disk, scheduler));
    }

    pub(super) fn delay_writes(&self, broker: usize, delay: Duration) {
        self.disks(broker).iter().for_each(|disk| disk.faults(|faults| faults.writes_late = delay));
    }

    /// Cuts the link between two brokers in both directions.
    pub(super) fn cut_link(&self, a: usize, b: usize) {
        self.universe.net().block(a, b, true);
        self.universe.net().block(b, a, true);
    }

    /// Cuts all links of a broker.
    pub(super) fn isolate(&self, broker: usize) {
        self.brokers.story.borrow_mut().isolated += 1;
        (0..BROKERS).filter(|other| *other != broker).for_each(|other| self.cut_link(broker, other));
    }

    pub(super) fn drop_large_packets(&self, broker: usize, inbound: bool, outbound: bool) {
        for other in (0..BROKERS).filter(|other| *other != broker) {
            self.universe.net().drop_large_packets(other, broker, inbound);
            self.universe.net().drop_large_packets(broker, other, outbound);
        }
    }

    /// Hangs one shard of a broker that is starting or running.
    pub(super) fn hang_shard(&self, broker: usize, draw: u64, ms: u64) {
        let machine = &self.machines[broker];
        if !machine.is_running {
            return;
        }

        let core = CoreId((draw % u64::from(machine.cores)) as u16);
        let world = self.universe.machine(broker).clone();
        world.hang_core(core);
        self.universe.machine(broker).spawn(async move {
            world.sleep(Duration::from_millis(ms)).await;
            world.resume_core(core);
        });
    }

    /// Restores all links, and ends hangs, disk errors, slow flushes and full disks.
    pub(super) fn heal(&mut self) {
        for from in 0..BROKERS {
            (0..BROKERS).filter(|to| *to != from).for_each(|to| self.universe.net().block(from, to, false));
            self.universe.net().close_port(from, false);
            self.drop_large_packets(from, false, false);
            self.universe.machine(from).resume_cores();
            self.end_disk_errors(from);
            if std::mem::take(&mut self.machines[from].is_filled) {
                self.machines[from].full_until = Some(self.universe.now());
                self.reset_capacity(from);
            }
            // Restart the broker, because it does not otherwise reopen a log directory that failed at startup.
            if self.machines[from].missing_disk.take().is_some() {
                self.stop(from, Shutdown::Kill);
                self.start_after(from, 0);
            }
        }
    }

    fn end_disk_errors(&self, broker: usize) {
        for world in self.disks(broker) {
            world.faults(|faults| (faults.eio_ppm, faults.flushes_late) = (0, Duration::ZERO));
        }
    }

    /// Lets other files take all but `free_bytes` of one of a broker's disks, until the faults end.
    pub(super) fn fill(&mut self, broker: usize, free_bytes: u64) {
        let disk = self.draw_disk(broker);
        disk.capacity(Some(disk.used() + free_bytes.min(free_bytes_of(&disk))));
        let machine = &mut self.machines[broker];
        machine.is_filled = true;
        // A start that is in progress may have released its reserve already.
        machine.lacks_reserve.set(true);
        self.brokers.story.borrow_mut().disks_filled += 1;
    }

    /// Does what the server does before it starts the engine.
    fn release_ballast(&self, broker: usize) {
        let floor = self.plan.small_disks.map_or(RELEASE_BALLAST_BELOW, |disks| disks.floor_bytes());
        for disk in self.disks(broker) {
            if free_bytes_of(&disk) < floor && disk.has_file(|name| name == BALLAST) {
                disk.remove_file(BALLAST);
            }
        }
    }

    /// Only runs with small disks have a ballast file that is in proportion to their journal files.
    fn lacks_reserve(&self, broker: usize) -> bool {
        let needed = self.plan.small_disks.map_or(u64::MAX, |disks| disks.ballast_bytes());
        let is_short = |disk: &World| free_bytes_of(disk) < needed;
        self.machines[broker].is_filled && self.disks(broker).iter().any(is_short)
    }

    /// Gives a broker's disks their own capacity.
    fn reset_capacity(&self, broker: usize) {
        for disk in self.disks(broker) {
            disk.capacity(self.plan.small_disks.map(|disks| disks.capacity(broker) + uncounted_bytes(&disk)));
        }
    }

    /// Traces what takes the space of small disks.
    pub(super) fn trace_small_disks(&self) {
        for broker in (0..self.brokers.count).filter(|_| self.plan.small_disks.is_some()) {
            for disk in self.disks(broker) {
                self.brokers.trace(|| {
                    let files =
                        disk.visible_files(|_| true).into_iter().map(|(name, bytes)| (name, bytes.len()));
                    let large: Vec<_> = files.filter(|(_, bytes)| *bytes >= 32 << 10).collect();
                    format!("machine {broker} has {} bytes free, and {large:?}", free_bytes_of(&disk))
                });
            }
        }
    }

    /// Gives a stopped broker empty disks.
    pub(super) fn replace_disk(&mut self, broker: usize) {
        self.disks(broker).iter().for_each(World::swap_in_empty_disk);
        self.machines[broker].disks_replaced += 1;
        self.machines[broker].unclean = false;
    }

    /// Hides a stopped broker's disks behind empty mount points.
    pub(super) fn unmount(&mut self, broker: usize) {
        self.back_up(broker);
        self.replace_disk(broker);
    }

    /// Undoes [`Self::unmount`] for a stopped broker.
    pub(super) fn mount(&mut self, broker: usize) {
        self.restore_backup(broker);
        self.machines[broker].disks_replaced -= 1;
    }

    pub(super) fn back_up(&mut self, broker: usize) {
        let machine = &mut self.machines[broker];
        let snapshot = |&disk: &usize| (disk, self.universe.machine(broker).log_dir(disk).snapshot_disk());
        machine.backup = Some((machine.disks.iter().map(snapshot).collect(), machine.unclean));
    }

    /// Restores a stopped broker's last backup.
    pub(super) fn roll_back(&mut self, broker: usize) {
        self.restore_backup(broker);
        self.brokers.story.borrow_mut().rollbacks += 1;
    }

    fn restore_backup(&mut self, broker: usize) {
        let machine = &mut self.machines[broker];
        let (snapshots, unclean) = machine.backup.as_ref().expect("the run begins with a backup");
        for (disk, snapshot) in snapshots {
            self.universe.machine(broker).log_dir(*disk).restore_disk(snapshot);
        }
        machine.disks = snapshots.keys().copied().collect();
        machine.unclean = *unclean;
    }

    /// Corrupts one of the files that `pick` accepts. The kind of file is drawn first, because segments and their indexes far
    /// outnumber the other files.
    pub(super) fn corrupt(
        &self,
        broker: usize,
        how: Corruption,
        pick: fn(&str) -> bool,
        random: &mut Random,
    ) {
        let world = self.draw_disk(broker);
        let mut by_kind: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for name in world.file_names(pick) {
            let kind = name.rsplit('/').next().unwrap_or(&name).replace(char::is_numeric, "");
            by_kind.entry(kind).or_default().push(name);
        }
        let mut kinds: Vec<Vec<String>> = by_kind.into_values().collect();
        while !kinds.is_empty() {
            let mut names = kinds.swap_remove(random.index(kinds.len()));
            while !names.is_empty() {
                let name = names.swap_remove(random.index(names.len()));
                if let Some(position) = world.corrupt_file(&name, how) {
                    self.brokers.story.borrow_mut().damages += 1;
                    return self
                        .brokers
                        .trace(|| format!("machine {broker}: {how:?} at byte {position} of {name}"));
                }
            }
        }
    }
}

fn io_limits_of(plan: &Plan) -> IoLimitPlan {
    match plan.has(Feature::IopsLimits) {
        true => IoLimitPlan::enabled(&mut Feature::IopsLimits.random(plan.seed).split()),
        false => IoLimitPlan::default(),
    }
}

fn free_bytes_of(disk: &World) -> u64 {
    let mut capacity = None;
    disk.faults(|faults| capacity = faults.capacity);
    capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(disk.used()))
}

#[cfg(test)]
mod tests {
    use wire::create_topics;

    use super::*;
    use crate::run::cluster::admin::create;
    use crate::run::cluster::run::Run;

    #[test]
    fn the_newest_metadata_includes_changes_committed_during_a_clean_shutdown() {
        let plan = Plan { first: 1, founders: 1, ..Plan::of(18_000_469) };
        let universe = Universe::new(plan.seed, BROKERS + 1);
        let mut run = Run::new(&plan, &universe, false);
        run.machines.start_after(0, 0);
        run.until("the broker did not start", |run| run.check_serving(0..1)).unwrap();
        run.machines.pass(Duration::from_secs(2));

        // A slow disk keeps the request in flight until the shutdown has begun.
        run.machines.delay_writes(0, Duration::from_millis(100));
        let brokers = run.brokers.clone();
        run.brokers.world.spawn(async move {
            let mut connection = brokers.connect(0, &mut Random::new(0)).expect("the broker serves");
            let topic = create_topics::Topic {
                name: "late",
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            };
            let _ = create(&brokers, &mut connection, vec![topic]).await;
        });
        run.machines.pass(Duration::from_millis(20));
        assert!(run.brokers.newest().is_some_and(|image| image.topic("late").is_none()));

        run.machines.stop(0, Shutdown::Clean);
        assert!(run.brokers.newest().is_some_and(|image| image.topic("late").is_some()));
    }
}
