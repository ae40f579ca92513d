//! Starts the share group's clients, and checks the group once the cluster has healed.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::record::Records;
use sim_machine::random::Random;
use wire::{ErrorCode, Message, Reader, describe_share_group_offsets as describe};

use super::consumer::{ShareConsumer, Subscription};
use super::member::ShareMember;
use super::model::{DeliveryModel, SharePartition};
use super::outages::DeadLetterOutages;
use super::settings::{DEAD_LETTERS, EXPIRING, GROUP, ShareSettings};
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::features::Feature;
use crate::run::cluster::fetch::{ConsumedRecord, split_batches};
use crate::run::cluster::history::History;
use crate::run::cluster::ledger::Partition;
use crate::run::cluster::members::current_coordinator;
use crate::run::cluster::plan::Plan;
use crate::run::cluster::producer::Producer;
use crate::run::cluster::read_back::read_leader;
use crate::run::cluster::transactor;
use crate::run::topic::CheckResult;

const MEMBERS: usize = 3;

/// The producer number for the topic with a short retention. It selects `acks=all` without idempotence, because
/// retention could delete an idempotent producer's state.
const EXPIRING_PRODUCER: usize = 1;

const DRAINED_WITHIN: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The dead letters by source topic and partition.
type DeadLetters = BTreeMap<(String, i32), PartitionDeadLetters>;

/// The source offsets of one partition's dead letters.
#[derive(Default)]
struct PartitionDeadLetters {
    all: BTreeSet<i64>,
    without_value: BTreeSet<i64>,
}

pub(in crate::run::cluster) struct ShareGroup {
    subscription: Rc<Subscription>,
    members: [Rc<ShareMember>; MEMBERS],
    expiring: Rc<Producer>,
    dead_letters: Rc<Partition>,
    outages: Option<Rc<DeadLetterOutages>>,
    replicas: i16,
    random: RefCell<Random>,
}

impl ShareGroup {
    pub(in crate::run::cluster) fn new(
        plan: &Plan,
        mut consumed: Vec<Rc<Partition>>,
        keyed_history: Option<Rc<History>>,
    ) -> ShareGroup {
        let mut feature_random = Feature::ShareGroups.random(plan.seed);
        let mut random = feature_random.split();
        let settings = ShareSettings::draw(&mut random);
        let outages = DeadLetterOutages::draw(feature_random.split()).filter(|_| settings.has_dead_letters);

        let [expiring, dead_letters] = [EXPIRING, DEAD_LETTERS].map(|topic| {
            let (topic, in_sync_min) = (topic.to_owned(), plan.internal_in_sync_min.into());
            Rc::new(Partition { topic, index: 0, in_sync_min, may_lose: false, ledger: Default::default() })
        });
        // Retention may delete any offset.
        expiring.ledger.borrow_mut().deleted = i64::MAX;
        consumed.push(expiring.clone());
        let share = |partition| {
            Rc::new(SharePartition { partition, model: RefCell::new(DeliveryModel::new(settings)) })
        };
        let partitions = consumed.into_iter().map(share).collect();
        ShareGroup {
            subscription: Rc::new(Subscription {
                settings,
                partitions,
                keyed_history,
                is_draining: Cell::new(false),
            }),
            members: std::array::from_fn(|number| Rc::new(ShareMember::new(number))),
            expiring: Rc::new(Producer::new(EXPIRING_PRODUCER, expiring, 0)),
            dead_letters,
            outages,
            replicas: plan.first.min(3) as i16,
            random: RefCell::new(random),
        }
    }

    /// Creates the share group's own topics and stores its settings. This must complete before the user topics are
    /// created.
    pub(in crate::run::cluster) async fn configure(&self, brokers: &Brokers) -> CheckResult {
        self.subscription.settings.apply(brokers, self.replicas, &mut self.split()).await
    }

    pub(in crate::run::cluster) fn start(&self, brokers: &Rc<Brokers>) {
        let mut topics: Vec<_> = self.consumed().map(|partition| partition.topic.clone()).collect();
        topics.dedup();
        brokers.world.spawn(self.expiring.clone().run(brokers.clone(), self.split()));
        if let Some(outages) = &self.outages {
            brokers.world.spawn(outages.clone().run(brokers.clone()));
        }
        for member in &self.members {
            brokers.world.spawn(member.clone().run(brokers.clone(), topics.clone(), self.split()));
            for broker in 0..brokers.count {
                let (subscription, member) = (self.subscription.clone(), member.clone());
                let consumer = ShareConsumer {
                    brokers: brokers.clone(),
                    subscription,
                    member,
                    broker,
                    random: self.split(),
                };
                brokers.world.spawn(consumer.run());
            }
        }
    }

    /// The partitions that no other workload uses.
    pub(in crate::run::cluster) fn own_partitions(&self) -> [&Rc<Partition>; 2] {
        [&self.expiring.partition, &self.dead_letters]
    }

    /// The partition with a short retention.
    pub(in crate::run::cluster) fn expiring(&self) -> &Rc<Partition> {
        &self.expiring.partition
    }

    /// Produces to the topic with a short retention.
    pub(in crate::run::cluster) fn send(&self, batches: u64) {
        self.expiring.ask(batches);
    }

    /// Lets the consumers drain the topics, then checks that the broker skipped no record without a valid reason.
    pub(in crate::run::cluster) async fn check(&self, brokers: &Brokers) -> CheckResult {
        let (random, deadline) = (&mut self.split(), brokers.world.now().mono.after(DRAINED_WITHIN));
        self.subscription.is_draining.set(true);
        while let Err(error) = self.check_drained(brokers, random).await {
            if brokers.world.now().mono >= deadline || brokers.failure().is_some() {
                return Err(error);
            }
            brokers.world.sleep(POLL_INTERVAL).await;
        }
        self.subscription.is_draining.set(false);
        Ok(())
    }

    async fn check_drained(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        if let Some(outages) = &self.outages {
            outages.end(brokers, random).await?;
        }

        self.check_lag(brokers, random).await?;
        let mut dead_letters = self.read_dead_letters(brokers, random).await?;
        let count: usize = dead_letters.values().map(|letters| letters.all.len()).sum();
        for shared in &self.subscription.partitions {
            let partition = &shared.partition;
            let letters =
                dead_letters.remove(&(partition.topic.clone(), partition.index)).unwrap_or_default();
            self.check_partition(brokers, shared, &letters, random)
                .await
                .map_err(|error| partition.told(&error))?;
        }
        brokers.story.borrow_mut().dead_letters = count as u64;
        Ok(())
    }

    async fn check_partition(
        &self,
        brokers: &Brokers,
        shared: &SharePartition,
        dead_letters: &PartitionDeadLetters,
        random: &mut Random,
    ) -> CheckResult {
        let (key, _) = brokers.partition(&shared.partition).ok_or("the topic is gone")?;
        if !self.members.iter().any(|member| member.is_assigned((key.topic.0, key.index))) {
            return Err("no share member is assigned the partition".to_owned());
        }
        let log =
            read_leader(brokers, &shared.partition, self.subscription.settings.isolation, random).await?;
        let model = shared.model.borrow();
        for record in &log.records {
            let may_be_removed = self.may_be_compacted(brokers, &shared.partition, record)?
                || may_have_expired(brokers, &shared.partition, record);
            model.check_finished(record, &dead_letters.all, may_be_removed)?;

            let is_copied = self.subscription.settings.copies_dead_letters && record.value.is_some();
            let may_be_missing = may_be_removed || shared.partition.may_lose;
            if is_copied && !may_be_missing && dead_letters.without_value.contains(&record.offset) {
                return Err(format!("a dead letter lacks the value of its record: offset {}", record.offset));
            }
        }
        // After an unclean election, a dead letter may refer to an earlier record at the same offset.
        dead_letters
            .all
            .iter()
            .filter(|_| !shared.partition.may_lose)
            .try_for_each(|offset| model.check_dead_letter(*offset))
    }

    /// Returns whether a former leader may have lacked a record that the current leader still has, because each
    /// replica compacts its log independently. A record of the current leader epoch has had no other leader.
    fn may_be_compacted(
        &self,
        brokers: &Brokers,
        partition: &Partition,
        record: &ConsumedRecord,
    ) -> Result<bool, String> {
        let history = self.subscription.keyed_history.as_ref();
        let Some(history) = history.filter(|_| partition.topic == transactor::TOPIC) else {
            return Ok(false);
        };
        let id = history.observe(partition.index, record, self.subscription.settings.isolation)?;
        Ok(record.leader_epoch < brokers.leader_epoch(partition) && history.is_compactable(id))
    }

    async fn check_lag(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        const VERSION: i16 = 1;
        let broker =
            current_coordinator(brokers, GROUP, random).await.ok_or("the share group has no coordinator")?;
        let request = describe::Request {
            groups: vec![describe::RequestGroup { group_id: GROUP, topics: None }],
            ..Default::default()
        };
        let body = brokers
            .request(broker, (VERSION, &request), random)
            .await
            .ok_or("describing the share group timed out")?;
        let response =
            describe::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
        let group = response.groups.first().ok_or("the response lacks the share group")?;
        self.consumed().try_for_each(|partition| {
            let topics = group.topics.iter().filter(|topic| *topic.topic_name == *partition.topic);
            match topics
                .flat_map(|topic| &topic.partitions)
                .find(|data| data.partition_index == partition.index)
            {
                Some(data) if data.error_code == ErrorCode::None && data.lag == 0 => Ok(()),
                data => {
                    Err(partition
                        .told(&format!("the share group still lags: {data:?}, {:?}", group.error_code)))
                }
            }
        })
    }

    async fn read_dead_letters(&self, brokers: &Brokers, random: &mut Random) -> Result<DeadLetters, String> {
        let log =
            read_leader(brokers, &self.dead_letters, self.subscription.settings.isolation, random).await;
        let (log, mut letters) = (log.map_err(|error| self.dead_letters.told(&error))?, DeadLetters::new());
        for record in split_batches(&log.bytes).flat_map(|(header, payload)| Records::of(header, payload)) {
            let record = record.map_err(|error| error.to_string())?;
            let header = |name: &str| {
                let mut headers = record.headers;
                let header = headers
                    .find(|header| header.key.strip_prefix(b"__dlq.errors.") == Some(name.as_bytes()))?;
                String::from_utf8(header.value?.to_vec()).ok()
            };
            let source = || {
                Some((
                    (header("topic")?, header("partition")?.parse().ok()?),
                    header("offset")?.parse().ok()?,
                ))
            };
            let (partition, offset): ((String, i32), i64) =
                source().ok_or("a dead letter does not name its record")?;
            // After an unclean election, several records may have had the same offset.
            let may_repeat =
                self.consumed().any(|consumed| consumed.topic == partition.0 && consumed.may_lose);
            let found = letters.entry(partition.clone()).or_default();
            if record.value.is_none() {
                found.without_value.insert(offset);
            }
            if !found.all.insert(offset) && !may_repeat {
                return Err(format!("a dead letter is duplicated: {partition:?}, offset {offset}"));
            }
        }
        Ok(letters)
    }

    fn consumed(&self) -> impl Iterator<Item = &Partition> {
        self.subscription.partitions.iter().map(|shared| &*shared.partition)
    }

    fn split(&self) -> Random {
        self.random.borrow_mut().split()
    }
}

/// Whether a former leader's retention may have deleted a record that the current leader keeps, because its clock is
/// behind. Any other leader deletes the record too, before the check gives up.
fn may_have_expired(brokers: &Brokers, partition: &Partition, record: &ConsumedRecord) -> bool {
    let leader = brokers.partition(partition).and_then(|(_, state)| state.leader);
    partition.topic == EXPIRING
        && record.leader_epoch < brokers.leader_epoch(partition)
        && leader.is_some_and(|leader| brokers.is_clock_behind(leader.0 as usize - 1))
}
