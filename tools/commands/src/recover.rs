//! `ringlog cluster recover`: restarts the metadata quorum from a surviving broker after a majority of the voters is lost.

use std::fmt::Write;
use std::path::PathBuf;

use base::NodeId;
use client::security::secrets::as_typed;
use cluster::controller::QuorumRecovery;
use metadata::config::BrokerSettings;
use server::config::{Config, ConfigSources};
use server::{PendingRecovery, StartError};

use super::output::{OutputFormat, confirm, print_json};

const PROCEDURE: &str = "\
Use this only when a majority of the voters is permanently lost.
  1. Keep the lost brokers off, and stop the surviving ones.
  2. Run this with --dry-run on each survivor. Choose the one with the highest
     term, and among those the highest index.
  3. Run it on that survivor only, as the user that runs the broker.
  4. Start that survivor, then the others, then the replacements on empty
     directories.
The command refuses while another voter is running. The recovery takes effect
when the survivor starts, and is cancelled if a lost broker is back by then.";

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
    /// The broker's configuration file, for its inter-broker secret, certificates and voter addresses
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// A setting of the broker, as for `serve`; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Show the possible data loss without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl RecoverArgs {
    /// The broker's settings from the arguments and the environment, or `None` if neither describes its connections to
    /// other brokers.
    fn broker_settings(&self) -> Result<Option<BrokerSettings>, StartError> {
        let loaded = Config::load(&ConfigSources {
            file: self.config.clone(),
            set: self.set.iter().map(|setting| as_typed(setting)).collect(),
            env: super::serve::environment(),
            flags: vec![("log.dirs".to_owned(), self.data.to_string_lossy().into_owned())],
        });
        let broker = match loaded {
            Ok(config) => config.broker,
            // The environment alone may hold only a part of the settings, which must not prevent a recovery.
            Err(_) if self.config.is_none() && self.set.is_empty() => return Ok(None),
            Err(error) => return Err(error.into()),
        };

        let has_secret = broker.given("interbroker.secret").is_some_and(|secret| !secret.value.is_empty());
        let is_of_cluster = has_secret || broker.security.interbroker.is_some() || broker.peers.is_some();
        Ok(is_of_cluster.then_some(broker))
    }
}

pub(super) fn run(args: &RecoverArgs, look: OutputFormat) -> anyhow::Result<()> {
    let lost: Vec<NodeId> = args.lost.iter().copied().map(NodeId).collect();
    let recovery = PendingRecovery::prepare(&args.data, &lost, args.broker_settings()?.as_ref())?;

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
        recovery.request()?;
    }

    match look {
        OutputFormat::Json => print_json([
            ("broker", survivor.into()),
            ("term", plan.last.term.into()),
            ("index", plan.last.index.into()),
            ("lost", plan.lost.iter().map(|node| node.0).collect()),
            ("at_risk", plan.at_risk.clone().into()),
            ("in_sync", plan.in_sync.into()),
            ("out_of_sync", plan.out_of_sync.clone().into()),
            ("without_replica", plan.without_replica.clone().into()),
            ("recovered", (!args.dry_run).into()),
        ]),
        OutputFormat::Text if args.dry_run => println!("Nothing was changed."),
        OutputFormat::Text => {
            println!(
                "Start broker {survivor} to complete the recovery, then the other survivors and the replacements."
            )
        }
    }
    Ok(())
}

fn describe(plan: &QuorumRecovery) -> String {
    let lost: Vec<String> = plan.lost.iter().map(|node| node.0.to_string()).collect();
    let mut text = format!(
        "Broker {} becomes the only voter; other brokers become voters as they join.\n\
         Brokers treated as lost (--lost): {}\n\
         Its metadata ends at term {}, index {}. Later changes are lost: topics created\n\
         since then are deleted, and users, ACLs and settings revert.\n\
         Any record acknowledged since this broker's last contact with the others may be\n\
         lost too, because it cannot know which replicas left an ISR after that.",
        plan.survivor.0,
        lost.join(", "),
        plan.last.term,
        plan.last.index,
    );

    // Print no count of zero, because stale metadata cannot promise one.
    if !plan.at_risk.is_empty() {
        let _ = write!(text, "\nPartitions that may lose acknowledged records: {}", plan.at_risk.len());
    }
    for (heading, names) in [
        ("Partitions whose surviving replicas were already out of sync", &plan.out_of_sync),
        ("Partitions without a surviving replica (offline until an unclean election)", &plan.without_replica),
    ] {
        if !names.is_empty() {
            let _ = write!(text, "\n{heading}: {}\n  {}", names.len(), names.join("\n  "));
        }
    }
    text
}
