//! Executes a storage plan: boots the machine, runs its clients, crashes it, and checks that all acknowledged data
//! survives.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::{CoreId, JUMP_MS};
use sim_machine::disk::SimDisk;
use sim_machine::faults::CrashPoint;
use sim_machine::random::Random;
use sim_machine::world::World;
use storage::shard::Shard;

use super::act_selection::ActSelection;
use super::backlog::{DrawnLimit, has_left_backlog};
use super::durability::awaits_checkpoint;
use super::erasure::{DeletedBatches, has_short_delay};
use super::event_counts::EventCounts;
use super::fault_atlas::FaultAtlas;
use super::incarnation::MachineIncarnation;
use super::plan::{Act, Crash, FaultProfile, MachineSetup, OfflineCorruption, Plan, StopKind};
use super::topic::{CheckResult, Topic};
use super::{Outcome, maintenance};

/// A machine that does not reach its scheduled crash step within this time is stopped anyway.
const STOP_WITHIN: Duration = Duration::from_millis(60);

/// The time within which the final batches must be acknowledged.
const LAST_ANSWER_WITHIN: Duration = Duration::from_secs(60);

/// The tick interval of every shard, and the number of ticks per retention round.
pub(super) const BEAT: Duration = Duration::from_millis(20);
pub(super) const BEATS_PER_ROUND: u32 = 5;

/// The number of retention rounds to wait after a clock jump. The first round writes old records to their segment,
/// and one of the next two rounds deletes them.
const ROUNDS_AFTER_JUMP: u32 = 4;

/// The time allowed for compacting the last batches of a run.
const LAST_ROUND: Duration = Duration::from_millis(200);

/// The time within which an idle journal must record that its last frame was flushed.
const CONFIRMED_WITHIN: Duration = Duration::from_millis(1_500);

/// The first failure that a client detected.
type Verdict = Rc<RefCell<Option<String>>>;

pub(super) struct Machine {
    pub(super) world: World,
    pub(super) scene: MachineSetup,
    pub(super) topics: Vec<Rc<Topic>>,
    pub(super) cores: u16,
    verdict: Verdict,
    pub(super) story: EventCounts,
    /// The injected corruption. It may cause data loss, but the loss must be reported.
    pub(super) atlas: FaultAtlas,
    pub(super) errors: Act,
    /// The result of [`awaits_checkpoint`] when the machine last stopped. The value still applies if the following
    /// recovery is interrupted.
    awaits_checkpoint: bool,
}

pub(super) const NO_ERRORS: Act = Act::Errors { eio_ppm: 0, stall_ppm: 0, only: None };

/// Runs a plan, or only the actions that `keep` selects.
pub(super) fn run(plan: &Plan, keep: Option<&ActSelection>, printed: bool) -> Outcome {
    let scene = if keep.is_some_and(|k| k.calm) { plan.scene.calm() } else { plan.scene.clone() };
    let mut machine = Machine::new(&scene);
    if printed {
        machine.world.print_trace();
    }
    let failure = machine.carry_out(plan, keep).err();
    machine.world.kill();
    let hash = machine.world.trace_hash();
    Outcome { failure, story: machine.finish(), hash }
}

impl Machine {
    fn new(scene: &MachineSetup) -> Machine {
        let world = World::new(scene.world_seed);
        world.drift(scene.drift_ppm);
        super::cache::enable_by_seed(&world, scene.world_seed);
        world.faults(|f| (f.lie, f.write_cap) = (scene.lie, scene.backlog.write_cap));
        Machine {
            world,
            topics: scene.topics.iter().map(|t| Rc::new(Topic::new(t))).collect(),
            cores: scene.cores,
            verdict: Rc::default(),
            story: EventCounts::default(),
            atlas: FaultAtlas::default(),
            errors: NO_ERRORS,
            awaits_checkpoint: false,
            scene: scene.clone(),
        }
    }

    fn carry_out(&mut self, plan: &Plan, keep: Option<&ActSelection>) -> CheckResult {
        let Some(mut life) = self.start(None)? else { return Ok(()) };
        for (number, op) in plan.ops.iter().enumerate() {
            if keep.is_some_and(|keep| keep.acts.binary_search(&number).is_err()) {
                continue;
            }
            self.world.pass(op.after);
            self.judge()?;
            if self.world.is_at_crash_point() {
                let Some(next) = self.stopped_by_itself(life)? else { return Ok(()) };
                life = next;
            }
            self.world.note(&[6, number as u64], || format!("act {number}: {:?}", op.act));
            match &op.act {
                Act::Crash(crash) => {
                    let is_plain = keep.is_some_and(|keep| keep.plain.contains(&number));
                    let crash = if is_plain { crash.plain() } else { crash.clone() };
                    self.stop(&life, &crash)?;
                    drop(life);
                    let Some(next) = self.start(Some(&crash))? else { return Ok(()) };
                    life = next;
                }
                act => self.act(&life, act),
            }
        }
        self.judge()?;
        self.at_last(life)
    }

    /// Restarts the machine after it has reached its scheduled crash step.
    fn stopped_by_itself(&mut self, life: MachineIncarnation) -> Result<Option<MachineIncarnation>, String> {
        self.story.stops_at_steps += 1;
        life.shards.iter().for_each(|shard| self.story.count_journal(&shard.stats(), true));
        self.awaits_checkpoint = awaits_checkpoint(&self.world, &life.shards);
        self.fall(true);
        drop(life);
        self.start(None)
    }

    fn judge(&self) -> CheckResult {
        self.verdict.borrow_mut().take().map_or(Ok(()), Err)
    }

    /// The final phase: ends all faults, restarts the machine, verifies its data and checks that it accepts appends.
    fn at_last(&mut self, life: MachineIncarnation) -> CheckResult {
        self.heal();
        // After a disk fault, some files are cleaned up only by the next start.
        if self.scene.weather == FaultProfile::Fair {
            self.check_erasure(&life)?;
        }

        self.world.kill();
        self.stopped(false);
        drop(life);
        let Some(life) = self.start(None)? else { return Ok(()) };
        let before: Vec<u64> = self.topics.iter().map(|t| t.ledger.borrow().acknowledged).collect();
        self.topics.iter().for_each(|t| t.order(1, 7));
        let mut waited = Duration::ZERO;
        let answered =
            |(t, before): (&Rc<Topic>, &u64)| t.given_up.get() || t.ledger.borrow().acknowledged > *before;
        while !self.topics.iter().zip(&before).all(answered) {
            if waited > LAST_ANSWER_WITHIN {
                return Err("a healthy machine does not answer a producer".to_owned());
            }
            self.world.pass(BEAT);
            waited += BEAT;
            self.judge()?;
        }
        self.world.pass(LAST_ROUND);
        self.check_erasure(&life)?;
        self.judge()?;

        self.world.kill();
        self.stopped(false);
        drop(life);
        self.start(None).map(drop)
    }

    /// Waits until the batches of deleted segments have left the disk. Corruption and misdirected writes exempt a run.
    fn check_erasure(&self, life: &MachineIncarnation) -> CheckResult {
        if !has_short_delay(&self.scene.settings) || self.scene.weather == FaultProfile::Damage {
            return Ok(());
        }

        self.world.set_crash_point(None);
        let mut deleted = DeletedBatches::default();
        for topic in &self.topics {
            deleted.add(&self.world, self.shard_of(life, topic), topic.key(), &topic.history.borrow());
        }
        deleted.await_erasure(&self.world, &life.shards)
    }

    /// Runs the machine until no batch has been appended or committed for [`CONFIRMED_WITHIN`].
    fn await_idle(&self, life: &MachineIncarnation) {
        let batches = || life.shards.iter().map(|shard| shard.stats().batches).sum::<u64>();
        while !self.world.is_at_crash_point() {
            let is_committed =
                life.shards.iter().all(|shard| shard.durable().covers(shard.journal().last_ticket()));
            let before = batches();

            self.world.pass(CONFIRMED_WITHIN);
            if is_committed && batches() == before {
                return;
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.errors = NO_ERRORS;
        self.world.faults(|f| {
            f.capacity = None;
            f.stray_ppm = 0;
        });
        self.set_errors(&NO_ERRORS);
    }

    pub(super) fn set_errors(&self, act: &Act) {
        if let Act::Errors { eio_ppm, stall_ppm, only } = act {
            self.world.faults(|f| {
                f.eio_ppm = *eio_ppm;
                f.stall_ppm = *stall_ppm;
                f.eio_ops = only.iter().copied().collect();
            });
        }
    }

    pub(super) fn shard_of<'a>(&self, life: &'a MachineIncarnation, topic: &Topic) -> &'a Shard<SimDisk> {
        &life.shards[usize::from(topic.hosted.borrow().core.0)]
    }

    /// Performs one action of the plan.
    fn act(&mut self, life: &MachineIncarnation, act: &Act) {
        self.tell_time();
        let world = &self.world;
        let at = |topic: &usize| {
            let topic = self.topics[*topic].clone();
            (self.shard_of(life, &topic).clone(), topic)
        };
        match act {
            Act::Produce { topic, batches, draw } => self.topics[*topic].order(*batches, *draw),
            Act::Again { topic, back } => self.topics[*topic].order_again(*back),
            Act::Read { topic, at_ppm, bytes } => {
                let (shard, topic) = at(topic);
                if !topic.given_up.get() {
                    self.guard(topic.consume(world.clone(), shard, *at_ppm, *bytes));
                }
            }
            Act::Delete { topic, at_ppm } => {
                let (shard, topic) = at(topic);
                if !topic.given_up.get() {
                    self.guard(topic.delete(world.clone(), shard, *at_ppm));
                }
            }
            Act::Alter { topic, draw } => {
                let (shard, topic) = at(topic);
                topic.alter(&shard, &mut Random::new(*draw));
                self.story.altered += 1;
            }
            Act::SetDurability { topic, flush_messages } => {
                let (shard, topic) = at(topic);
                topic.set_durability(&shard, *flush_messages);
            }
            Act::Cut { topic, draw } => self.topics[*topic].order_cut(*draw),
            Act::Housekeep => {
                for shard in &life.shards {
                    let (shard, world) = (shard.clone(), world.clone());
                    world.clone().spawn(async move { shard.retention().apply_retention(world.now()).await });
                }
            }
            Act::Jump { ms } => {
                world.jump(*ms);
                self.story.jumps += 1;
                if *ms > JUMP_MS {
                    // Let several retention rounds observe the jump.
                    world.pass(BEAT * (ROUNDS_AFTER_JUMP * BEATS_PER_ROUND));
                }
            }
            Act::Wait { ms } => world.skip(Duration::from_millis(*ms)),
            Act::Errors { .. } => {
                self.errors = act.clone();
                self.set_errors(act);
            }
            Act::Room { bytes } => {
                let used = world.used();
                world.faults(|f| f.capacity = bytes.map(|more| used + more));
            }
            Act::Stray { ppm } => {
                world.faults(|f| f.stray_ppm = *ppm);
            }
            Act::StopAt { step, side } => {
                world.set_crash_point(Some(CrashPoint { step: world.persist_steps() + step, side: *side }));
            }
            Act::Crash(_) => {}
        }
        self.tell_time();
    }

    /// Gives each ledger the range of wall-clock times that the broker may consider current.
    pub(super) fn tell_time(&self) {
        let times = self.world.trusted_time_range();
        self.topics.iter().for_each(|t| t.ledger.borrow_mut().observe_time(times));
    }

    pub(super) fn guard(&self, client: impl Future<Output = CheckResult> + 'static) {
        let verdict = self.verdict.clone();
        self.world.spawn(async move {
            if let Err(error) = client.await {
                verdict.borrow_mut().get_or_insert(error);
            }
        });
    }

    /// Stops the running machine in the way that `crash` specifies.
    fn stop(&mut self, life: &MachineIncarnation, crash: &Crash) -> CheckResult {
        if crash.rot.is_some_and(|rot| rot.hits_last_frame()) {
            self.await_idle(life);
        }

        if let Some((steps, side)) = crash.stop {
            let step = self.world.persist_steps() + steps;
            self.world.set_crash_point(Some(CrashPoint { step, side }));
        }
        if crash.end == StopKind::Close {
            for shard in &life.shards {
                let (closing, now) = (shard.clone(), self.world.now());
                match self.world.run_until_crash_point(async move { closing.close(now).await }) {
                    Some(Err(error)) if self.scene.weather == FaultProfile::Fair => {
                        return Err(format!("close: {error}"));
                    }
                    Some(closed) => {
                        self.story.closes += 1;
                        self.story.backlogs_left += u64::from(has_left_backlog(shard));
                        DrawnLimit::of(&self.scene.settings).check(shard, closed.is_ok())?;
                    }
                    None => break,
                }
            }
        } else if crash.stop.is_some() {
            self.world.pass(STOP_WITHIN);
        }
        self.story.stops_at_steps += u64::from(self.world.is_at_crash_point());
        self.judge()?;
        for shard in &life.shards {
            let stats = shard.stats();
            self.story.count_journal(&stats, crash.end != StopKind::Close);
            DrawnLimit::of(&self.scene.settings).check(shard, false)?;
            self.story.overlapped += stats.commits_overlapped;
            self.story.extents += stats.extents;
            maintenance::judge(shard, self.scene.weather == FaultProfile::Fair, &mut self.story)?;
        }
        self.awaits_checkpoint = awaits_checkpoint(&self.world, &life.shards);
        self.fall(crash.end != StopKind::Kill);
        if let Some(spread) = crash.spread {
            self.spread(&mut Random::new(spread));
        }
        self.rot(crash.rot.as_ref());
        Ok(())
    }

    /// Takes the machine down, by a power loss or by killing the process.
    pub(super) fn fall(&mut self, power: bool) {
        self.world.note(&[7, u64::from(power)], || {
            (if power { "the power goes" } else { "the process is killed" }).to_owned()
        });
        if power {
            self.world.crash();
        } else {
            self.world.kill();
        }
        let in_round = self.world.has_file(|name| name.ends_with("/swap"));
        self.story.rounds_cut += u64::from(in_round);
        let in_swap = in_round && self.world.has_file(|name| name.ends_with(".log.deleted"));
        self.story.swaps_cut += u64::from(in_swap);
        self.stopped(power);
    }

    pub(super) fn stopped(&mut self, power: bool) {
        self.tell_time();
        self.story.crashes += 1;
        self.topics.iter().for_each(|t| t.crashed(power, self.awaits_checkpoint));
    }

    fn spread(&mut self, random: &mut Random) {
        self.cores = random.within(1..4) as u16;
        for topic in &self.topics {
            let core = CoreId(random.index(usize::from(self.cores)) as u16);
            self.story.moved += u64::from(topic.hosted.borrow().core != core);
            topic.hosted.borrow_mut().core = core;
        }
    }

    fn rot(&mut self, rot: Option<&OfflineCorruption>) {
        let Some(rot) = rot else { return };
        let place = match rot.hits_last_frame() {
            true => self.atlas.damage_last_frame(&self.world, rot),
            false => self.atlas.damage(&self.world, rot),
        };

        if let Some(place) = place {
            self.world.note(&[8], || format!("{place} is damaged: {:?}", rot.harm));
        }
    }

    fn finish(mut self) -> EventCounts {
        let counters = self.world.counters();
        self.story.writes_lost = counters.writes_lost;
        self.story.writes_torn = counters.writes_torn;
        self.story.names_lost = counters.names_lost;
        self.story.backlog_corruptions = self.atlas.backlog_pages;
        self.story.faults = counters.faults;
        self.story.damages += counters.strays + counters.damaged;
        for topic in &self.topics {
            let ledger = topic.ledger.borrow();
            let (compacted, ended) = ledger.compacted();
            self.story.compacted += compacted;
            self.story.keys_ended += ended;
            self.story.acknowledged += ledger.acknowledged;
            self.story.read += ledger.read;
            self.story.batches_lost += ledger.lost;
            self.story.cuts += ledger.cuts;
            self.story.retained += u64::from(ledger.moved() && !ledger.deleted());
            self.story.deleted += u64::from(ledger.deleted());
            self.story.duplicates += topic.duplicates.get();
            self.story.fenced += topic.fenced.get();
        }
        self.story
    }
}
