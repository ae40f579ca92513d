//! A consumer that reads any replica at random offsets that only the bucket holds.

use std::rc::Rc;
use std::time::Duration;

use base::Offset;
use sim_machine::random::Random;
use wire::ErrorCode;

use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::fetch::{FetchPosition, FetchedRange, IsolationLevel, fetch};
use crate::run::cluster::history::History;
use crate::run::cluster::ledger::{Partition, batches};
use crate::run::cluster::transactor;
use crate::run::topic::CheckResult;

const PAUSE_MS_MAX: u64 = 400;

/// The number of fetches at one position. The first ones usually return no records, because they start the load.
const ATTEMPTS: usize = 5;

pub(super) struct RemoteConsumer {
    pub(super) brokers: Rc<Brokers>,
    pub(super) partitions: Vec<Rc<Partition>>,
    pub(super) keyed_history: Option<Rc<History>>,
}

impl RemoteConsumer {
    /// Consumes until the run ends.
    pub(super) async fn run(self, mut random: Random) {
        loop {
            self.brokers.world.sleep(Duration::from_millis(random.within(1..PAUSE_MS_MAX))).await;
            let partition = &self.partitions[random.index(self.partitions.len())];
            if let Err(error) = self.read(partition, &mut random).await {
                return self.brokers.fail(partition.told(&error));
            }
        }
    }

    async fn read(&self, partition: &Partition, random: &mut Random) -> CheckResult {
        let brokers = &*self.brokers;
        let Some((key, state)) = brokers.partition(partition) else { return Ok(()) };
        let broker = state.replicas[random.index(state.replicas.len())].0 as usize - 1;
        let remote = brokers.replica_image(broker, &state).and_then(|image| image.remote_partition(key));
        let Some((remote, ends)) = remote.zip(brokers.ends(broker, key, &state)) else { return Ok(()) };
        let offsets = remote.offsets().start.0 as u64..remote.log.end().min(ends.log_start).0 as u64;
        if offsets.is_empty() {
            return Ok(());
        }
        let offset = random.within(offsets) as i64;
        let isolation = [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted][random.index(2)];
        let position = FetchPosition { broker, leader_epoch: -1, offset, isolation };
        for _ in 0..ATTEMPTS {
            let response = fetch(brokers, partition, position, random).await?;
            let now = brokers.newest().and_then(|image| image.remote_partition(key));
            let is_retained = brokers.is_remote(broker, partition, offset)
                && now.is_some_and(|now| {
                    now.generation == remote.generation && now.offsets().contains(&Offset(offset))
                });
            match response {
                Ok(range) if is_retained && range.log_start > offset => {
                    return Err(format!("{position:?} reports the log start offset {}", range.log_start));
                }
                Ok(range) if range.bytes.is_empty() => {}
                Ok(range) => return self.check(partition, position, &range),
                Err(ErrorCode::OffsetOutOfRange) if !is_retained => break,
                Err(code) if code.is_retriable() && code != ErrorCode::OffsetOutOfRange => break,
                Err(code) => return Err(format!("{position:?} failed with {code:?}")),
            }
        }
        Ok(())
    }

    fn check(&self, partition: &Partition, position: FetchPosition, range: &FetchedRange) -> CheckResult {
        let history = self.keyed_history.as_ref().filter(|_| partition.topic == transactor::TOPIC);
        let mut next = position.offset;
        for batch in batches(&range.bytes) {
            if !(batch.first..batch.next).contains(&next) {
                return Err(format!("{position:?} returned {batch:?} instead of offset {next}"));
            }
            next = batch.next;
            if history.is_none() {
                partition.ledger.borrow_mut().see(batch, partition.may_lose)?;
            }
        }
        let Some(history) = history else { return Ok(()) };
        let observe = |record| history.observe(partition.index, record, position.isolation).map(drop);
        range.records.iter().try_for_each(observe)
    }
}
