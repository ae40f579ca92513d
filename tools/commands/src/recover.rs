//! `ringlog cluster recover`: restarts the metadata quorum from a surviving broker after a majority of the voters is lost.

use std::path::PathBuf;

use base::NodeId;
use cluster::controller::QuorumRecovery;
use server::PendingRecovery;

use super::output::{OutputFormat, confirm, print_json};

const PROCEDURE: &str = "\
Use this only when a majority of the voters is permanently lost.
  1. Keep the lost brokers off, and stop the surviving ones.
  2. Run this with --dry-run on each survivor. Choose the one with the highest
     term, and among those the highest index.
  3. Run it on that survivor only, as the user that runs the broker.
  4. Start the survivors, then the replacements on empty directories.";

/// `ringlog cluster recover`
#[derive(clap::Args, Clone, Debug)]
#[command(after_help = PROCEDURE)]
pub(super) struct RecoverArgs {
    /// The data directory of a stopped surviving broker
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// IDs of the brokers whose data is lost [default: all other voters]
    #[arg(long, value_name = "ID,…", value_delimiter = ',')]
    lost: Vec<i32>,
    /// Show the possible data loss without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(super) fn run(args: &RecoverArgs, look: OutputFormat) -> anyhow::Result<()> {
    let lost: Vec<NodeId> = args.lost.iter().copied().map(NodeId).collect();
    let recovery = PendingRecovery::prepare(&args.data, &lost)?;
    let plan = &recovery.plan;
    let (survivor, asks) = (plan.survivor.0, !args.dry_run && !args.yes);
    match look {
        OutputFormat::Text => println!("{}", describe(plan)),
        OutputFormat::Json if asks => eprintln!("{}", describe(plan)),
        OutputFormat::Json => {}
    }
    if asks {
        confirm(&format!("recover the cluster from broker {survivor}"))?;
    }
    if !args.dry_run {
        recovery.apply()?;
    }
    match look {
        OutputFormat::Json => print_json([
            ("broker", survivor.into()),
            ("term", plan.last.term.into()),
            ("index", plan.last.index.into()),
            ("lost", plan.lost.iter().map(|node| node.0).collect()),
            ("in_sync", plan.in_sync.into()),
            ("out_of_sync", plan.out_of_sync.clone().into()),
            ("without_replica", plan.without_replica.clone().into()),
            ("recovered", (!args.dry_run).into()),
        ]),
        OutputFormat::Text if args.dry_run => println!("Nothing was changed."),
        OutputFormat::Text => {
            println!("Recovered. Start broker {survivor}, then the other survivors and the replacements.")
        }
    }
    Ok(())
}

fn describe(plan: &QuorumRecovery) -> String {
    let lost: Vec<String> = plan.lost.iter().map(|node| node.0.to_string()).collect();
    let listed = |names: &[String]| [&[names.len().to_string()], names].concat().join("\n  ");
    format!(
        "Broker {} becomes the only voter; other brokers become voters as they join.\n\
         Brokers treated as lost (--lost): {}\n\
         Its metadata ends at term {}, index {}. Later changes are lost: topics created\n\
         since then are deleted, and users, ACLs and settings revert.\n\
         Partitions with a survivor that was in sync at that point: {}\n\
         Partitions that may lose acknowledged records (no survivor in sync): {}\n\
         Partitions without a surviving replica (offline until an unclean election): {}",
        plan.survivor.0,
        lost.join(", "),
        plan.last.term,
        plan.last.index,
        plan.in_sync,
        listed(&plan.out_of_sync),
        listed(&plan.without_replica),
    )
}
