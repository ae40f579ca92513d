//! Carries a plan out.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use engine::base::NodeId;
use engine::io::DiskFault;
use engine::metadata::Image;
use engine::node::PeerSetup;
use engine::peer::Secret;
use uuid::Uuid;

use super::admin::{LOSSY, create_first, create_late, delete};
use super::auditor::Auditor;
use super::brokers::{BROKERS, Brokers, id};
use super::committer::Committer;
use super::consumer::consume;
use super::ledger::{Ledger, Partition};
use super::look::{check_logs, check_rest, check_shown, note_losses};
use super::mover::reassign;
use super::plan::{Act, Exchange, PRODUCERS, Plan, Ruin};
use super::producer::Producer;
use crate::network::Net;
use crate::node::{SimNode, setup};
use crate::random::Random;
use crate::run::Outcome;
use crate::run::keep::Keep;
use crate::run::story::Story;
use crate::run::topic::Finding;
use crate::universe::Universe;

/// A healed cluster has come to rest within this.
pub const REST: Duration = Duration::from_secs(30);

/// How often somebody looks whether it has.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Batches that each producer sends once all is healed.
const LAST_BATCHES: u64 = 30;

/// A broker has so many cores at most, and another number after each start.
const CORES_MAX: u64 = 3;

/// A follower that does not hear its leader is out of sync by then.
const OUT_OF_SYNC: Duration = Duration::from_secs(7);

/// A broker tries again after a second what its disk has failed to do, and has done it by then.
const TRIED_AGAIN: Duration = Duration::from_secs(2);

/// The machine of the clients.
const CLIENTS: usize = BROKERS;

pub(super) fn run(plan: &Plan, keep: Option<&Keep>, printed: bool) -> Outcome {
    let mut run = Run::new(plan, printed);
    let failure = run.all(plan, keep).err().or_else(|| run.brokers.failure());
    let Run { universe, brokers, mut story, .. } = run;
    story.acknowledged += brokers.acknowledged.get();
    story.duplicates += brokers.duplicates.get();
    story.read += brokers.read.get();
    story.adopted += brokers.adopted();
    let hash = universe.trace_hash() ^ story.acknowledged.rotate_left(20) ^ story.read.rotate_left(40);
    Outcome { failure, story, hash }
}

struct Run {
    universe: Universe,
    brokers: Rc<Brokers>,
    partitions: Vec<Rc<Partition>>,
    producers: Vec<Rc<Producer>>,
    committer: Rc<Committer>,
    /// Who writes in transactions, and reads what these committed.
    auditor: Option<Rc<Auditor>>,
    /// When each starts that does not run; it is starting where that has passed.
    starts_at: [Option<Duration>; BROKERS],
    /// The one that joins was started once.
    has_joined: bool,
    /// How many were there from the beginning; this is the machine of the one that joins.
    first: usize,
    /// How many of them founded the cluster.
    founders: usize,
    /// The data directory of each.
    directories: [u128; BROKERS],
    /// The metadata as brokers knew them, by their last entry: whoever knows as much knows the same.
    images: BTreeMap<u64, Image>,
    /// Who led each partition, how many were in sync, and who had it.
    known: Vec<(i32, usize, Vec<NodeId>)>,
    story: Story,
    printed: bool,
}

impl Run {
    fn new(plan: &Plan, printed: bool) -> Run {
        let universe = Universe::new(plan.seed ^ 0xc1, BROKERS + 1);
        let count = plan.first + usize::from(plan.joins_at.is_some());
        let brokers = Rc::new(Brokers::new(universe.machine(CLIENTS).clone(), count));
        let mut partitions = Vec::new();
        for (number, topic) in plan.topics.iter().enumerate() {
            for index in 0..topic.partitions {
                let (in_sync_min, ledger) = (topic.in_sync_min.into(), Ledger::default().into());
                partitions.push(Rc::new(Partition {
                    topic: format!("t{number}"),
                    index,
                    in_sync_min,
                    may_lose: false,
                    ledger,
                }));
            }
        }
        let drawn = |number| {
            Rc::new(Producer::new(number, partitions[universe.random(|r| r.index(partitions.len()))].clone()))
        };
        let mut producers: Vec<Rc<Producer>> = (0..PRODUCERS).map(drawn).collect();
        if plan.ruin.is_some() {
            let (topic, ledger) = (LOSSY.to_owned(), Ledger::default().into());
            let lossy = Rc::new(Partition { topic, index: 0, in_sync_min: 1, may_lose: true, ledger });
            // One that is idempotent, and one that is not.
            producers[1..3]
                .iter_mut()
                .zip(1..)
                .for_each(|(p, n)| *p = Producer::new(n, lossy.clone()).into());
            partitions.push(lossy);
        }
        Run {
            producers,
            committer: Rc::default(),
            auditor: plan.transacts.then(|| Auditor::new().into()),
            known: vec![(0, 0, Vec::new()); partitions.len()],
            universe,
            brokers,
            partitions,
            starts_at: [None; BROKERS],
            has_joined: false,
            first: plan.first,
            founders: plan.founders,
            directories: std::array::from_fn(|broker| 100 + broker as u128),
            images: BTreeMap::new(),
            story: Story::default(),
            printed,
        }
    }

    fn all(&mut self, plan: &Plan, keep: Option<&Keep>) -> Finding {
        self.found(plan)?;
        self.universe.net().faults(|faults| *faults = plan.faults.clone());
        for (number, op) in plan.ops.iter().enumerate() {
            self.pass(op.after)?;
            if plan.joins_at == Some(number) {
                self.join();
            }
            if keep.is_none_or(|keep| keep.acts.contains(&number)) {
                self.note(|| format!("{number}: {:?}", op.act));
                self.act(op.act, keep.is_some_and(|keep| keep.plain.contains(&number)));
            }
        }
        self.heal();
        self.until(
            |run| run.partitions.iter().all(|partition| run.knows(partition)),
            || "no topic is created on a broker that joined".to_owned(),
        )?;
        self.until(|run| run.all_vote(), || "too few brokers vote".to_owned())?;
        if let Some(absent) = plan.absent {
            self.note(|| format!("all is healed, and broker {absent} away"));
            self.stop(absent, false);
            self.starts_at[absent] = None;
            self.come_to_rest(Some(absent))?;
            self.starts_at[absent] = Some(self.universe.now());
        }
        self.note(|| "all is healed".to_owned());
        self.come_to_rest(None)?;
        if let Some(ruin) = plan.ruin {
            self.ruin(ruin)?;
            self.come_to_rest(None)?;
        }
        let (committer, brokers, random) =
            (self.committer.clone(), self.brokers.clone(), self.universe.random(Random::split));
        self.universe.run_until(CLIENTS, async move { committer.check(&brokers, random).await })?;
        if let Some(auditor) = self.auditor.clone() {
            let (brokers, random) = (self.brokers.clone(), self.universe.random(Random::split));
            self.universe.run_until(CLIENTS, async move { auditor.check(&brokers, random).await })?;
        }
        if let Some(exchange) = plan.exchange {
            self.note(|| format!("broker {} gets another disk: {exchange:?}", plan.first));
            self.exchange(exchange);
            self.come_to_rest(None)?;
        }
        let (universe, brokers) = (&self.universe, &self.brokers);
        self.partitions.iter().try_for_each(|partition| check_logs(universe, brokers, partition))
    }

    /// One of two replicas misses what the other one has, which is gone then: it leads, and the other comes back.
    fn ruin(&mut self, how: Ruin) -> Finding {
        let newest = self.brokers.newest().ok_or("nobody serves")?;
        let state = &newest.topic(LOSSY).ok_or("a topic is gone")?.partitions[0];
        let leader = state.leader.ok_or("nobody leads")?.0 as usize - 1;
        let follower = state.replicas.iter().map(|node| node.0 as usize - 1).find(|node| *node != leader);
        let follower = follower.ok_or("it has one replica")?;
        self.note(|| format!("broker {follower} hears nothing of {leader}, which is gone then: {how:?}"));
        self.act(Act::Part { a: leader, b: follower }, false);
        self.pass(OUT_OF_SYNC)?;
        self.producers.iter().for_each(|producer| producer.ask(LAST_BATCHES));
        self.pass(OUT_OF_SYNC)?;
        match how {
            Ruin::Dead => self.stop(leader, true),
            Ruin::Unheard => self.act(Act::Isolate { broker: leader }, false),
        }
        let is_led = move |run: &Run| {
            let state =
                run.brokers.newest().and_then(|image| Some(image.topic(LOSSY)?.partitions[0].clone()));
            state.is_some_and(|state| state.leader == Some(id(follower)))
        };
        if how == Ruin::Dead {
            self.open_ways();
        }
        self.until(is_led, || "nobody leads what whoever is left may lead".to_owned())?;
        self.producers.iter().for_each(|producer| producer.ask(LAST_BATCHES));
        self.pass(Duration::from_secs(1))?;
        self.open_ways();
        if how == Ruin::Dead {
            self.starts_at[leader] = Some(self.universe.now());
        }
        Ok(())
    }

    /// One more broker joins.
    fn join(&mut self) {
        if !self.has_joined {
            let now = self.universe.now();
            self.starts_at[self.first] = Some(self.starts_at[self.first].map_or(now, |at| at.min(now)));
        }
    }

    /// The broker that joined loses its disk, and gets an empty one.
    fn exchange(&mut self, how: Exchange) {
        let now = self.universe.now();
        let gone =
            if how == Exchange::Alone { self.first..self.brokers.count } else { 0..self.brokers.count };
        for broker in gone {
            self.stop(broker, true);
            self.starts_at[broker] = Some(now);
        }
        self.universe.machine(self.first).exchange_disk();
        self.directories[self.first] += 100;
    }

    /// Whether as many vote as found the cluster, and three where there are so many.
    fn all_vote(&self) -> bool {
        let voters = self.founders.max(if self.first >= 3 { 3 } else { 1 });
        let newest = self.brokers.newest();
        newest.is_some_and(|image| match image.voters() {
            Some(set) => !set.is_joint() && set.voters.len() == voters,
            None => self.founders == voters,
        })
    }

    fn knows(&self, partition: &Partition) -> bool {
        self.brokers.newest().is_some_and(|image| image.topic(&partition.topic).is_some())
    }

    /// The first brokers find each other, and topics are created.
    fn found(&mut self, plan: &Plan) -> Finding {
        (0..plan.first).for_each(|broker| self.start(broker));
        self.until(
            |run| (0..run.first).all(|broker| run.brokers.serves(broker)),
            || "no cluster came to be".to_owned(),
        )?;
        let mut topics = plan.topics.clone();
        if plan.joins_at.is_some() {
            topics.pop();
            let (brokers, random) = (self.brokers.clone(), self.universe.random(Random::split));
            let (name, late) = (format!("t{}", topics.len()), plan.topics[topics.len()]);
            self.brokers.world.spawn(async move { create_late(&brokers, &name, late, random).await });
        }
        let (brokers, random) = (self.brokers.clone(), self.universe.random(Random::split));
        let plan = plan.clone();
        self.universe
            .run_until(CLIENTS, async move { create_first(&brokers, &plan, &topics, random).await })?;
        for producer in &self.producers {
            let random = self.universe.random(Random::split);
            self.brokers.world.spawn(producer.clone().run(self.brokers.clone(), random));
        }
        if let Some(auditor) = &self.auditor {
            auditor.start(&self.brokers, &mut self.universe.random(Random::split));
        }
        let random = self.universe.random(Random::split);
        self.brokers.world.spawn(consume(self.brokers.clone(), self.partitions.clone(), random));
        let (committer, brokers, random) =
            (self.committer.clone(), self.brokers.clone(), self.universe.random(Random::split));
        self.brokers.world.spawn(async move { committer.run(&brokers, random).await });
        Ok(())
    }

    fn act(&mut self, act: Act, plain: bool) {
        let net = self.universe.net().clone();
        match act {
            Act::Send { producer, batches } => {
                self.producers[producer].ask(batches);
                self.auditor.iter().for_each(|auditor| auditor.ask(1));
            }
            Act::Delete { partition, draw } => {
                let (brokers, partition) = (self.brokers.clone(), self.partitions[partition].clone());
                self.brokers.world.spawn(async move {
                    if let Err(error) = delete(&brokers, &partition, &mut Random::new(draw)).await {
                        brokers.fail(partition.told(&error));
                    }
                });
            }
            Act::Reassign { partition, draw } => {
                let (brokers, partition, first) =
                    (self.brokers.clone(), self.partitions[partition].clone(), self.first);
                self.brokers.world.spawn(async move {
                    let mut random = Random::new(draw);
                    // What only the one that joins had would go with its disk.
                    if let Err(error) = reassign(&brokers, first, &partition, &mut random).await {
                        brokers.fail(partition.told(&error));
                    }
                });
            }
            Act::Block { from, to } => net.block(from, to, true),
            Act::Part { a, b } => {
                net.block(a, b, true);
                net.block(b, a, true);
            }
            Act::Isolate { broker } => {
                self.story.isolated += 1;
                for other in (0..BROKERS).filter(|other| *other != broker) {
                    net.block(broker, other, true);
                    net.block(other, broker, true);
                }
            }
            Act::Heal => {
                self.open_ways();
                (0..BROKERS).for_each(|broker| self.ail(broker, 0, 0));
            }
            Act::Freeze { broker, ms } => self.universe.freeze(broker, Duration::from_millis(ms)),
            // A start that the disk fails is refused, which machines alone are tried for.
            Act::Ail { broker, eio_ppm, late_ms } if self.brokers.serves(broker) => {
                self.ail(broker, eio_ppm, late_ms)
            }
            Act::Ail { .. } => {}
            Act::Jump { broker, ms } => self.universe.machine(broker).jump(ms),
            Act::Crash { broker, power, down_ms } => {
                self.stop(broker, power && !plain);
                self.starts_at[broker] = Some(self.universe.now() + Duration::from_millis(down_ms));
            }
            Act::Stop { broker, down_ms } => {
                self.end(broker);
                self.starts_at[broker] = Some(self.universe.now() + Duration::from_millis(down_ms));
            }
        }
    }

    fn open_ways(&self) {
        for (from, to) in (0..BROKERS).flat_map(|from| (0..BROKERS).map(move |to| (from, to))) {
            if from != to {
                self.universe.net().block(from, to, false);
            }
        }
    }

    fn ail(&self, broker: usize, eio_ppm: u32, late_ms: u64) {
        let late = Duration::from_millis(late_ms);
        self.universe
            .machine(broker)
            .faults(|faults| (faults.eio_ppm, faults.flushes_late) = (eio_ppm, late));
    }

    fn heal(&mut self) {
        self.act(Act::Heal, false);
        self.universe.net().heal();
        let now = self.universe.now();
        self.starts_at = self.starts_at.map(|at| at.map(|at| at.min(now)));
        if self.brokers.count > self.first {
            self.join();
        }
    }

    /// Whatever happens from now on goes by itself: a broker starts, beside all others.
    fn start(&mut self, broker: usize) {
        self.starts_at[broker] = None;
        self.has_joined |= broker == self.first;
        let world = self.universe.machine(broker).clone();
        let own = id(broker).0.to_string();
        let cores = self.universe.random(|r| r.within(1..CORES_MAX + 1)) as u16;
        let mut setup = setup(cores, &[("node.id", &own), ("transaction.state.log.num.partitions", "2")]);
        setup.directory = Uuid::from_u128(self.directories[broker]);
        setup.advertised[0].host = format!("machine-{broker}");
        let founds = broker < self.founders;
        let others = (0..self.founders).filter(|other| founds && *other != broker);
        let known = self.universe.random(|r| r.index(self.founders));
        let peers = PeerSetup {
            secret: Secret::new("known to all three"),
            incarnation: Uuid::from_u128(self.universe.random(|r| r.bits()).into()),
            brokers: others.map(|other| (id(other), Net::address(other))).collect(),
            names_itself: founds,
            bootstrap: if founds { Vec::new() } else { vec![Net::address(known)] },
            address: Net::address(broker),
        };
        let (brokers, net, here) = (self.brokers.clone(), self.universe.net().clone(), world.clone());
        world.spawn(async move {
            match SimNode::join(&here, (&net, broker), setup, peers).await {
                Ok(node) => brokers.put(broker, node),
                Err(error) => brokers.fail(format!("broker {} does not start: {error}", id(broker).0)),
            }
        });
    }

    /// A broker is gone at once, with its power or without.
    fn stop(&mut self, broker: usize, power: bool) {
        self.story.crashes += 1;
        self.ail(broker, 0, 0);
        let node = self.brokers.take(broker);
        if power {
            drop(node);
            self.universe.crash(broker);
        } else {
            // The kernel says so to its clients.
            drop(node.inspect(SimNode::hang_up));
            self.universe.kill(broker);
        }
    }

    /// A broker is asked to stop, and does. It may tell of an error that its disk has given it a moment ago, and of no other.
    fn end(&mut self, broker: usize) {
        self.ail(broker, 0, 0);
        let machine = self.universe.machine(broker);
        let has_failed =
            machine.counters().last_fault.is_some_and(|at| machine.now().mono.since(at) < TRIED_AGAIN);
        if let Some(node) = self.brokers.take(broker) {
            self.story.closes += 1;
            let ended = self.universe.run_until(broker, async move {
                node.cores[0].leave_cluster().await;
                let ended = node.stop().await;
                node.hang_up();
                ended
            });
            if let Err(error) = ended
                && !(has_failed && error.fault == DiskFault::Io)
            {
                self.brokers.fail(format!("broker {} does not stop: {error}", id(broker).0));
            }
        }
        self.universe.kill(broker);
    }

    /// Lets time pass, and brokers start whose time has come.
    fn pass(&mut self, time: Duration) -> Finding {
        let end = self.universe.now() + time;
        loop {
            let due = (0..BROKERS).filter_map(|broker| Some((self.starts_at[broker]?, broker))).min();
            let Some((at, broker)) = due.filter(|(at, _)| *at <= end) else { break };
            self.universe.pass(at.saturating_sub(self.universe.now()));
            self.note(|| format!("broker {broker} starts"));
            self.start(broker);
        }
        self.universe.pass(end.saturating_sub(self.universe.now()));
        self.look()
    }

    fn look(&mut self) -> Finding {
        if let Some(failure) = self.brokers.failure() {
            return Err(failure);
        }
        let Some(image) = self.brokers.newest() else { return Ok(()) };
        for broker in 0..BROKERS {
            let Some(known) = self.brokers.image(broker) else { continue };
            let same = self.images.entry(known.position().index).or_insert_with(|| known.clone());
            if *same != known {
                return Err(format!("broker {} knows other metadata than others did", id(broker).0));
            }
        }
        for (partition, known) in self.partitions.iter().zip(&mut self.known) {
            self.story.unclean += note_losses(&self.brokers, partition);
            check_shown(&self.brokers, partition)?;
            // The first look is before there are any.
            let Some(topic) = image.topic(&partition.topic) else { continue };
            let state = &topic.partitions[partition.index as usize];
            let (leader, in_sync) = (state.leader.map_or(0, |node| node.0), state.isr.len());
            self.story.failovers += u64::from(leader != known.0 && leader != 0 && known.0 != 0);
            self.story.joined += u64::from(in_sync > known.1 && known.1 != 0);
            let settled = if state.reassignment.is_none() { &state.replicas } else { &known.2 };
            self.story.reassigned += u64::from(*settled != known.2 && !known.2.is_empty());
            *known = (if leader == 0 { known.0 } else { leader }, in_sync, settled.clone());
        }
        Ok(())
    }

    /// Waits until something holds.
    fn until(&mut self, holds: impl Fn(&Run) -> bool, words: impl Fn() -> String) -> Finding {
        let give_up = self.universe.now() + REST;
        while !holds(self) {
            if self.universe.now() >= give_up {
                return Err(words());
            }
            self.pass(LOOK_EVERY)?;
        }
        Ok(())
    }

    /// Everything works from now on, but for a broker that is away.
    fn come_to_rest(&mut self, absent: Option<usize>) -> Finding {
        let give_up = self.universe.now() + REST;
        // Replicas come back to partitions that are written.
        self.producers.iter().for_each(|producer| producer.ask(LAST_BATCHES));
        self.auditor.iter().for_each(|auditor| auditor.ask(1));
        loop {
            self.pass(LOOK_EVERY)?;
            let Err(why) = self.check_rest(absent) else { return Ok(()) };
            if self.universe.now() >= give_up {
                return Err(format!("not at rest: {why}"));
            }
        }
    }

    fn check_rest(&self, absent: Option<usize>) -> Finding {
        for broker in (0..self.brokers.count).filter(|broker| Some(*broker) != absent) {
            if !self.brokers.serves(broker) {
                return Err(format!("broker {} does not serve", id(broker).0));
            }
        }
        self.partitions.iter().try_for_each(|partition| check_rest(&self.brokers, partition, absent))?;
        if absent.is_some() {
            return Ok(());
        }
        let transacting = self.auditor.iter().find_map(|auditor| auditor.is_behind());
        let behind = self.producers.iter().find_map(|producer| producer.is_behind()).or(transacting);
        behind.map_or(Ok(()), Err)
    }

    fn note(&self, words: impl FnOnce() -> String) {
        if self.printed {
            println!("{:>12.3} ms  {}", self.universe.now().as_micros() as f64 / 1_000.0, words());
        }
    }
}
