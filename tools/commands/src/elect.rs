//! `ringlog partition elect`, which triggers preferred or unclean leader elections.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use clap::Args;
use client::metadata::{NamedPartition, PartitionInfo, TopicInfo};
use client::{Client, ClientError, granted, refused};
use serde_json::json;
use wire::{ErrorCode, elect_leaders};

use super::cluster::Cluster;
use super::names::Topics;
use super::output::{OutputFormat, confirm, print_json};

/// The timeout of an ElectLeaders request. It is below the connection's, so that the broker's reason arrives.
const TIMEOUT_MS: i32 = 25_000;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

const UNCLEAN_HELP: &str = "\
An unclean election can lose acknowledged records. It elects an out-of-sync
replica when no in-sync replica is available. Records that the new leader lacks
are removed from the partition. A replica that returns with them sets them
aside, and `ringlog log set-aside` lists them for export.
Consumers beyond the new log end offset resume according to auto.offset.reset.
If you can restart a broker that has an in-sync replica, do that instead.";

/// The arguments of `ringlog partition elect`.
#[derive(Args, Clone, Debug)]
#[command(after_help = UNCLEAN_HELP)]
pub(super) struct ElectArgs {
    #[command(flatten)]
    topics: Topics,
    /// Partitions to elect leaders for, comma-separated [default: all]
    #[arg(long, short, value_name = "PARTITIONS", value_delimiter = ',')]
    partition: Vec<i32>,
    /// Elect an out-of-sync replica if no in-sync replica is available. THIS CAN PERMANENTLY LOSE RECORDS
    #[arg(long)]
    unclean: bool,
    /// Do not ask for confirmation of an unclean election
    #[arg(long, short, requires = "unclean")]
    yes: bool,
}

/// Runs `ringlog partition elect`.
pub(super) fn run(cluster: &mut Cluster, args: &ElectArgs, look: OutputFormat) -> anyhow::Result<()> {
    let names = args.topics.resolve(cluster)?;
    let mut topics = cluster.existing(&names)?;
    let is_led = |cluster: &Cluster, p: &PartitionInfo| cluster.members.contains_key(&p.leader);
    for topic in &mut topics {
        if let Some(missing) =
            args.partition.iter().find(|index| !topic.partitions.iter().any(|p| p.index == **index))
        {
            anyhow::bail!("{} has no partition {missing}", topic.name);
        }
        let is_meant = |p: &PartitionInfo| args.partition.is_empty() || args.partition.contains(&p.index);
        topic.partitions.retain(|p| is_meant(p) && !(args.unclean && is_led(cluster, p)));
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    if args.unclean && !topics.is_empty() && !args.yes {
        confirm(&warning(&topics))?;
    }
    let told = if topics.is_empty() { HashMap::new() } else { elect(cluster, &topics, args.unclean)? };
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let leaders: HashMap<NamedPartition, i32> = cluster
        .topics(Some(&names))?
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|p| ((topic.name.clone(), p.index), p.leader)))
        .collect();
    show(&topics, &told, &leaders, look);
    let failed = topics.iter().flat_map(TopicInfo::places).find_map(|place| {
        let (code, detail) = told.get(&place)?;
        let is_failure = code.is_err() && *code != ErrorCode::ElectionNotNeeded;
        is_failure
            .then(|| refused(format!("elect a leader for {}/{}", place.0, place.1), *code, detail.clone()))
    });
    failed.map_or(Ok(()), |error| Err(error.into()))
}

/// Describes the possible data loss of an unclean election, for the confirmation prompt.
fn warning(topics: &[TopicInfo]) -> String {
    let partitions =
        topics.iter().flat_map(TopicInfo::places).map(|(topic, index)| format!("{topic}/{index}"));
    let partitions = partitions.collect::<Vec<_>>().join(", ");
    let in_sync: BTreeSet<i32> =
        topics.iter().flat_map(|topic| &topic.partitions).flat_map(|p| p.isr.iter().copied()).collect();
    let in_sync: Vec<String> = in_sync.iter().map(i32::to_string).collect();
    match &in_sync[..] {
        [] => format!("elect out-of-sync leaders for {partitions} and lose any records that they lack"),
        [one] => format!(
            "lose the records of {partitions} that only broker {one} has (it sets them aside if it returns)"
        ),
        all => {
            format!(
                "lose the records of {partitions} that only brokers {} have (they set them aside if they \
                 return)",
                all.join(", ")
            )
        }
    }
}

/// Requests a preferred leader election for these partitions. Partitions whose preferred replica cannot lead yet stay
/// as they are, but an election that times out is an error.
pub(super) fn prefer(cluster: &mut Cluster, places: &[NamedPartition]) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in places {
        topics.entry(topic).or_default().push(*partition);
    }
    let asked = topics.into_iter().map(|(topic, partitions)| elect_leaders::Topic { topic, partitions });
    let results = call(cluster, asked.collect(), PREFERRED)?;

    let timed_out = results
        .into_iter()
        .filter(|(_, (code, _))| *code == ErrorCode::RequestTimedOut)
        .min_by(|a, b| a.0.cmp(&b.0));
    match timed_out {
        Some(((topic, index), (code, detail))) => {
            Err(refused(format!("elect a leader for {topic}/{index}"), code, detail))
        }
        None => Ok(()),
    }
}

type ElectionResults = HashMap<NamedPartition, (ErrorCode, Option<String>)>;

fn elect(cluster: &mut Cluster, topics: &[TopicInfo], unclean: bool) -> anyhow::Result<ElectionResults> {
    let asked = topics.iter().map(|topic| elect_leaders::Topic {
        topic: &topic.name,
        partitions: topic.partitions.iter().map(|p| p.index).collect(),
    });
    Ok(call(cluster, asked.collect(), if unclean { UNCLEAN } else { PREFERRED })?)
}

fn call(
    cluster: &mut Cluster,
    topics: Vec<elect_leaders::Topic<'_>>,
    election_type: i8,
) -> Result<ElectionResults, ClientError> {
    let request =
        elect_leaders::Request { election_type, topic_partitions: Some(topics), timeout_ms: TIMEOUT_MS };
    cluster.ask_controller(|client| send(client, &request))
}

fn send(client: &mut Client, request: &elect_leaders::Request<'_>) -> Result<ElectionResults, ClientError> {
    let answer: elect_leaders::Response<'_> = client.call(request)?;
    granted("elect leaders", answer.error_code, None)?;

    let mut told = ElectionResults::new();
    for topic in answer.replica_election_results {
        for p in topic.partition_result {
            // A ZooKeeper broker reports this error for each partition instead of the whole request.
            if p.error_code == ErrorCode::NotController {
                return Err(refused("elect leaders", p.error_code, None));
            }
            let detail = p.error_message.map(std::borrow::Cow::into_owned);
            told.insert((topic.topic.to_string(), p.partition_id), (p.error_code, detail));
        }
    }
    Ok(told)
}

fn show(
    topics: &[TopicInfo],
    told: &ElectionResults,
    leaders: &HashMap<NamedPartition, i32>,
    look: OutputFormat,
) {
    let elected = topics
        .iter()
        .flat_map(TopicInfo::places)
        .filter(|place| told.get(place).is_some_and(|(code, _)| !code.is_err()));
    let elected: BTreeMap<NamedPartition, Option<i32>> = elected
        .map(|place| (place.clone(), leaders.get(&place).copied().filter(|node| *node >= 0)))
        .collect();
    if look.is_json() {
        let one = |((topic, partition), leader): (&NamedPartition, &Option<i32>)| json!({"topic": topic, "partition": partition, "leader": leader});
        return print_json([("elected", elected.iter().map(one).collect::<Vec<_>>().into())]);
    }
    for ((topic, partition), leader) in &elected {
        let leader = leader.map_or("no broker".to_owned(), |node| format!("broker {node}"));
        println!("{leader} leads {topic}/{partition}");
    }
    if elected.is_empty() {
        eprintln!("no election was needed");
    }
}
