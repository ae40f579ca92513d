//! `ringlog partition`: describes replicas, ISRs and reassignments, and dispatches the other subcommands.

use std::collections::HashMap;

use clap::{Args, Subcommand};
use client::metadata::{NamedPartition, PartitionInfo, TopicInfo};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::elect;
use super::output::{OutputArgs, OutputFormat, print_json};
use super::pattern::Pattern;
use super::placement::move_partitions::{self, MoveArgs};
use super::reassign::{OngoingReassignment, moves};
use super::replica_lag::ReplicaLags;
use super::table::{table_within, terminal_columns};

/// The arguments of `ringlog partition`.
#[derive(Args, Clone, Debug)]
pub struct PartitionArgs {
    #[command(subcommand)]
    command: PartitionCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum PartitionCommand {
    /// Show each partition's leader, ISR, replica lag and reassignment in progress
    Describe {
        /// Topics to show: NAME, NAME* or ^REGEX [default: all]
        #[arg(value_name = "TOPICS", value_delimiter = ',')]
        topics: Vec<Pattern>,
    },
    /// Run a preferred leader election, or an unclean leader election with --unclean
    Elect(elect::ElectArgs),
    /// Move partitions to other brokers or log directories
    Move(MoveArgs),
}

/// Runs the command and returns the exit code.
pub fn run(args: &PartitionArgs) -> anyhow::Result<u8> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let topics = match &args.command {
        PartitionCommand::Describe { topics } => topics,
        PartitionCommand::Elect(elect) => {
            return elect::run(&mut cluster, elect, args.output.look()).map(|()| 0);
        }
        PartitionCommand::Move(moves) => {
            return move_partitions::run(&mut cluster, moves, args.output.look());
        }
    };
    let mut found = cluster.topics(None)?;
    found.retain(|t| topics.is_empty() || topics.iter().any(|pattern| pattern.takes(&t.name)));
    if found.is_empty() && !topics.is_empty() {
        anyhow::bail!("no topic matches the given names or patterns");
    }
    let moves = moves(&mut cluster)?;
    let lags = ReplicaLags::learn(&mut cluster, &found);
    match args.output.look() {
        OutputFormat::Json => print_json([("partitions", json_of(&found, &moves, &lags))]),
        OutputFormat::Text => print!("{}", text_of(&found, &moves, &lags, terminal_columns())),
    }
    Ok(0)
}

fn each(topics: &[TopicInfo]) -> impl Iterator<Item = (NamedPartition, &PartitionInfo)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|p| ((topic.name.clone(), p.index), p)))
}

fn json_of(
    topics: &[TopicInfo],
    moves: &HashMap<NamedPartition, OngoingReassignment>,
    lags: &ReplicaLags,
) -> Value {
    let one = |(place, p): (NamedPartition, &PartitionInfo)| {
        let OngoingReassignment { adding, removing } = moves.get(&place).cloned().unwrap_or_default();
        let leader = Some(p.leader).filter(|node| *node >= 0);
        let object = json!({"topic": place.0, "partition": p.index, "leader": leader, "epoch": p.epoch,
            "replicas": p.replicas, "isr": p.isr, "adding": adding, "removing": removing});
        lags.with_json(object, &place, p)
    };
    each(topics).map(one).collect::<Vec<_>>().into()
}

/// Formats the partitions as a table of at most `room` terminal columns. The LAG column omits replicas that are
/// caught up.
fn text_of(
    topics: &[TopicInfo],
    moves: &HashMap<NamedPartition, OngoingReassignment>,
    lags: &ReplicaLags,
    room: Option<usize>,
) -> String {
    let list = |nodes: &[i32]| nodes.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    let row = |(place, p): (NamedPartition, &PartitionInfo)| {
        let leader = if p.leader < 0 { "none".to_owned() } else { p.leader.to_string() };
        let moves = moves.get(&place).cloned().unwrap_or_default();
        let comes = moves.adding.iter().map(|node| format!("+{node}"));
        let goes = moves.removing.iter().map(|node| format!("-{node}"));
        let (lag, moving) = (lags.offsets_text(&place, p), comes.chain(goes).collect::<Vec<_>>().join(" "));
        let cells =
            [place.0, p.index.to_string(), leader, p.epoch.to_string(), list(&p.replicas), list(&p.isr)];
        let dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        cells.into_iter().chain([dash(moving), dash(lag)]).collect()
    };
    let rows: Vec<Vec<String>> = each(topics).map(row).collect();
    let heads = ["TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "MOVES", "LAG"];
    table_within(room, &heads, &rows)
}

#[cfg(test)]
mod tests {
    use text::color::columns;
    use uuid::Uuid;
    use wire::ErrorCode;

    use super::*;
    use crate::replica_lag::ReplicaLag;

    #[test]
    fn reassigning_partition_fits_in_a_terminal() {
        let partition =
            PartitionInfo { index: 0, leader: 1, epoch: 7, replicas: vec![4, 2, 1], isr: vec![1, 2] };
        let partitions = vec![partition];
        let (name, id, error) = ("orders".to_owned(), Uuid::nil(), ErrorCode::None);
        let topics = [TopicInfo { name, id, error, partitions }];
        let place = ("orders".to_owned(), 0);
        let moves =
            HashMap::from([(place.clone(), OngoingReassignment { adding: vec![4], removing: vec![1] })]);
        let behind = ReplicaLag { offsets: 1_204_311, bytes: Some(1 << 30), seconds: Some(61.5) };
        let lags =
            ReplicaLags(HashMap::from([((place.clone(), 4), behind), ((place, 1), ReplicaLag::default())]));
        let text = text_of(&topics, &moves, &lags, Some(80));
        let expected = "TOPIC   PARTITION  LEADER  EPOCH  REPLICAS  ISR  MOVES  LAG\n\
                        orders  0          1       7      4,2,1     1,2  +4 -1  4:1204311 2:?\n";
        assert_eq!(text, expected);
        assert!(text.lines().all(|line| columns(line) <= 80));
        let json = json_of(&topics, &moves, &lags);
        assert_eq!(json[0]["lag"], json!({"4": 1_204_311, "2": null, "1": 0}));
        assert_eq!(
            (&json[0]["lag_bytes"]["4"], &json[0]["lag_seconds"]["4"]),
            (&json!(1 << 30), &json!(61.5))
        );
        assert_eq!((&json[0]["adding"], &json[0]["removing"]), (&json!([4]), &json!([1])));
    }
}
