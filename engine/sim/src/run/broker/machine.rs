//! Executes a single-broker plan: starts the broker, runs its clients, crashes it, and checks that all acknowledged
//! state survives.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::io::DiskOp;
use base::{CoreId, JUMP_MS, PartitionKey};
use engine::node::Setup;
use sim_machine::faults::{Buggify, CrashPoint};
use sim_machine::random::Random;
use sim_machine::world::World;

use super::clients::{Clients, Verdict};
use super::commits::Commits;
use super::consumer;
use super::corruption::InjectedCorruption;
use super::group_members::{CLASSIC, GroupClients, NEW};
use super::groups::Groups;
use super::plan::{self, Act, BrokerSetup, PRODUCERS, Plan};
use super::producer::Producer;
use super::topics::Topics;
use crate::node::{SimNode, setup};
use crate::run::act_selection::ActSelection;
use crate::run::backlog::{DrawnLimit, has_left_backlog};
use crate::run::durability::awaits_checkpoint;
use crate::run::event_counts::EventCounts;
use crate::run::io_limits::IoLimitPlan;
use crate::run::plan::{self as disk, Crash, FaultProfile, StopKind};
use crate::run::topic::CheckResult;
use crate::run::{Op, Outcome, maintenance};

/// How long to wait for the broker to reach the disk operation at which it is scheduled to crash. After this time it
/// is stopped anyway.
const STOP_WITHIN: Duration = Duration::from_millis(60);

/// The time within which every request must get a response on a healthy disk.
const ANSWERED_WITHIN: Duration = Duration::from_secs(90);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The time within which the last batches produced in a run must be acknowledged.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The number of broker starts that may fail before disk error injection is turned off.
const STARTS_MAX: u32 = 3;

/// The time to wait after a clock jump, so that all retention and expiry tasks observe it.
const SEEN_WITHIN: Duration = Duration::from_millis(300);

/// The broker settings for all runs, in addition to those of the plan. Sessions and producer IDs outlast the run, any
/// record timestamp is accepted, and background intervals are short. Segments roll quickly, so that
/// `__consumer_offsets` gets compacted.
const SETTINGS: [(&str, &str); 13] = [
    ("group.initial.rebalance.delay.ms", "2"),
    ("group.max.session.timeout.ms", "2000000000"),
    ("group.consumer.max.session.timeout.ms", "2000000000"),
    ("group.consumer.session.timeout.ms", "2000000000"),
    ("offsets.topic.num.partitions", "3"),
    ("log.retention.check.interval.ms", "100"),
    ("log.cleaner.backoff.ms", "20"),
    ("log.scrub.interval.ms", "100"),
    ("log.roll.ms", "20"),
    ("log.cleaner.min.cleanable.ratio", "0"),
    ("log.message.timestamp.after.max.ms", "9223372036854775807"),
    ("offsets.retention.check.interval.ms", "100"),
    ("producer.id.expiration.ms", "2000000000"),
];

pub(super) struct Machine {
    world: World,
    scene: BrokerSetup,
    cores: u16,
    /// Whether the previous incarnation shut down uncleanly.
    is_unclean: bool,
    /// The journal backlog limit with which the broker was last started.
    backlog_limit: DrawnLimit,
    errors: disk::Act,
    /// Whether, at the last stop, a shard had an I/O error in its journal for relaxed topics and no checkpoint since
    /// (see [`awaits_checkpoint`]). The value also applies to interrupted recoveries after that stop.
    awaits_checkpoint: bool,
    damage: Rc<InjectedCorruption>,
    topics: Rc<Topics>,
    producers: Vec<Rc<Producer>>,
    commits: Rc<RefCell<Commits>>,
    crew: Rc<GroupClients>,
    verdict: Verdict,
    story: EventCounts,
}

/// A running broker and its clients.
struct BrokerIncarnation {
    clients: Rc<Clients>,
    groups: Rc<Groups>,
}

pub(super) const NO_WRITES: disk::Act =
    disk::Act::Errors { eio_ppm: 1_000_000, stall_ppm: 0, only: Some(DiskOp::Write) };
const NO_ERRORS: disk::Act = disk::Act::Errors { eio_ppm: 0, stall_ppm: 0, only: None };

/// Runs a plan, or only the actions that `keep` selects.
pub(super) fn run(plan: &Plan, keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let scene = if keep.is_some_and(|k| k.calm) { plan.scene.calm() } else { plan.scene.clone() };
    let mut machine = Machine::new(scene);
    if printed {
        machine.world.print_trace();
    }
    let failure = machine.carry_out(plan, keep).err();
    machine.world.kill();
    let hash = machine.world.trace_hash();
    Outcome { failure, story: machine.finish(), hash }
}

impl Machine {
    fn new(scene: BrokerSetup) -> Machine {
        let world = World::new(scene.world_seed);
        crate::run::cache::enable_by_seed(&world, scene.world_seed);
        world.faults(|f| f.write_cap = scene.backlog.write_cap);
        Machine {
            world,
            cores: scene.cores,
            commits: Rc::new(RefCell::new(Commits::new(scene.offsets_retention()))),
            topics: Rc::new(Topics::new(scene.changes_durability)),
            scene,
            is_unclean: false,
            backlog_limit: DrawnLimit::default(),
            errors: NO_ERRORS,
            awaits_checkpoint: false,
            damage: Rc::default(),
            producers: (0..PRODUCERS).map(|number| Rc::new(Producer::new(number))).collect(),
            crew: Rc::new(GroupClients::new()),
            verdict: Verdict::default(),
            story: EventCounts::default(),
        }
    }

    fn carry_out(&mut self, plan: &Plan, keep: Option<&ActSelection>) -> CheckResult {
        let Some(mut life) = self.start(None)? else { return Ok(()) };
        for (number, Op { after, act }) in plan.ops.iter().enumerate() {
            if keep.is_some_and(|keep| keep.acts.binary_search(&number).is_err()) {
                continue;
            }
            self.world.pass(*after);
            self.judge()?;
            self.world.note(&[6, number as u64], || format!("act {number}: {act:?}"));
            if let Act::Crash(crash) = act {
                let is_plain = keep.is_some_and(|keep| keep.plain.contains(&number));
                let crash = if is_plain { crash.plain() } else { crash.clone() };
                self.stop(life, &crash)?;
                let Some(next) = self.start(Some(&crash))? else { return Ok(()) };
                life = next;
            } else {
                self.act(&life, act);
            }
        }
        self.at_last(life)
    }

    fn judge(&self) -> CheckResult {
        self.verdict.borrow_mut().take().map_or(Ok(()), Err)
    }

    /// The final phase: ends all disk faults, waits for all responses, and checks the acknowledged state after
    /// another restart.
    fn at_last(&mut self, life: BrokerIncarnation) -> CheckResult {
        self.heal();
        let mut waited = Duration::ZERO;
        while !life.clients.unanswered().is_empty() {
            if waited > ANSWERED_WITHIN {
                let waiting = life.clients.unanswered();
                return Err(format!("neither answered nor closed in {waited:?}: {waiting:?}"));
            }
            self.world.pass(LOOK_EVERY);
            waited += LOOK_EVERY;
            self.judge()?;
        }
        self.story.requests += life.clients.sent.get();
        self.check_journals(&life, false)?;
        self.down(true, false);
        drop(life);
        let Some(life) = self.start(None)? else { return Ok(()) };
        let before = self.acknowledged();
        for producer in &self.producers {
            let draw = self.world.random(sim_machine::Random::bits);
            life.clients.run(producer.clone().produce(life.clients.clone(), self.topics.clone(), draw));
        }
        self.world.pass(LAST_ANSWER_WITHIN);
        self.judge()?;
        let is_whole = self.topics.there().iter().all(|partition| !partition.is_given_up.get());
        if self.acknowledged() == before && is_whole {
            return Err("a healthy broker takes no records".to_owned());
        }
        self.check_journals(&life, false)?;
        self.down(false, false);
        drop(life);
        self.start(None).map(drop)
    }

    fn heal(&mut self) {
        self.errors = NO_ERRORS;
        self.world.faults(|f| (f.capacity, f.stray_ppm) = (None, 0));
        self.set_errors(&NO_ERRORS);
    }

    fn set_errors(&self, act: &disk::Act) {
        if let disk::Act::Errors { eio_ppm, stall_ppm, only } = act {
            self.world.faults(|f| {
                (f.eio_ppm, f.stall_ppm) = (*eio_ppm, *stall_ppm);
                f.eio_ops = only.iter().copied().collect();
            });
        }
    }

    /// Performs one action of the plan.
    fn act(&mut self, life: &BrokerIncarnation, act: &Act) {
        let BrokerIncarnation { clients, groups } = life;
        let topics = || self.topics.clone();
        if act.group().is_some_and(|group| clients.may_have_lost_group(group)) {
            return;
        }
        match act {
            Act::Produce { producer, draw } => {
                clients.run(self.producers[*producer].clone().produce(clients.clone(), topics(), *draw));
            }
            Act::Consume { draw } => clients.run(consumer::consume(clients.clone(), topics(), *draw)),
            Act::Change { topic, draw } => clients.run(topics().change(clients.clone(), *topic, *draw)),
            Act::SetDurability { flush_messages } => {
                clients.run(topics().switch(clients.clone(), *flush_messages))
            }
            Act::DeleteRecords { draw } => {
                clients.run(consumer::delete_records(clients.clone(), topics(), *draw));
            }
            Act::Commit { group, topic } => {
                groups.run(*group, groups.clone().commit_from_outside((*group, *topic)));
            }
            Act::End { group, topic } => groups.run(*group, groups.clone().end((*group, *topic))),
            Act::Member { number, new: true, leaves } => {
                groups.run(NEW, self.crew.clone().sleep_until_tick(groups.clone(), *number, *leaves));
            }
            Act::Member { number, new: false, leaves } => {
                groups.run(CLASSIC, self.crew.clone().call(groups.clone(), *number, *leaves));
            }
            Act::Move { draw } => move_one(clients, *draw),
            Act::Wait { ms } => self.world.pass(Duration::from_millis(*ms)),
            Act::Skip { minutes } => self.world.skip(Duration::from_secs(minutes * 60)),
            Act::Jump { ms } => {
                self.tell_time();
                self.world.jump(*ms);
                self.commits.borrow_mut().set_back(self.world.now().wall.0);
                self.story.jumps += 1;
                if *ms > JUMP_MS {
                    self.world.pass(SEEN_WITHIN);
                }
            }
            Act::Outage { ms, group, topic } => {
                self.set_errors(&NO_WRITES);
                groups.run(*group, groups.clone().commit_from_outside((*group, *topic)));
                self.world.pass(Duration::from_millis(*ms));
                self.set_errors(&self.errors);
            }
            Act::Trouble(disk::Act::Room { bytes }) => {
                let used = self.world.used();
                self.world.faults(|f| f.capacity = bytes.map(|more| used + more));
            }
            Act::Trouble(disk::Act::Stray { ppm }) => self.world.faults(|f| f.stray_ppm = *ppm),
            Act::Trouble(errors) => {
                self.errors = errors.clone();
                self.set_errors(errors);
            }
            Act::Crash(_) => {}
        }
    }

    /// Passes the latest wall clock time that the broker may accept as correct to the model of committed offsets.
    fn tell_time(&self) {
        self.commits.borrow_mut().observe_time(self.world.trusted_time_range().1);
    }

    /// Stops the running broker in the way that `crash` specifies.
    fn stop(&mut self, life: BrokerIncarnation, crash: &Crash) -> CheckResult {
        if let Some((steps, side)) = crash.stop {
            let step = self.world.persist_steps() + steps;
            self.world.set_crash_point(Some(CrashPoint { step, side }));
        }
        let mut is_closed = false;
        if crash.end == StopKind::Close {
            let clients = life.clients.clone();
            match self.world.run_until_crash_point(async move { clients.node.stop().await }) {
                Some(Err(error)) if self.scene.weather == FaultProfile::Fair => {
                    return Err(format!("a clean stop fails: {error}"));
                }
                Some(closed) => {
                    is_closed = closed.is_ok();
                    self.story.closes += 1;
                }
                None => {}
            }
        } else if crash.stop.is_some() {
            self.world.pass(STOP_WITHIN);
        }
        self.story.stops_at_steps += u64::from(self.world.is_at_crash_point());
        self.judge()?;
        self.story.requests += life.clients.sent.get();
        for core in &life.clients.node.cores {
            maintenance::judge(&core.shard, self.scene.weather == FaultProfile::Fair, &mut self.story)?;
            self.story.moved_live += core.counters.partitions_moved.get();
        }
        self.check_journals(&life, is_closed)?;
        self.down(crash.end != StopKind::Kill, is_closed);
        if let Some(draw) = crash.spread {
            self.story.moved += 1;
            self.cores = plan::cores(draw);
        }
        if let Some(rot) = &crash.rot {
            self.damage.harm(&self.world, rot);
        }
        Ok(())
    }

    /// Checks that the journal backlog is within its limit, and collects the journal counters, just before the broker
    /// goes down.
    fn check_journals(&mut self, life: &BrokerIncarnation, is_closed: bool) -> CheckResult {
        let shards = life.clients.node.cores.iter().map(|core| &core.shard);
        self.awaits_checkpoint = awaits_checkpoint(&self.world, shards);
        life.clients.node.cores.iter().try_for_each(|core| {
            self.story.count_journal(&core.shard.stats(), !is_closed);
            self.story.backlogs_left += u64::from(is_closed && has_left_backlog(&core.shard));
            self.backlog_limit.check(&core.shard, is_closed)
        })
    }

    /// Takes the machine down, by a power loss or by killing the process. `is_closed` means that the broker shut down
    /// cleanly first.
    fn down(&mut self, power: bool, is_closed: bool) {
        let what = if power { "the power goes" } else { "the process is killed" };
        self.world.note(&[7, u64::from(power)], || what.to_owned());
        if power {
            self.world.crash();
        } else {
            self.world.kill();
        }
        self.tell_time();
        self.is_unclean = !is_closed;
        self.story.crashes += 1;
        self.commits.borrow_mut().stopped();
        self.crew.stopped();
        self.producers.iter().for_each(|producer| producer.stopped());
        self.topics
            .all()
            .iter()
            .for_each(|partition| partition.stopped(power && !is_closed, self.awaits_checkpoint));
    }

    fn acknowledged(&self) -> u64 {
        self.topics.all().iter().map(|partition| partition.ledger.borrow().acknowledged).sum()
    }

    /// Starts the broker, retrying interrupted and failed starts, and verifies its state. Returns `None` if injected
    /// corruption legitimately prevents startup.
    fn start(&mut self, crash: Option<&Crash>) -> Result<Option<BrokerIncarnation>, String> {
        for (steps, side) in crash.iter().flat_map(|crash| &crash.recoveries) {
            let step = self.world.persist_steps() + steps;
            self.world.set_crash_point(Some(CrashPoint { step, side: *side }));
            if self.boot().is_none() {
                self.story.recoveries_cut += 1;
                self.story.stops_at_steps += 1;
            }
            self.down(true, false);
        }
        let mut tries = 0;
        let node = loop {
            match self.boot().ok_or("a broker stopped that was not told to")? {
                Ok(node) => break node,
                Err(error) if self.damage.may_refuse() => {
                    self.world.note(&[9], || format!("it does not start: {error}"));
                    self.damage.tell();
                    return Ok(None);
                }
                Err(error) if self.scene.weather == FaultProfile::Fair || tries > STARTS_MAX => {
                    return Err(format!("it does not start: {error}"));
                }
                Err(_) => {
                    tries += 1;
                    self.story.starts_failed += 1;
                    if tries == STARTS_MAX {
                        self.heal();
                    }
                    self.down(false, false);
                }
            }
        };
        // Turn off disk faults during verification.
        self.set_errors(&NO_ERRORS);
        let capacity = self.world.capacity(None);
        let is_rough = self.scene.weather != FaultProfile::Fair;
        let clients =
            Clients::new(self.world.clone(), node, is_rough, self.damage.clone(), self.verdict.clone());
        clients.hear_of_journals(&self.topics.all())?;
        if self.topics.all().iter().any(|partition| clients.awaits_salvage(partition)) {
            self.world.note(&[9], || "a quarantined partition is offline until it is salvaged".to_owned());
            return Ok(None);
        }

        let groups =
            self.world.run_until(compare(clients.clone(), self.topics.clone(), self.commits.clone()))?;
        self.judge()?;
        let groups_loaded: usize =
            clients.node.cores.iter().map(|core| core.groups.group_list().0.len()).sum();
        self.story.groups_loaded += groups_loaded as u64;
        if self.scene.weather != FaultProfile::Full {
            let shard = clients.node.cores[0].shard.clone();
            clients.run(maintenance::see_time_written(self.world.clone(), shard));
        }
        self.world.capacity(capacity);
        self.set_errors(&self.errors);
        self.world.faults(|f| f.buggify = self.scene.buggify);
        Ok(Some(BrokerIncarnation { clients, groups }))
    }

    fn boot(&mut self) -> Option<Result<SimNode, String>> {
        // Disable injected allocation failures, because startup would wait forever after one.
        self.world.faults(|f| f.buggify = Buggify { refuse_memory: false, ..self.scene.buggify });
        self.backlog_limit = self.scene.backlog.draw_limit(&self.world);
        let scheduler = IoLimitPlan::of_seed(self.scene.world_seed).apply(&self.world);
        let (world, setup) = (self.world.clone(), Setup { scheduler, ..self.setup() });
        // Pass `true` because a `SimNode` always has a synchronized clock.
        self.story.clock_distrusted_starts += u64::from(self.world.begin_incarnation(true));
        let started = self.world.run_until_crash_point(async move { SimNode::start(&world, setup).await });
        self.world.read_clock(true);
        started
    }

    fn setup(&self) -> Setup {
        let scene = &self.scene;
        let minutes = scene.offsets_retention_minutes.to_string();
        let delete_retention_ms = scene.delete_retention_ms.to_string();
        let mut settings = SETTINGS.to_vec();
        settings.push(("offsets.retention.minutes", &minutes));
        settings.push(("log.cleaner.delete.retention.ms", &delete_retention_ms));
        let mut setup = setup(self.cores, &settings);
        let sizes = &mut setup.sizes;
        sizes.compaction_bytes = scene.dedupe_bytes as usize;
        sizes.journal_bytes = self.scene.journal_bytes;
        sizes.journal_bytes_first = self.scene.journal_bytes_first;
        sizes.journal_files = self.scene.journal_files;
        sizes.journal_fill_bytes = crate::run::io_limits::journal_fill_bytes(self.scene.world_seed);
        self.backlog_limit.apply_to_broker(&mut setup);
        setup.unclean = self.is_unclean;
        setup
    }

    fn finish(mut self) -> EventCounts {
        let counters = self.world.counters();
        self.story.writes_lost = counters.writes_lost;
        self.story.writes_torn = counters.writes_torn;
        self.story.names_lost = counters.names_lost;
        self.story.faults = counters.faults;
        self.story.damages = counters.strays + counters.damaged;
        self.story.damages_told = self.damage.told.get();
        self.story.backlog_corruptions = self.damage.backlog_pages();
        self.story.fenced = self.damage.fenced.get();
        self.story.commits = self.commits.borrow().acknowledged;
        self.story.commits_ended = self.commits.borrow().ended;
        self.story.commits_expired = self.commits.borrow().expired;
        self.story.commits_settled = self.commits.borrow().settled;
        self.story.synced = self.crew.synced.get();
        self.story.beats = self.crew.beats.get();
        self.story.duplicates = self.producers.iter().map(|producer| producer.duplicates.get()).sum();
        self.story.created = self.topics.created.get();
        self.story.grown = self.topics.grown.get();
        self.story.altered = self.topics.altered.get();
        self.story.removed = self.topics.deleted.get();
        for partition in self.topics.all() {
            let ledger = partition.ledger.borrow();
            self.story.acknowledged += ledger.acknowledged;
            self.story.read += ledger.read;
            self.story.batches_lost += ledger.lost;
            self.story.deleted += u64::from(ledger.deleted());
        }
        self.story
    }
}

/// Requests the move of a random partition to a random core.
fn move_one(clients: &Clients, draw: u64) {
    let (random, cores) = (&mut Random::new(draw), &clients.node.cores);
    let catalog = cores[0].catalog();
    let keys: Vec<PartitionKey> =
        catalog.image().topics().flat_map(|topic| topic.keyed().map(|(key, _)| key)).collect();
    if !keys.is_empty() {
        let to = CoreId(random.index(cores.len()) as u16);
        cores[random.index(cores.len())].mover.move_partition(keys[random.index(keys.len())], to);
    }
}

/// Checks the whole state of a newly started broker against the acknowledged state.
async fn compare(
    clients: Rc<Clients>,
    topics: Rc<Topics>,
    commits: Rc<RefCell<Commits>>,
) -> Result<Rc<Groups>, String> {
    let mut connection = clients.connect();
    topics.compare(&clients, &mut connection).await?;
    topics.create_lasting(&clients, &mut connection).await?;
    for partition in topics.there() {
        partition.verify(&clients, &mut connection).await?;
    }
    connection.close();
    Groups::start(clients, commits).await
}
