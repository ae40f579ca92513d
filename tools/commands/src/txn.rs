//! `ringlog txn`, which inspects transactional IDs and their open transactions, using only standard Kafka requests.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use client::retry::until_ready;
use client::{ClientError, refused};
use serde_json::json;
use text::exit::UsageError;
use wire::describe_producers::ProducerState;
use wire::{describe_producers, describe_transactions, list_transactions, write_txn_markers};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, confirm, print_json};
use super::pattern::Pattern;
use super::table::table;

/// The transaction timeout in the InitProducerId request that fences a producer. The value has no effect, because
/// this command never starts a transaction.
const TIMEOUT_MS: i32 = 60_000;

/// The default maximum transaction timeout of a broker. A transaction that stays open for longer may be hanging.
const TIMEOUT_SECONDS_MAX: u32 = 900;

/// The arguments of `ringlog txn`.
#[derive(Args, Clone, Debug)]
pub struct TxnArgs {
    #[command(subcommand)]
    command: TxnCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum TxnCommand {
    /// List transactional IDs with their state, producer ID and coordinator
    #[command(visible_alias = "ls")]
    List {
        /// Transactional IDs to list: ID, ID* or ^REGEX [default: all]
        #[arg(value_name = "IDS")]
        ids: Vec<Pattern>,
        /// List only transactions in this state, such as Ongoing or CompleteCommit; may be repeated
        #[arg(long, value_name = "STATE", value_delimiter = ',')]
        state: Vec<String>,
    },
    /// Show a transaction's state, start time, timeout and partitions
    Describe {
        /// Transactional IDs
        #[arg(required = true, value_name = "IDS")]
        ids: Vec<String>,
    },
    /// Find hanging transactions, which are open in a partition but unknown to the coordinator and block read_committed
    /// consumers
    Hanging {
        /// Topics to search: TOPIC, TOPIC* or ^REGEX [default: all]
        #[arg(value_name = "TOPICS")]
        topics: Vec<Pattern>,
        /// Report only transactions whose last record is at least this old
        #[arg(long, value_name = "SECONDS", default_value_t = TIMEOUT_SECONDS_MAX)]
        older_than: u32,
    },
    /// Abort an open transaction and fence its producer, or abort a hanging transaction in one partition
    Abort {
        /// Transactional ID
        #[arg(value_name = "ID", required_unless_present = "producer_id", conflicts_with = "producer_id")]
        id: Option<String>,
        /// Producer ID of a hanging transaction to abort in --topic and --partition. This bypasses the coordinator, so
        /// use it only as a last resort
        #[arg(long, requires = "topic", requires = "partition")]
        producer_id: Option<i64>,
        /// Topic of the hanging transaction
        #[arg(long, short, requires = "producer_id")]
        topic: Option<String>,
        /// Partition of the hanging transaction
        #[arg(long, short, requires = "producer_id")]
        partition: Option<i32>,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

/// Runs `ringlog txn`.
pub fn run(args: &TxnArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let is_json = args.output.look().is_json();
    match &args.command {
        TxnCommand::List { ids, state } => {
            let mut found = list(&mut cluster, state)?;
            found.retain(|id, _| ids.is_empty() || ids.iter().any(|pattern| pattern.takes(id)));
            if is_json {
                let one = |(id, (producer, state, coordinator)): (&String, &TransactionListing)| {
                    json!({"transactional_id": id, "state": state, "producer_id": producer,
                        "coordinator": coordinator})
                };
                let transactions: Vec<_> = found.iter().map(one).collect();
                print_json([("transactions", transactions.into())]);
            } else {
                let row = |(id, (producer, state, coordinator)): (&String, &TransactionListing)| {
                    vec![id.clone(), state.clone(), producer.to_string(), coordinator.to_string()]
                };
                let rows: Vec<_> = found.iter().map(row).collect();
                print!("{}", table(&["ID", "STATE", "PRODUCER", "COORDINATOR"], &rows));
            }
        }
        TxnCommand::Describe { ids } => {
            let found: Result<Vec<_>, _> = ids.iter().map(|id| describe(&mut cluster, id)).collect();
            let found = found?;
            if is_json {
                print_json([("transactions", found.iter().map(as_json).collect::<Vec<_>>().into())]);
            } else {
                let heads = ["ID", "STATE", "PRODUCER", "EPOCH", "OPEN SINCE", "TIMEOUT MS", "PARTITIONS"];
                print!("{}", table(&heads, &found.iter().map(as_row).collect::<Vec<_>>()));
            }
        }
        TxnCommand::Hanging { topics, older_than } => {
            let found = hanging(&mut cluster, topics, i64::from(*older_than) * 1000)?;
            if is_json {
                print_json([(
                    "hanging",
                    found.iter().map(HangingTransaction::as_json).collect::<Vec<_>>().into(),
                )]);
            } else {
                let heads = ["TOPIC", "PARTITION", "PRODUCER", "EPOCH", "START OFFSET", "LAST RECORD MS"];
                print!(
                    "{}",
                    table(&heads, &found.iter().map(HangingTransaction::as_row).collect::<Vec<_>>())
                );
            }
        }
        TxnCommand::Abort { id, producer_id, topic, partition, yes } => {
            let what = match (id, producer_id, topic, partition) {
                (Some(id), ..) => format!("abort the open transaction of {id} and fence its producer"),
                (None, Some(producer), Some(topic), Some(partition)) => {
                    format!("abort the open transaction of producer {producer} in {topic}/{partition}")
                }
                _ => {
                    return Err(UsageError::new(
                        "specify a transactional ID, or all of --producer-id, --topic and --partition",
                    )
                    .into());
                }
            };
            if !yes {
                confirm(&what)?;
            }
            match (id, producer_id, topic, partition) {
                (Some(id), ..) => fence(&mut cluster, id)?,
                (_, Some(producer), Some(topic), Some(partition)) => {
                    end_hanging(&mut cluster, *producer, topic, *partition)?;
                }
                _ => unreachable!("these arguments were rejected above"),
            }
            if is_json {
                print_json([("aborted", json!(id))]);
            } else {
                println!("done: {what}");
            }
        }
    }
    Ok(())
}

/// A transaction's producer ID, state and coordinator.
type TransactionListing = (i64, String, i32);

/// Lists the transactional IDs. Every broker is queried, because each returns only the IDs that it coordinates.
fn list(cluster: &mut Cluster, states: &[String]) -> anyhow::Result<BTreeMap<String, TransactionListing>> {
    let mut found = BTreeMap::new();
    for node in cluster.nodes() {
        let (code, (unknown, listed)) = until_ready(|| {
            let state_filters = states.iter().map(String::as_str).collect();
            let request = list_transactions::Request { state_filters, ..Default::default() };
            let answer: list_transactions::Response<'_> = cluster.node(node)?.call(&request)?;
            let unknown: Vec<String> =
                answer.unknown_state_filters.into_iter().map(std::borrow::Cow::into_owned).collect();
            let one = |t: list_transactions::TransactionState<'_>| {
                (t.transactional_id.into_owned(), (t.producer_id, t.transaction_state.into_owned(), node))
            };
            let listed: Vec<_> = answer.transaction_states.into_iter().map(one).collect();
            Ok((answer.error_code, (unknown, listed)))
        })?;
        if code.is_err() {
            return Err(refused(format!("list the transactions of broker {node}"), code, None).into());
        }
        if let Some(unknown) = unknown.first() {
            return Err(UsageError::new(format!("unknown transaction state {unknown:?}")).into());
        }
        found.extend(listed);
    }
    Ok(found)
}

/// The result of DescribeTransactions for one transactional ID.
struct TransactionDescription {
    id: String,
    state: String,
    producer: i64,
    epoch: i16,
    timeout_ms: i32,
    started_ms: i64,
    topics: Vec<(String, Vec<i32>)>,
}

fn describe(cluster: &mut Cluster, id: &str) -> Result<TransactionDescription, ClientError> {
    let node = cluster.transaction_coordinator(id)?;
    let (code, found) = until_ready(|| {
        let request = describe_transactions::Request { transactional_ids: vec![id] };
        let answer: describe_transactions::Response<'_> = cluster.node(node)?.call(&request)?;
        let told = answer.transaction_states.into_iter().next().unwrap_or_default();
        let topics = told.topics.into_iter().map(|t| (t.topic.into_owned(), t.partitions));
        let described = TransactionDescription {
            id: id.to_owned(),
            state: told.transaction_state.into_owned(),
            producer: told.producer_id,
            epoch: told.producer_epoch,
            timeout_ms: told.transaction_timeout_ms,
            started_ms: told.transaction_start_time_ms,
            topics: topics.collect(),
        };
        Ok((told.error_code, described))
    })?;
    if code.is_err() {
        Err(refused(format!("describe the transaction of {id}"), code, None))
    } else {
        Ok(found)
    }
}

impl TransactionDescription {
    /// Returns the start time in milliseconds since the Unix epoch, or `None` if no transaction is open.
    fn since(&self) -> Option<i64> {
        (self.started_ms >= 0 && !self.topics.is_empty()).then_some(self.started_ms)
    }
}

fn as_json(found: &TransactionDescription) -> serde_json::Value {
    let topics: serde_json::Map<_, _> =
        found.topics.iter().map(|(topic, list)| (topic.clone(), list.clone().into())).collect();
    json!({"transactional_id": found.id, "state": found.state, "producer_id": found.producer,
        "producer_epoch": found.epoch, "timeout_ms": found.timeout_ms, "started_ms": found.since(),
        "partitions": topics})
}

fn as_row(found: &TransactionDescription) -> Vec<String> {
    let topic = |(topic, list): &(String, Vec<i32>)| {
        format!("{topic}:{}", list.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    };
    vec![
        found.id.clone(),
        found.state.clone(),
        found.producer.to_string(),
        found.epoch.to_string(),
        found.since().map_or("-".to_owned(), |ms| ms.to_string()),
        found.timeout_ms.to_string(),
        found.topics.iter().map(topic).collect::<Vec<_>>().join(" "),
    ]
}

/// A transaction that is open in a partition but unknown to its coordinator.
struct HangingTransaction {
    topic: String,
    partition: i32,
    producer: ProducerState,
}

impl HangingTransaction {
    fn as_json(&self) -> serde_json::Value {
        let ProducerState { producer_id, producer_epoch, last_timestamp, current_txn_start_offset, .. } =
            &self.producer;
        json!({"topic": self.topic, "partition": self.partition, "producer_id": producer_id,
            "producer_epoch": producer_epoch, "start_offset": current_txn_start_offset,
            "last_timestamp": last_timestamp})
    }

    fn as_row(&self) -> Vec<String> {
        let ProducerState { producer_id, producer_epoch, last_timestamp, current_txn_start_offset, .. } =
            &self.producer;
        let numbers = [
            i64::from(self.partition),
            *producer_id,
            i64::from(*producer_epoch),
            *current_txn_start_offset,
            *last_timestamp,
        ];
        std::iter::once(self.topic.clone()).chain(numbers.iter().map(ToString::to_string)).collect()
    }
}

/// Finds the hanging transactions in `topics` (KIP-664). These are open in a partition, have had no write for
/// `older_ms`, and are unknown to their coordinator.
fn hanging(
    cluster: &mut Cluster,
    topics: &[Pattern],
    older_ms: i64,
) -> anyhow::Result<Vec<HangingTransaction>> {
    let now_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let mut found = Vec::new();
    for topic in cluster.topics(None)? {
        if !topics.is_empty() && !topics.iter().any(|pattern| pattern.takes(&topic.name)) {
            continue;
        }
        for place in topic.partitions.iter().filter(|place| place.leader >= 0) {
            let asked = describe_producers::Topic { name: &topic.name, partition_indexes: vec![place.index] };
            let request = describe_producers::Request { topics: vec![asked] };
            let answer: describe_producers::Response<'_> = cluster.node(place.leader)?.call(&request)?;
            let told = answer.topics.into_iter().flat_map(|t| t.partitions).flat_map(|p| p.active_producers);
            let open = told.filter(|producer| {
                producer.current_txn_start_offset >= 0 && now_ms - producer.last_timestamp >= older_ms
            });
            let (topic, partition) = (&topic.name, place.index);
            found.extend(open.map(|producer| HangingTransaction {
                topic: topic.clone(),
                partition,
                producer,
            }));
        }
    }
    if found.is_empty() {
        return Ok(found);
    }
    let mut known = BTreeMap::new();
    for (id, (producer, ..)) in list(cluster, &[])? {
        if found.iter().any(|one| one.producer.producer_id == producer) {
            known.insert(producer, describe(cluster, &id)?.topics);
        }
    }
    let is_known = |one: &HangingTransaction| {
        let topics = known.get(&one.producer.producer_id).into_iter().flatten();
        topics.into_iter().any(|(topic, list)| *topic == one.topic && list.contains(&one.partition))
    };
    found.retain(|one| !is_known(one));
    Ok(found)
}

/// Fences the current producer of a transactional ID and aborts its open transaction, by sending InitProducerId.
fn fence(cluster: &mut Cluster, id: &str) -> Result<(), ClientError> {
    // Check that the ID exists first, because InitProducerId would create it.
    describe(cluster, id)?;
    let (code, _) = cluster.take_over_transactional_id(id, TIMEOUT_MS)?;
    if code.is_err() { Err(refused(format!("abort the transaction of {id}"), code, None)) } else { Ok(()) }
}

/// Aborts a hanging transaction in one partition (KIP-664).
fn end_hanging(cluster: &mut Cluster, producer: i64, topic: &str, partition: i32) -> anyhow::Result<()> {
    let known = cluster.existing(&[topic.to_owned()])?.remove(0);
    let Some(place) = known.partitions.iter().find(|p| p.index == partition) else {
        return Err(UsageError::no_partition(topic, known.partitions.len(), partition).into());
    };
    let client = cluster.node(place.leader)?;
    let (epoch, coordinator_epoch) = {
        let asked = describe_producers::Topic { name: topic, partition_indexes: vec![partition] };
        let request = describe_producers::Request { topics: vec![asked] };
        let answer: describe_producers::Response<'_> = client.call(&request)?;
        let producers = answer.topics.into_iter().flat_map(|t| t.partitions).flat_map(|p| p.active_producers);
        let open =
            producers.into_iter().find(|p| p.producer_id == producer && p.current_txn_start_offset >= 0);
        let Some(open) = open else {
            anyhow::bail!("producer {producer} has no transaction open in {topic}/{partition}");
        };
        (i16::try_from(open.producer_epoch)?, open.coordinator_epoch.max(0))
    };
    let marker = write_txn_markers::Marker {
        producer_id: producer,
        producer_epoch: epoch,
        transaction_result: false,
        topics: vec![write_txn_markers::Topic { name: topic, partition_indexes: vec![partition] }],
        coordinator_epoch,
        ..Default::default()
    };
    let answer: write_txn_markers::Response<'_> =
        client.call(&write_txn_markers::Request { markers: vec![marker] })?;
    let partitions = answer.markers.iter().flat_map(|m| &m.topics).flat_map(|t| &t.partitions);
    let code = partitions.map(|p| p.error_code).find(|code| code.is_err());
    match code {
        Some(code) => {
            Err(refused(format!("abort the transaction in {topic}/{partition}"), code, None).into())
        }
        None => Ok(()),
    }
}
