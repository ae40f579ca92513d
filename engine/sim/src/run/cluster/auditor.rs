//! The clients of the topic `keyed`, which has transactions, compaction or both. A `read_committed` consumer follows
//! the topic during the run. At the end, every replica is checked against the history of sent records.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;
use wire::{ErrorCode, Message, Reader, find_coordinator, offset_fetch};

use super::brokers::Brokers;
use super::features::Feature;
use super::fetch::{FetchPosition, IsolationLevel, fetch};
use super::history::History;
use super::keyed_writer::KeyedWriter;
use super::ledger::Partition;
use super::plan::Plan;
use super::read_back::{ReplicaLog, check_identical, read_replicas};
use super::transactor::{GROUP, PARTITIONS, TOPIC, TRANSACTORS, Transactor, coordinator};
use crate::run::topic::CheckResult;

/// The longest pause between two fetches, ms.
const PAUSE_MS_MAX: u64 = 100;

/// The maximum number of attempts to fetch the committed offsets at the end of a run, and the pause between attempts.
const AGAIN_MAX: u32 = 300;
const AGAIN: Duration = Duration::from_millis(100);

/// The tailing consumer's progress in one partition.
#[derive(Default)]
struct TailPosition {
    next: i64,
    /// The highest leader epoch seen. The consumer never returns to an older leader.
    leader_epoch: i32,
    /// The offsets of the transaction markers that the consumer has read past.
    markers: Vec<i64>,
}

pub(super) struct Auditor {
    partitions: Vec<Rc<Partition>>,
    pub(super) history: Rc<History>,
    transactors: Vec<Rc<Transactor>>,
    writers: Vec<Rc<KeyedWriter>>,
    tails: [RefCell<TailPosition>; PARTITIONS as usize],
}

impl Auditor {
    pub(super) fn new(plan: &Plan, partitions: &[Rc<Partition>]) -> Auditor {
        let history = Rc::new(History::new(plan.has(Feature::Compaction)));
        let transactor = |number| Rc::new(Transactor::new(number, history.clone(), plan.linger_ms_max));
        let writer = |partition| Rc::new(KeyedWriter::new(partition, history.clone()));
        Auditor {
            partitions: partitions.to_vec(),
            transactors: (0..TRANSACTORS)
                .filter(|_| plan.has(Feature::Transactions))
                .map(transactor)
                .collect(),
            writers: partitions.iter().cloned().map(writer).collect(),
            history,
            tails: Default::default(),
        }
    }

    /// Starts the producers and the tailing consumer.
    pub(super) fn start(self: &Rc<Self>, brokers: &Rc<Brokers>, random: &mut Random) {
        for transactor in &self.transactors {
            brokers.world.spawn(transactor.clone().run(brokers.clone(), random.split()));
        }
        for writer in &self.writers {
            brokers.world.spawn(writer.clone().run(brokers.clone(), random.split()));
        }
        brokers.world.spawn(self.clone().run(brokers.clone(), random.split()));
    }

    /// Gives every producer more work.
    pub(super) fn ask(&self) {
        self.transactors.iter().for_each(|transactor| transactor.ask(1));
        self.writers.iter().for_each(|writer| writer.ask(2));
    }

    /// Describes the remaining work, if there is any.
    pub(super) fn is_behind(&self) -> Option<String> {
        let writing = self.writers.iter().find_map(|writer| writer.is_behind());
        writing.or_else(|| self.transactors.iter().find_map(|transactor| transactor.is_behind()))
    }

    /// Returns the highest offset that DeleteRecords may use. A batch that its producer may still retry must stay in
    /// the log, because a new replica could not otherwise detect the retry as a duplicate.
    pub(super) fn deletable(&self, index: usize) -> i64 {
        let pending = self.history.first_offset(self.writers[index].pending());
        pending.unwrap_or(i64::MAX).min(self.tails[index].borrow().next)
    }

    async fn run(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        loop {
            brokers.world.sleep(Duration::from_millis(random.within(1..PAUSE_MS_MAX))).await;
            let partition = &self.partitions[random.index(self.partitions.len())];
            if let Err(error) = self.tail(&brokers, partition, &mut random).await {
                return brokers.fail(partition.told(&error));
            }
        }
    }

    async fn tail(&self, brokers: &Brokers, partition: &Partition, random: &mut Random) -> CheckResult {
        let tail = &self.tails[partition.index as usize];
        let leader = brokers.leader(TOPIC, partition.index, random);
        let leader = leader.filter(|(_, epoch)| *epoch >= tail.borrow().leader_epoch);
        let Some((broker, leader_epoch)) = leader else { return Ok(()) };
        tail.borrow_mut().leader_epoch = leader_epoch;
        let offset = tail.borrow().next;
        let position =
            FetchPosition { broker, leader_epoch, offset, isolation: IsolationLevel::ReadCommitted };
        let range = match fetch(brokers, partition, position, random).await? {
            Ok(range) => range,
            Err(code) if code.is_retriable() || code == ErrorCode::FencedLeaderEpoch => return Ok(()),
            Err(code) => return Err(format!("{position:?} failed with {code:?}")),
        };
        let result = range.records.iter().try_for_each(|record| self.history.tail(partition.index, record));
        result.map_err(|error| format!("{error}\n{position:?}: {}", range.describe()))?;
        let mut tail = tail.borrow_mut();
        tail.next = range.next;
        tail.markers.extend(range.markers);
        Ok(())
    }

    /// Checks every replica, after all faults have ended and the producers have finished their transactions.
    pub(super) async fn check(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        let failure = |partition: &Partition, log: &ReplicaLog, error: String| {
            partition.told(&log.failure(&format!("{error}\n{}", log.range.describe())))
        };
        let mut all = Vec::new();
        for partition in &self.partitions {
            let logs =
                read_replicas(brokers, partition, random).await.map_err(|error| partition.told(&error))?;
            if !self.history.is_compacted {
                check_identical(&logs).map_err(|error| partition.told(&error))?;
            }
            all.extend(logs.into_iter().map(|log| (partition, log)));
        }
        for (partition, log) in &all {
            for record in &log.range.records {
                let observed = self.history.observe(partition.index, record, log.isolation);
                observed.map_err(|error| failure(partition, log, error))?;
            }
        }
        for (partition, log) in &all {
            self.check_log(brokers, partition, log).map_err(|error| failure(partition, log, error))?;
        }
        if self.transactors.is_empty() {
            return Ok(());
        }
        let offsets = offsets(brokers, random).await.ok_or("the transactions' offsets cannot be fetched")?;
        self.history.check_offsets(&offsets)
    }

    fn check_log(&self, brokers: &Brokers, partition: &Partition, log: &ReplicaLog) -> CheckResult {
        let (tail, mut story) = (self.tails[partition.index as usize].borrow(), brokers.story.borrow_mut());
        let is_removed = |offset: &&i64| **offset >= log.log_start && !log.range.markers.contains(offset);
        story.markers_removed += tail.markers.iter().filter(is_removed).count() as u64;
        partition.ledger.borrow().check_log_start(log.log_start)?;
        self.history.check_log(partition.index, log, tail.next, &mut story)
    }
}

/// Fetches the offsets that the transactional producers committed. Each is the number of the producer's last
/// committed transaction that included an offset.
async fn offsets(brokers: &Brokers, random: &mut Random) -> Option<Vec<i64>> {
    const VERSION: i16 = 8;
    for _ in 0..AGAIN_MAX {
        brokers.world.sleep(AGAIN).await;
        let at = coordinator(brokers, (find_coordinator::KEY_GROUP, GROUP), random).await;
        let Some(mut connection) = at.and_then(|at| brokers.connect(at, random)) else { continue };
        let topic = offset_fetch::GroupTopic {
            name: TOPIC,
            partition_indexes: (0..PARTITIONS).collect(),
            ..Default::default()
        };
        let asked = offset_fetch::Group { group_id: GROUP, topics: Some(vec![topic]), ..Default::default() };
        let request =
            offset_fetch::Request { groups: vec![asked], require_stable: true, ..Default::default() };
        let body = brokers.call(&mut connection, VERSION, &request).await;
        connection.close();
        let Some(body) = body else { continue };
        let response = offset_fetch::Response::decode(VERSION, &mut Reader::new(&body)).ok()?;
        let group = response.groups.first()?;
        let topic = group.topics.first();
        let Some(topic) = topic.filter(|_| group.error_code == ErrorCode::None) else { continue };
        if topic.partitions.iter().all(|partition| partition.error_code == ErrorCode::None) {
            return Some(topic.partitions.iter().map(|partition| partition.committed_offset).collect());
        }
    }
    None
}
