//! Tiers the other workloads' topics, and adds two topics for the cases that their models rule out. The records of
//! [`ARCHIVE`] expire and its tiering may be disabled. [`DOOMED`] is deleted.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use base::{LeaderEpoch, Offset};
use sim_machine::random::Random;
use storage::shard::{Isolation, PeekPosition};
use wire::create_topics;

use super::admin::{FINAL_LOCAL_MS, TieringMode, delete_topic, set_mode};
use super::bulk::{BULK, BulkLoad};
use super::monitor::{Monitor, WatchedPartition};
use super::plan::{Retention, TieringAct, TieringPlan};
use super::reader::RemoteConsumer;
use crate::bucket::SimBucket;
use crate::run::cluster::REST;
use crate::run::cluster::admin::{config, create};
use crate::run::cluster::brokers::{Brokers, id};
use crate::run::cluster::features::Feature;
use crate::run::cluster::history::History;
use crate::run::cluster::ledger::Partition;
use crate::run::cluster::plan::Plan;
use crate::run::cluster::producer::Producer;
use crate::run::cluster::transactor;
use crate::run::topic::CheckResult;

const ARCHIVE: &str = "archive";
const DOOMED: &str = "doomed";

/// The producer number that selects idempotence.
const PRODUCER: usize = 0;

/// The interval of the monitor's checks. It is shorter than most transactions and than the brokers' task interval.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The bucket is listed at every this many checks, because listing costs more than the rest.
const CHECKS_PER_LISTING: usize = 10;

const RETRY_BACKOFF: Duration = Duration::from_millis(250);

pub(in crate::run::cluster) struct TieringWorkload {
    brokers: Rc<Brokers>,
    bucket: SimBucket,
    retention: Retention,
    replicas: i16,
    /// The other workloads' partitions that can be tiered.
    shared: Vec<Rc<Partition>>,
    keyed_history: Option<Rc<History>>,
    archive: Rc<Producer>,
    doomed: Rc<Producer>,
    pub(in crate::run::cluster) bulk: Option<Rc<BulkLoad>>,
    monitor: RefCell<Monitor>,
    random: RefCell<Random>,
}

impl TieringWorkload {
    pub(in crate::run::cluster) fn new(
        (plan, tiering): (&Plan, &TieringPlan),
        brokers: Rc<Brokers>,
        mut shared: Vec<Rc<Partition>>,
        keyed_history: Option<Rc<History>>,
    ) -> TieringWorkload {
        let bucket = brokers.bucket.clone().expect("a run with tiering has a bucket");
        shared.retain(|partition| partition.topic != transactor::TOPIC || !plan.has(Feature::Compaction));
        let [archive, doomed, bulk] = [ARCHIVE, DOOMED, BULK].map(|topic| {
            let (topic, in_sync_min) = (topic.to_owned(), plan.internal_in_sync_min.into());
            Rc::new(Partition { topic, index: 0, in_sync_min, may_lose: false, ledger: Default::default() })
        });
        archive.ledger.borrow_mut().deleted = i64::MAX;
        bulk.ledger.borrow_mut().has_markers = true;
        let has_clock_jumps = plan.has(Feature::ClockJumps);
        let watch = |partition: &Rc<Partition>| {
            let history = keyed_history.clone().filter(|_| partition.topic == transactor::TOPIC);
            let is_verifiable = !has_clock_jumps || matches!(tiering.retention, Retention::Bytes(_));
            let retention = (partition.topic == ARCHIVE && is_verifiable).then_some(tiering.retention);
            WatchedPartition::new(partition.clone(), history, retention)
        };
        let watched = shared.iter().chain([&archive, &doomed, &bulk]).map(watch).collect();
        let monitor = Monitor::new(bucket.clone(), watched);
        let disk_bytes = plan.small_disks.map(|disks| disks.capacity(brokers.count) - disks.floor_bytes());
        TieringWorkload {
            bulk: disk_bytes.map(|bytes| Rc::new(BulkLoad::new(brokers.clone(), bulk, bytes))),
            brokers,
            bucket,
            retention: tiering.retention,
            replicas: plan.first.min(3) as i16,
            shared,
            keyed_history,
            archive: Rc::new(Producer::new(PRODUCER, archive, 0)),
            doomed: Rc::new(Producer::new(PRODUCER, doomed, 0)),
            monitor: RefCell::new(monitor),
            random: RefCell::new(Random::new(!tiering.seed)),
        }
    }

    /// Creates the own topics, and tiers most of the existing ones. An action may tier the others later.
    pub(in crate::run::cluster) async fn configure(&self) -> CheckResult {
        let (brokers, random) = (&*self.brokers, &mut self.split());
        let (limit, value) = match self.retention {
            Retention::Ms(ms) => ("retention.ms", ms.to_string()),
            Retention::Bytes(bytes) => ("retention.bytes", bytes.to_string()),
        };
        let mut topics = [ARCHIVE, DOOMED].map(|name| {
            let configs = TieringMode::draw_uploading(random).configs().into_iter();
            create_topics::Topic {
                name,
                num_partitions: 1,
                replication_factor: self.replicas,
                configs: configs.map(|(name, value)| config(name, value)).collect(),
                ..Default::default()
            }
        });
        topics[0].configs.push(config(limit, &value));
        let mut connection = brokers.connect(0, random).ok_or("broker 1 is down")?;
        let bulk = self.bulk.as_ref().map(|_| BulkLoad::topic(self.replicas));
        create(brokers, &mut connection, topics.into_iter().chain(bulk).collect()).await?;
        for partition in self.shared.iter().filter(|partition| partition.index == 0) {
            if brokers.partition(partition).is_some() && random.index(5) > 0 {
                self.insist(&partition.topic, TieringMode::draw_uploading(random), random).await?;
            }
        }
        Ok(())
    }

    pub(in crate::run::cluster) fn start(self: &Rc<Self>) {
        let (brokers, world) = (&self.brokers, &self.brokers.world);
        for producer in
            [&self.archive, &self.doomed].into_iter().chain(self.bulk.iter().map(|bulk| &bulk.producer))
        {
            world.spawn(producer.clone().run(brokers.clone(), self.split()));
        }
        // After an unclean election, a follower may still serve records that the election discarded.
        let partitions = self.partitions().filter(|partition| !partition.may_lose).cloned().collect();
        let keyed_history = self.keyed_history.clone();
        world.spawn(RemoteConsumer { brokers: brokers.clone(), partitions, keyed_history }.run(self.split()));
        world.spawn(self.clone().watch());
    }

    async fn watch(self: Rc<Self>) {
        for turn in (0..CHECKS_PER_LISTING).cycle() {
            self.brokers.world.sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check() {
                return self.brokers.fail(error);
            }
            if let Some(image) = self.brokers.newest().filter(|_| turn == 0) {
                self.monitor.borrow_mut().note_objects(&image);
            }
        }
    }

    /// Checks the invariants that always hold.
    pub(in crate::run::cluster) fn check(&self) -> CheckResult {
        self.monitor.borrow_mut().check(&self.brokers)
    }

    /// The partition whose records expire.
    pub(in crate::run::cluster) fn archive(&self) -> &Rc<Partition> {
        &self.archive.partition
    }

    pub(in crate::run::cluster) fn bulk_partition(&self) -> Option<&Rc<Partition>> {
        self.bulk.as_ref().map(|bulk| &bulk.producer.partition)
    }

    pub(in crate::run::cluster) fn send(&self, batches: u64) {
        self.archive.ask(batches);
        if self.brokers.partition(&self.doomed.partition).is_some() {
            self.doomed.ask(1);
        }
    }

    /// Describes the remaining work, if there is any.
    pub(in crate::run::cluster) fn is_behind(&self) -> Option<String> {
        self.archive.is_behind().or_else(|| self.bulk.as_ref()?.is_behind())
    }

    /// Starts an action in the background.
    pub(in crate::run::cluster) fn act(self: &Rc<Self>, act: TieringAct) {
        let workload = self.clone();
        self.brokers.requests_in_flight.update(|count| count + 1);
        self.brokers.world.spawn(async move {
            if let Err(error) = workload.perform(act).await {
                workload.brokers.fail(error);
            }
            workload.brokers.requests_in_flight.update(|count| count - 1);
        });
    }

    async fn perform(&self, act: TieringAct) -> CheckResult {
        match act {
            TieringAct::Fault { fault, ms } => {
                self.bucket.faults(|faults| fault.inject(faults));
                let (bucket, ended) =
                    (self.bucket.clone(), self.brokers.world.sleep(Duration::from_millis(ms)));
                self.brokers.world.spawn(async move {
                    ended.await;
                    bucket.heal();
                });
            }
            TieringAct::Alter { draw } => {
                let random = &mut Random::new(draw);
                let any = &self.shared[random.index(self.shared.len())];
                let partition = if random.coin() { any } else { self.archive() };
                let mode = match random.index(4) {
                    0 => TieringMode::CopyDisabled,
                    1 if partition.ledger.borrow().expires() => TieringMode::Disabled,
                    _ => TieringMode::draw_uploading(random),
                };
                let is_altered = set_mode(&self.brokers, &partition.topic, mode, random).await?;
                self.brokers.story.borrow_mut().tiering_changes += u64::from(is_altered);
            }
            TieringAct::Stall { ms, end } => {
                let (bulk, mut random) = (self.bulk.clone().ok_or("the disks are not small")?, self.split());
                self.brokers
                    .world
                    .spawn(async move { bulk.stall(Duration::from_millis(ms), end, &mut random).await });
            }
            TieringAct::DeleteTopic => delete_topic(&self.brokers, DOOMED, &mut self.split()).await,
        }
        Ok(())
    }

    /// Tiers every topic and deletes [`DOOMED`], after the faults have ended.
    pub(in crate::run::cluster) async fn finish(&self) -> CheckResult {
        let (brokers, random) = (&*self.brokers, &mut self.split());
        for partition in self.partitions().filter(|partition| partition.index == 0) {
            self.insist(&partition.topic, TieringMode::LocalMs(FINAL_LOCAL_MS), random).await?;
        }
        let deadline = brokers.world.now().mono.after(REST);
        while brokers.partition(&self.doomed.partition).is_some() {
            if brokers.world.now().mono >= deadline {
                return Err(format!("the topic {DOOMED} cannot be deleted"));
            }
            delete_topic(brokers, DOOMED, random).await;
            brokers.world.sleep(RETRY_BACKOFF).await;
        }
        Ok(())
    }

    /// Checks that uploads, retention and deletion have caught up with an idle cluster.
    pub(in crate::run::cluster) fn check_settled(&self) -> CheckResult {
        self.check_caught_up()?;
        self.monitor.borrow().check_deleted(&self.brokers.newest().ok_or("no broker is running")?)
    }

    /// Checks that uploads and retention have caught up with an idle cluster, under each topic's current settings.
    pub(in crate::run::cluster) fn check_caught_up(&self) -> CheckResult {
        self.monitor.borrow().check_size_limits()?;
        self.partitions()
            .try_for_each(|partition| self.check_retention(partition).map_err(|error| partition.told(&error)))
    }

    fn check_retention(&self, partition: &Partition) -> CheckResult {
        let image = self.brokers.newest().ok_or("no broker is running")?;
        let (key, state) = self.brokers.partition(partition).ok_or("the topic is gone")?;
        let configs = &image.topic_by_id(key.topic).ok_or("the topic is gone")?.configs;
        if image.remote().generation(key.topic).is_none() {
            return Ok(());
        }
        let uploaded_end = image.remote().log(key).map_or(Offset::ZERO, |log| log.end());
        if configs.get("remote.log.copy.disable").is_none_or(|disabled| disabled != "true") {
            let leader = state.leader.and_then(|leader| self.brokers.shard(leader.0 as usize - 1, &state));
            let backlog = leader.and_then(|shard| shard.retention().upload_backlog(key, uploaded_end));
            if backlog.is_none_or(|backlog| backlog.waiting_since.is_some()) {
                return Err(format!("the uploads stay at offset {uploaded_end}"));
            }
        }
        let limit = |name: &str| configs.get(name).and_then(|value| value.parse::<u64>().ok());
        for broker in 0..self.brokers.count {
            let Some(shard) = self.brokers.shard(broker, &state) else { continue };
            let Some(ends) = shard.replica_log().replica_offsets(key) else { continue };
            // A size limit needs to delete the oldest segment only if it is uploaded, and the later ones reach the limit.
            let oldest_end = shard.copier().copyable_segment_end(key, ends.log_start);
            let later_bytes = oldest_end.filter(|end| *end <= uploaded_end).and_then(|from| {
                let (last_epoch, isolation) = (LeaderEpoch(-1), Isolation::ReadUncommitted);
                Some(shard.reader().peek(PeekPosition { key, from, last_epoch, isolation }).ok()?.bytes)
            });
            let is_too_large =
                later_bytes.zip(limit("local.retention.bytes")).is_some_and(|(bytes, max)| bytes >= max);
            if is_too_large || limit("local.retention.ms").is_some() && ends.log_start < ends.log_end {
                return Err(format!("broker {} keeps {ends:?}", id(broker).0));
            }
        }
        // As in Kafka, total retention compares the producer's timestamps with the leader's clock.
        let expires = partition.topic == ARCHIVE
            && matches!(self.retention, Retention::Ms(_))
            && !state.leader.is_some_and(|leader| self.brokers.is_clock_behind(leader.0 as usize - 1));
        if expires && image.remote_partition(key).is_some_and(|remote| !remote.offsets().is_empty()) {
            return Err("the uploaded records do not expire".to_owned());
        }
        Ok(())
    }

    /// Repeats a change until it is acknowledged.
    async fn insist(&self, topic: &str, mode: TieringMode, random: &mut Random) -> CheckResult {
        let world = &self.brokers.world;
        let deadline = world.now().mono.after(REST);
        while !set_mode(&self.brokers, topic, mode, random).await? {
            if world.now().mono >= deadline {
                return Err(format!("{topic}: {mode:?} cannot be set"));
            }
            world.sleep(RETRY_BACKOFF).await;
        }
        Ok(())
    }

    /// The partitions that can be tiered and exist until the end of the run.
    fn partitions(&self) -> impl Iterator<Item = &Rc<Partition>> {
        self.shared.iter().chain([self.archive()]).chain(self.bulk_partition())
    }

    fn split(&self) -> Random {
        self.random.borrow_mut().split()
    }
}
