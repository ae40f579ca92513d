//! Checks that the state which a broker keeps between fetches is never stale.
//!
//! A consumer follows all partitions on one broker over a long-lived connection. If a replica is the same before and
//! after a fetch, the consumer must then know its offsets, whether or not the response has listed the partition.

use std::rc::Rc;
use std::time::Duration;

use metadata::PartitionState;
use sim_machine::random::Random;
use storage::shard::LogBounds;
use wire::ErrorCode;

use super::brokers::{Brokers, id};
use super::ledger::{Partition, batches};
use crate::run::topic::CheckResult;
use crate::tail_consumer::{TailConsumer, TailedPartition};

const FETCHES_PER_CONNECTION: usize = 60;

/// A core's guaranteed memory for fetches in runs with small budgets. The consumer must borrow beyond it.
pub(super) const SMALL_FETCH_BUDGET_BYTES: usize = 8 * 1024;

/// Unknown partitions make the fetch too wide to be admitted without memory.
const UNKNOWN_PARTITIONS: i32 = 16;

/// The exclusive upper bound on the pause between fetches, and on their `max_wait_ms`.
const PAUSE_MS: u64 = 300;

/// A partition as one broker has it.
#[derive(PartialEq, Debug)]
struct ReplicaSnapshot {
    state: PartitionState,
    bounds: Option<LogBounds>,
    is_tiered: bool,
}

fn snapshot(brokers: &Brokers, broker: usize, partitions: &[Rc<Partition>]) -> Vec<Option<ReplicaSnapshot>> {
    let image = brokers.settled_image(broker);
    let replica = |partition: &Rc<Partition>| {
        let image = image.as_ref()?;
        let (key, state) = image.topic(&partition.topic)?.keyed().nth(partition.index as usize)?;
        let bounds = brokers.shard(broker, state)?.bounds(key).ok();
        Some(ReplicaSnapshot {
            state: state.clone(),
            bounds,
            is_tiered: image.remote().generation(key.topic).is_some(),
        })
    };
    partitions.iter().map(replica).collect()
}

/// Consumes until the run ends. The batches of the `plain` partitions are also checked against their ledgers.
pub(super) async fn follow_log_ends(
    brokers: Rc<Brokers>,
    [plain, keyed]: [Vec<Rc<Partition>>; 2],
    mut random: Random,
) {
    let partitions = [&plain[..], &keyed[..]].concat();
    loop {
        brokers.world.sleep(Duration::from_millis(PAUSE_MS)).await;
        let broker = random.index(brokers.count);
        let Some(connection) = brokers.connect(broker, &mut random) else { continue };
        let names = partitions.iter().map(|partition| (&*partition.topic, partition.index));
        let names = names.chain((0..UNKNOWN_PARTITIONS).map(|index| ("unknown", index)));
        let mut consumer = TailConsumer::new(connection, random.index(2) == 0, names);
        consumer.is_read_committed = random.index(2) == 0;
        for round in 0..FETCHES_PER_CONNECTION {
            let before = snapshot(&brokers, broker, &partitions);
            for (tailed, replica) in consumer.partitions.iter_mut().zip(&before) {
                // Mostly leave out a partition with an error, which would end every wait.
                let has_failed = tailed.error != ErrorCode::None;
                tailed.is_paused = (random.index(8) == 0) != has_failed;
                if let Some(bounds) = replica.as_ref().and_then(|replica| replica.bounds)
                    && (has_failed || round == 0)
                {
                    tailed.offset = bounds.high_watermark.0;
                }
            }
            let fetch = consumer.fetch((random.within(0..2) * random.within(1..PAUSE_MS)) as i32);
            if brokers.run_with_timeout(fetch).await.flatten().is_none() {
                break;
            }
            let after = snapshot(&brokers, broker, &partitions);
            for (at, tailed) in consumer.partitions.iter().take(partitions.len()).enumerate() {
                let stable = after[at].as_ref().filter(|_| before[at] == after[at]);
                let result =
                    stable.map_or(Ok(()), |replica| check_offsets(tailed, broker, replica)).and_then(|()| {
                        plain.get(at).map_or(Ok(()), |partition| check_batches(tailed, partition))
                    });
                if let Err(error) = result {
                    return brokers.fail(partitions[at].told(&error));
                }
            }
            brokers.world.sleep(Duration::from_millis(random.within(0..PAUSE_MS))).await;
        }
        consumer.connection.close();
    }
}

fn check_offsets(tailed: &TailedPartition, broker: usize, replica: &ReplicaSnapshot) -> CheckResult {
    let TailedPartition { high_watermark, log_start, .. } = *tailed;
    let is_current = replica.bounds.is_some_and(|bounds| {
        replica.state.replicas.contains(&id(broker))
            && bounds.high_watermark.0 == high_watermark
            && (replica.is_tiered || bounds.log_start.0 == log_start)
    });
    if is_current || tailed.is_paused || tailed.error != ErrorCode::None {
        return Ok(());
    }
    Err(format!(
        "a consumer on {:?} knows the offsets {log_start}..{high_watermark} of {replica:?}",
        id(broker)
    ))
}

fn check_batches(tailed: &TailedPartition, partition: &Partition) -> CheckResult {
    // A follower may still serve records that an unclean election has discarded.
    if !partition.may_lose {
        for batch in batches(&tailed.records) {
            partition.ledger.borrow_mut().see(batch, false)?;
        }
    }
    Ok(())
}
