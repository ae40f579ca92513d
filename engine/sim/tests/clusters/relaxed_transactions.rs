//! Transactions stay atomic when all brokers lose power, even on topics that do not flush every write (relaxed
//! topics).

use std::time::Duration;

use coordinator::txn::ProducerIdAndEpoch;
use wire::{ErrorCode, end_txn, find_coordinator, init_producer_id};

use crate::cluster::{Cluster, SETTLED};
use crate::share_client::{call, decode, eventually};
use crate::txn_client::{TRANSACTIONAL_ID, contents, create, replica, send, transactional};

/// The topics and their `flush.messages`. With a value of 3, a topic reaches its flush threshold just before the
/// first transaction marker.
const TOPICS: [(&str, &str); 4] = [("durable", "1"), ("a", "3"), ("b", "3"), ("unflushed", "1000000")];

/// How far the first transaction gets before the power loss.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Progress {
    Open,
    /// The commit is acknowledged, and its markers are in flight.
    Committing,
    Committed,
    Aborted,
}

fn start(seed: u64, cores: Vec<u16>, dirs: usize, default_flush_messages: &'static str) -> Cluster {
    let brokers = cores.len();
    let settings = [
        ("transaction.state.log.num.partitions", "1"),
        ("log.flush.interval.messages", default_flush_messages),
    ];
    let cluster = Cluster::with_layout(seed, brokers, cores, dirs, &settings);
    cluster.universe.pass(Duration::from_secs(1));
    let mut machines: Vec<_> = (0..brokers).collect();
    for (name, flush_messages) in TOPICS {
        create(&cluster, name, &machines, &[("flush.messages", flush_messages)]);
        machines.rotate_left(1);
    }
    cluster
}

fn coordinator(cluster: &Cluster) -> usize {
    let find = find_coordinator::Request {
        key_type: 1,
        coordinator_keys: vec![TRANSACTIONAL_ID],
        ..Default::default()
    };
    call(cluster, 0, 4, &find);
    eventually(cluster, "a coordinator", || cluster.leader("__transaction_state"))
}

/// Initializes the transactional producer. This aborts any open transaction with the same transactional ID.
fn init_producer(cluster: &Cluster) -> ProducerIdAndEpoch {
    let (transactional_id, transaction_timeout_ms) = (Some(TRANSACTIONAL_ID), 60_000);
    let init = init_producer_id::Request { transactional_id, transaction_timeout_ms, ..Default::default() };
    eventually(cluster, "a producer ID", || {
        let body = call(cluster, coordinator(cluster), 4, &init);
        let init_producer_id::Response { error_code, producer_id: id, producer_epoch: epoch, .. } =
            decode(4, &body);
        (error_code == ErrorCode::None).then_some(ProducerIdAndEpoch { id, epoch })
    })
}

fn write(cluster: &Cluster, producer: ProducerIdAndEpoch, key: &str) -> Result<(), String> {
    TOPICS.into_iter().try_for_each(|(name, _)| {
        match send(cluster, name, 12, vec![transactional(producer, key)])[0] {
            ErrorCode::None => Ok(()),
            error => Err(format!("{name} rejected the {key} transaction with {error:?}")),
        }
    })
}

fn end(cluster: &Cluster, producer: ProducerIdAndEpoch, committed: bool) {
    let (producer_id, producer_epoch) = (producer.id, producer.epoch);
    let end = end_txn::Request { transactional_id: TRANSACTIONAL_ID, producer_id, producer_epoch, committed };
    let body = call(cluster, coordinator(cluster), 5, &end);
    assert_eq!(decode::<end_txn::Response>(5, &body).error_code, ErrorCode::None);
}

/// Cuts the power after one transaction, commits a second one, and reads every replica with `read_committed`.
fn check(mut cluster: Cluster, progress: Progress) -> Result<(), String> {
    let producer = init_producer(&cluster);
    // These records have an empty key, and leave each relaxed partition with an unflushed tail.
    for (name, _) in TOPICS.repeat(2) {
        cluster.produce(name, "plain").expect("an offset");
    }
    write(&cluster, producer, "first")?;
    if progress != Progress::Open {
        end(&cluster, producer, progress != Progress::Aborted);
    }
    if progress != Progress::Committing {
        cluster.universe.pass(Duration::from_secs(1));
    }
    let machines = 0..cluster.nodes.len();
    machines.clone().for_each(|machine| cluster.crash(machine));
    cluster.start_all();
    cluster.universe.pass(SETTLED);
    let producer = init_producer(&cluster);
    write(&cluster, producer, "second")?;
    end(&cluster, producer, true);
    cluster.universe.pass(Duration::from_secs(2));
    let expected: &[&str] = match progress {
        Progress::Committing | Progress::Committed => &["", "first", "second"],
        Progress::Open | Progress::Aborted => &["", "second"],
    };
    for (machine, name) in machines.flat_map(|machine| TOPICS.map(|(name, _)| (machine, name))) {
        let (shard, key) = replica(&cluster, machine, name);
        let (bounds, keys) =
            (shard.bounds(key).expect("hosted"), contents(&cluster, machine, name).live_keys);
        if keys != expected || bounds.last_stable != bounds.high_watermark {
            return Err(format!("{name} on machine {machine} has {keys:?} and {bounds:?}"));
        }
    }
    Ok(())
}

fn check_layout(cores: &[u16], dirs: usize) {
    for (seed, progress) in
        (0..).zip([Progress::Aborted, Progress::Committed, Progress::Committing, Progress::Open])
    {
        assert_eq!(check(start(seed, cores.to_vec(), dirs, "1"), progress), Ok(()), "{progress:?}");
    }
}

/// Returns whether an open transaction is aborted after a power loss, if the broker's default `flush.messages` would
/// leave the internal topics unflushed.
pub(crate) fn survive_with_relaxed_defaults() -> bool {
    (0..8).all(|seed| check(start(seed, vec![2], 2, "1000000"), Progress::Open).is_ok())
}

#[test]
fn transactions_survive_a_power_loss_on_one_or_several_shards() {
    check_layout(&[1], 1);
    check_layout(&[4], 1);
}

#[test]
fn transactions_survive_a_power_loss_on_several_disks() {
    check_layout(&[1], 3);
}

#[test]
fn transactions_survive_a_power_loss_on_all_brokers() {
    check_layout(&[2, 1, 2], 1);
}
