//! `ringlog partition move`: reassigns partitions to the given brokers and log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use anyhow::ensure;
use base::NodeId;
use clap::Args;
use cluster::controller::balance::PartitionMove;
use text::exit::{self, UsageError};

use super::ReassignmentArgs;
use super::execute::{PlanOutcome, execute, patiently};
use super::log_dirs::LogDirTarget;
use super::rebalance::{clean_up, told};
use super::show::PlanSummary;
use super::survey::{ClusterSurvey, survey};
use crate::cluster::Cluster;
use crate::output::{OutputFormat, print_json};
use crate::table::{counted, terminal_columns};

const EXAMPLES: &str = "\
Examples:
  ringlog partition move orders -p 0:2,3,4 -p 1:3,4,2
  ringlog partition move orders -p 0 --log-dir 2:/mnt/b

The command waits for the moves. Ctrl-C cancels those between brokers.";

/// `ringlog partition move`
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MoveArgs {
    /// Topic of the partitions
    topic: String,
    /// A partition and its new replicas, preferred leader first; may be repeated
    #[arg(long, short, value_name = "PARTITION[:BROKERS]", required = true)]
    partition: Vec<PartitionTarget>,
    /// Move this broker's replicas of the partitions to one of its log directories; may be repeated
    #[arg(long, value_name = "BROKER:PATH")]
    log_dir: Vec<LogDirTarget>,
    #[command(flatten)]
    reassignment: ReassignmentArgs,
}

#[derive(Clone, Debug)]
struct PartitionTarget {
    index: i32,
    /// The partition's new replicas, or `None` to keep the current ones.
    replicas: Option<Vec<NodeId>>,
}

impl FromStr for PartitionTarget {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<PartitionTarget, Self::Err> {
        let number = |text: &str| text.trim().parse().map_err(|_| "expected a value such as 0:1,2,3");
        let Some((index, brokers)) = text.split_once(':') else {
            return Ok(PartitionTarget { index: number(text)?, replicas: None });
        };
        let replicas: Vec<_> =
            brokers.split(',').map(|id| number(id).map(NodeId)).collect::<Result<_, _>>()?;
        if has_duplicates(replicas.iter()) {
            return Err("a broker can hold only one replica of a partition");
        }
        Ok(PartitionTarget { index: number(index)?, replicas: Some(replicas) })
    }
}

fn has_duplicates<T: Ord>(items: impl ExactSizeIterator<Item = T>) -> bool {
    items.len() > items.collect::<BTreeSet<_>>().len()
}

impl MoveArgs {
    fn validate(&self) -> Result<(), UsageError> {
        if has_duplicates(self.partition.iter().map(|target| target.index)) {
            Err(UsageError::new("--partition names a partition twice"))
        } else if has_duplicates(self.log_dir.iter().map(|target| target.node)) {
            Err(UsageError::new("--log-dir names a broker twice"))
        } else if self.log_dir.is_empty() && self.partition.iter().any(|target| target.replicas.is_none()) {
            Err(UsageError::new("give the new replicas, as in --partition 0:1,2,3, or a --log-dir"))
        } else {
            Ok(())
        }
    }
}

/// Runs the command and returns the exit code.
pub(crate) fn run(cluster: &mut Cluster, args: &MoveArgs, format: OutputFormat) -> anyhow::Result<u8> {
    args.validate()?;
    cluster.existing(std::slice::from_ref(&args.topic))?;
    args.log_dir.iter().try_for_each(|target| target.check(cluster))?;
    let ReassignmentArgs { throttle: rate, dry_run } = args.reassignment;
    let stop = cluster.stop_on_signal()?;
    if !dry_run && clean_up(cluster, &stop)? == PlanOutcome::Stopped {
        return Ok(exit::INTERRUPTED);
    }
    let survey = patiently(cluster, |cluster| survey(cluster, None))?;
    let moves = plan(cluster, &survey, args)?;
    let summary = PlanSummary { survey: &survey, moves: &moves, rate };
    let indexes: Vec<_> = args.partition.iter().map(|target| target.index).collect();
    if !format.is_json() {
        if !moves.is_empty() {
            print!("{}", summary.text(terminal_columns()));
        } else if args.log_dir.is_empty() {
            println!("the partitions already have these replicas");
        }
        for LogDirTarget { node, path } in &args.log_dir {
            println!("broker {node}: {} to {path}", counted(indexes.len(), "replica"));
        }
    }
    let mut code = 0;
    if dry_run {
        eprintln!("dry run: nothing was changed");
    } else {
        code = told(execute(cluster, &survey, &moves, rate, &stop)?);
        for target in &args.log_dir {
            if code == 0
                && target.move_replicas(cluster, &args.topic, &indexes, &stop)? == PlanOutcome::Stopped
            {
                eprintln!("interrupted: broker {} continues the move to {}", target.node, target.path);
                code = exit::INTERRUPTED;
            }
        }
    }
    if format.is_json() {
        let [partitions, bytes, seconds, brokers] = summary.json();
        print_json([("executed", (!dry_run && code == 0).into()), partitions, bytes, seconds, brokers]);
    }
    Ok(code)
}

/// Validates all requested assignments before any partition moves, and returns the moves that change a replica list.
fn plan(cluster: &Cluster, survey: &ClusterSurvey, args: &MoveArgs) -> anyhow::Result<Vec<PartitionMove>> {
    let topic = &args.topic;
    let of_topic = survey.places.iter().enumerate().filter(|(_, (name, _))| name == topic);
    let positions: BTreeMap<i32, usize> = of_topic.map(|(position, (_, index))| (*index, position)).collect();
    let mut moves = Vec::new();
    for PartitionTarget { index, replicas } in &args.partition {
        let Some(&input_index) = positions.get(index) else {
            anyhow::bail!("{topic} has no partition {index}")
        };
        ensure!(!survey.leaderless.contains(&input_index), "{topic}/{index} has no leader to copy from");
        let current = &survey.holdings[input_index];
        let replicas = replicas.as_ref().unwrap_or(&current.replicas);
        ensure!(
            replicas.len() == current.replicas.len(),
            "{topic}/{index} needs {}; to change that, use `ringlog topic alter --replication-factor`",
            counted(current.replicas.len(), "replica")
        );
        for LogDirTarget { node, .. } in &args.log_dir {
            ensure!(replicas.contains(&NodeId(*node)), "broker {node} has no replica of {topic}/{index}");
        }
        let mut bytes = 0;
        for NodeId(added) in replicas.iter().filter(|node| !current.replicas.contains(node)) {
            ensure!(
                cluster.members.contains_key(added),
                "broker {added} is not running; see `ringlog broker list`"
            );
            bytes += current.bytes;
        }
        if *replicas != current.replicas {
            moves.push(PartitionMove { input_index, replicas: replicas.clone(), bytes });
        }
    }
    Ok(moves)
}
