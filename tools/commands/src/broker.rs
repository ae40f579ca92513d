//! `ringlog cluster` and `ringlog broker`, which show the brokers, their leaderships and the health of the
//! partitions.

use clap::{Args, Subcommand};
use server::config::HostProbe;

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, OutputFormat, print_json};
use super::placement::add::{self, AddArgs};
use super::placement::decommission::{self, DecommissionArgs};
use super::placement::maintenance::{self, MaintenanceArgs};
use super::placement::rebalance::{self, RebalanceArgs};
use super::status::ClusterStatus;
use super::table::terminal_columns;
use super::{certs, exit, init, recover, serve};

const STATUS_CODES: &str = "\
Exit codes:
  0  the cluster is healthy
  4  no broker is reachable
  5  a node is unreachable, a partition is leaderless or under-replicated,
     a voter is not in sync, or there is no reachable active controller";

const GROWING: &str = "\
To add a broker, start it with an empty data directory, an unused ID, the
cluster's secret in RINGLOG_INTERBROKER_SECRET and the inter-broker address
of a running broker:
  ringlog cluster join HOST:9192 --id 4 --data DIR \\
    --listen NEW_HOST:9092 --interbroker NEW_HOST:9192
It receives replicas of new topics. To move existing replicas to it, run:
  ringlog cluster add 4";

/// The arguments of `ringlog cluster`.
#[derive(Args, Clone, Debug)]
#[command(after_help = GROWING)]
pub struct ClusterArgs {
    #[command(subcommand)]
    command: Option<ClusterCommand>,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum ClusterCommand {
    /// Show the cluster ID, brokers, active controller, and leaderless or under-replicated partitions (default)
    #[command(visible_alias = "info")]
    Describe,
    /// Check cluster health: print the same as `describe`, and exit with 5 if the cluster is unhealthy
    #[command(after_help = STATUS_CODES)]
    #[command(alias = "health")]
    Status,
    /// Print the cluster ID
    Id,
    /// Add the initial SCRAM users to a data directory before its broker starts
    Init(init::InitArgs),
    /// Generate TLS keys and certificates for brokers and clients
    Certs(certs::CertsArgs),
    /// Run a broker that joins an existing cluster; accepts all options of `ringlog serve`
    Join(serve::JoinArgs),
    /// Wait for a new broker to join, uncordon it, and rebalance the cluster
    Add(AddArgs),
    /// Balance data, replicas and leaders across brokers and racks while the cluster stays online
    Rebalance(RebalanceArgs),
    /// Move leadership off a broker before a restart, and allow it back afterwards
    Maintenance(MaintenanceArgs),
    /// Remove a broker permanently: move its replicas away, wait for it to be stopped, and unregister it
    #[command(visible_alias = "drain")]
    Decommission(DecommissionArgs),
    /// Restart the metadata quorum from a surviving broker after a majority of the voters is permanently lost
    Recover(recover::RecoverArgs),
    /// Unregister a broker that is permanently stopped and has no replicas
    #[command(visible_alias = "unregister")]
    Remove {
        /// ID of the broker to unregister
        #[arg(value_name = "ID")]
        node: i32,
    },
}

impl ClusterArgs {
    /// Returns whether the subcommand runs a broker rather than acting as a client.
    pub fn runs_a_broker(&self) -> bool {
        matches!(self.command, Some(ClusterCommand::Join(_)))
    }
}

/// The arguments of `ringlog broker`.
#[derive(Args, Clone, Debug)]
pub struct BrokerArgs {
    #[command(subcommand)]
    command: Option<BrokerCommand>,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum BrokerCommand {
    /// List brokers with their address, rack, leader count and replica count (default)
    #[command(visible_alias = "ls")]
    List,
}

/// Runs `ringlog cluster` and returns the exit code.
pub fn run_cluster(args: &ClusterArgs, host_probe: HostProbe) -> anyhow::Result<u8> {
    let look = args.output.look();
    let mut cluster = match &args.command {
        Some(ClusterCommand::Init(args)) => return init::run(args, look).map(|()| 0),
        Some(ClusterCommand::Certs(args)) => return certs::run(args, look).map(|()| 0),
        Some(ClusterCommand::Join(args)) => return serve::join(args, host_probe).map(|()| 0),
        Some(ClusterCommand::Recover(args)) => return recover::run(args, look).map(|()| 0),
        _ => Cluster::connect(&args.brokers)?,
    };
    if let Some(ClusterCommand::Id) = args.command {
        let id = cluster.id.clone();
        match look {
            OutputFormat::Json => print_json([("cluster_id", id.into())]),
            OutputFormat::Text => println!("{}", id.unwrap_or_default()),
        }
        return Ok(0);
    }
    if let Some(ClusterCommand::Remove { node }) = args.command {
        cluster.unregister(node)?;
        match look {
            OutputFormat::Json => print_json([("removed", node.into())]),
            OutputFormat::Text => println!("removed broker {node}"),
        }
        return Ok(0);
    }
    match &args.command {
        Some(ClusterCommand::Add(args)) => return add::run(&mut cluster, args, look),
        Some(ClusterCommand::Maintenance(args)) => {
            return maintenance::run(&mut cluster, args, look).map(|()| 0);
        }
        Some(ClusterCommand::Rebalance(args)) => return rebalance::run(&mut cluster, args, look),
        Some(ClusterCommand::Decommission(args)) => return decommission::run(&mut cluster, args, look),
        _ => {}
    }
    let status = ClusterStatus::learn(&mut cluster)?.with_lags(&mut cluster);
    match look {
        OutputFormat::Json => status.print_json(),
        OutputFormat::Text => print!("{}", status.text(terminal_columns())),
    }
    let is_asked = matches!(args.command, Some(ClusterCommand::Status));
    Ok(if is_asked && !status.is_well() { exit::UNWELL } else { 0 })
}

/// Runs `ringlog broker`.
pub fn run_broker(args: &BrokerArgs) -> anyhow::Result<()> {
    let (Some(BrokerCommand::List) | None) = args.command;
    let status = ClusterStatus::learn(&mut Cluster::connect(&args.brokers)?)?;
    match args.output.look() {
        OutputFormat::Json => print_json([("brokers", status.brokers_json())]),
        OutputFormat::Text => print!("{}", status.brokers(terminal_columns())),
    }
    Ok(())
}
