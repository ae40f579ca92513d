//! Exhausts small memory budgets with abandoned groups and one-time producers, while the other workloads run.
//!
//! The one-time producers keep retrying their batches until the faults end, and no batch may be stored twice. Most
//! write to one partition. Some late ones write to the others, which a full shard admits only within their guarantee.
//!
//! The other workloads keep their invariants, although their producers are evicted too. Their groups may be refused
//! until the faults end. The abandoned groups are then deleted, and the memory that this frees must let every workload
//! finish.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use base::record::{BatchBuilder, Codec};
use engine::node::CoreSizes;
use sim_machine::random::Random;
use storage::log::producers::PRODUCER_BYTES;
use wire::{ErrorCode, List, Message, Reader, Records, delete_groups, offset_commit, produce};

use super::brokers::Brokers;
use super::committer::coordinator;
use super::features::Feature;
use super::ledger::Partition;
use super::plan::Plan;
use super::producer::init;

/// The budget holds the groups of all other workloads, but only a part of this one's.
const GROUP_BUDGET_BYTES: usize = 512 << 10;

/// With so few, the producers of every workload are evicted and refused whenever the shared budget is taken. Half of
/// the runs use the larger number, which guarantees several producers to each partition.
const PRODUCERS_PER_CORE: [usize; 2] = [4, 12];

/// Long IDs let a few groups fill the budget, even if they are spread over two brokers.
const GROUPS: usize = 32;
const GROUP_ID_BYTES: usize = 16_000;

/// What the abandoned groups leave in `__consumer_offsets`: each ID is in a commit and in two tombstones.
pub(super) const GROUP_RECORD_BYTES: u64 = 3 * (GROUPS * GROUP_ID_BYTES) as u64;

const ONE_TIME_PRODUCERS: usize = 128;

/// This many one-time producers fill a core's minimum. After them, one in [`SPREAD_EVERY`] picks any partition.
const FILLING_PRODUCERS: usize = 48;
const SPREAD_EVERY: usize = 3;

/// The number under which the ledger knows the first one-time producer. It is above those of all other producers.
const FIRST_LEDGER_PRODUCER: usize = 1 << 30;

/// One in this many requests is a retry, until all producers have started.
const RETRIES_EVERY: usize = 4;

const PAUSE_MS_MAX: u64 = 60;

pub(super) fn shrink_budgets(sizes: &mut CoreSizes, seed: u64) {
    let producers = PRODUCERS_PER_CORE[usize::from(seed.is_multiple_of(2))];
    (sizes.group_bytes_max, sizes.producer_bytes) = (GROUP_BUDGET_BYTES, producers * PRODUCER_BYTES);
}

pub(super) struct MemoryLoad {
    seed: u64,
    partition: Rc<Partition>,
    /// The partitions that late producers pick from.
    spread: Vec<Rc<Partition>>,
    /// The groups that may exist.
    groups: RefCell<BTreeSet<String>>,
}

impl MemoryLoad {
    pub(super) fn new(plan: &Plan, plain: &[Rc<Partition>]) -> MemoryLoad {
        let spread = plain.iter().filter(|partition| !partition.may_lose).cloned().collect();
        MemoryLoad { seed: plan.seed, partition: plain[0].clone(), spread, groups: RefCell::default() }
    }

    pub(super) fn start(self: &Rc<Self>, brokers: &Rc<Brokers>) {
        let mut random = Feature::MemoryLimits.random(self.seed);
        brokers.world.spawn(self.clone().abandon_groups(brokers.clone(), random.split()));
        brokers.world.spawn(self.clone().run_producers(brokers.clone(), random.split()));
    }

    /// Describes the remaining work, if there is any.
    pub(super) fn is_behind(&self) -> Option<String> {
        let left = self.groups.borrow().len();
        (left > 0).then(|| format!("{left} abandoned groups have not been deleted"))
    }

    async fn abandon_groups(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        let mut created = 0;
        while !brokers.is_healed.get() {
            if created < GROUPS {
                let group = format!("{created:a<GROUP_ID_BYTES$}");
                created += usize::from(self.commit(&brokers, &group, &mut random).await.is_some());
            }
            pause(&brokers, &mut random).await;
        }
        while self.is_behind().is_some() {
            self.delete_groups(&brokers, &mut random).await;
            pause(&brokers, &mut random).await;
        }
    }

    /// Commits one offset. Returns `None` if no coordinator responded.
    async fn commit(&self, brokers: &Brokers, group: &str, random: &mut Random) -> Option<()> {
        const VERSION: i16 = 8;
        let broker = coordinator(brokers, group, random.index(brokers.count), random).await?;
        if brokers.is_healed.get() {
            return None;
        }
        let partitions = vec![offset_commit::Partition::default()];
        let request = offset_commit::Request {
            group_id: group,
            generation_id_or_member_epoch: -1,
            topics: vec![offset_commit::Topic {
                name: &self.partition.topic,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        self.groups.borrow_mut().insert(group.to_owned());
        brokers.request(broker, (VERSION, &request), random).await.map(drop)
    }

    /// Asks one broker to delete all remaining groups. It deletes those that it coordinates.
    async fn delete_groups(&self, brokers: &Brokers, random: &mut Random) -> Option<()> {
        const VERSION: i16 = 2;
        let groups = self.groups.borrow().clone();
        let request = delete_groups::Request { groups_names: groups.iter().map(String::as_str).collect() };
        let body = brokers.request(random.index(brokers.count), (VERSION, &request), random).await?;
        for result in delete_groups::Response::decode(VERSION, &mut Reader::new(&body)).ok()?.results {
            if matches!(result.error_code, ErrorCode::None | ErrorCode::GroupIdNotFound) {
                self.groups.borrow_mut().remove(&*result.group_id);
            }
        }
        Some(())
    }

    async fn run_producers(self: Rc<Self>, brokers: Rc<Brokers>, mut random: Random) {
        let mut batches: Vec<OneTimeBatch> = Vec::new();
        while !brokers.is_healed.get() {
            if batches.len() < ONE_TIME_PRODUCERS
                && random.index(RETRIES_EVERY) > 0
                && let Some(batch) = self.new_batch(&brokers, batches.len(), &mut random).await
            {
                batch.send(&brokers, &mut random).await;
                batches.push(batch);
            } else if !batches.is_empty() {
                batches[random.index(batches.len())].send(&brokers, &mut random).await;
            }
            pause(&brokers, &mut random).await;
        }
    }

    /// Builds the only batch of a new producer.
    async fn new_batch(&self, brokers: &Brokers, number: usize, random: &mut Random) -> Option<OneTimeBatch> {
        let (id, epoch) = init(brokers, random).await?;
        let producer = FIRST_LEDGER_PRODUCER + number;
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(id, epoch, 0);
        let value = [producer as u64, 0, id.0 as u64].map(u64::to_be_bytes).concat();
        builder.push(brokers.world.now().wall.0, None, Some(&value), &[]);
        let batch = builder.finish();

        let is_spread = number >= FILLING_PRODUCERS && number.is_multiple_of(SPREAD_EVERY);
        let partition =
            if is_spread { &self.spread[random.index(self.spread.len())] } else { &self.partition };
        partition.ledger.borrow_mut().send(&batch, producer, 0, true);
        Some(OneTimeBatch { partition: partition.clone(), bytes: batch })
    }
}

/// The only batch of a one-time producer.
struct OneTimeBatch {
    partition: Rc<Partition>,
    bytes: Vec<u8>,
}

impl OneTimeBatch {
    async fn send(&self, brokers: &Brokers, random: &mut Random) -> Option<()> {
        const VERSION: i16 = 9;
        let Partition { topic, index, .. } = &*self.partition;
        let (leader, _) = brokers.leader(topic, *index, random).filter(|_| !brokers.is_healed.get())?;
        let partitions = [produce::PartitionData { index: *index, records: Records::copied(&self.bytes) }];
        let topics =
            [produce::TopicData { name: topic, partition_data: List::of(&partitions), ..Default::default() }];
        let request = produce::Request {
            acks: -1,
            timeout_ms: 500,
            topic_data: List::of(&topics),
            ..Default::default()
        };
        brokers.request(leader, (VERSION, &request), random).await.map(drop)
    }
}

async fn pause(brokers: &Brokers, random: &mut Random) {
    brokers.world.sleep(Duration::from_millis(random.within(1..PAUSE_MS_MAX))).await;
}
