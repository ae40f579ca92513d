//! `ringlog cluster maintenance`: sets `broker.maintenance`, and waits for the cluster to move leadership away.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use client::ClientError;
use client::metadata::TopicInfo;
use serde::Serialize;
use wire::describe_configs::RESOURCE_BROKER;

use super::execute::{LOOK_EVERY, patiently};
use crate::cluster::Cluster;
use crate::config::change::{ConfigChange, apply};
use crate::config::settings::{Resource, settings};
use crate::output::{OutputFormat, print_json};
use crate::table::{counted, table};

const SETTING: &str = "broker.maintenance";

/// `ringlog cluster maintenance`
#[derive(Args, Clone, Debug)]
pub(crate) struct MaintenanceArgs {
    #[command(subcommand)]
    command: Option<MaintenanceCommand>,
}

#[derive(Subcommand, Clone, Debug)]
enum MaintenanceCommand {
    /// Show which brokers are in maintenance mode, and how many partitions they lead (default)
    Status,
    /// Move all leadership off a broker and wait for that; the broker keeps replicating
    Enable(EnableArgs),
    /// Let a broker lead partitions again
    Disable {
        /// ID of the broker
        #[arg(value_name = "ID")]
        node: i32,
    },
}

#[derive(Args, Clone, Debug)]
struct EnableArgs {
    /// ID of the broker
    #[arg(value_name = "ID")]
    node: i32,
    /// Fail if the broker still leads replicated partitions after this long
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u32,
    /// Proceed although another broker is unreachable or in maintenance mode
    #[arg(long)]
    force: bool,
    /// Accepted for rpk users; the command always waits
    #[arg(long = "wait", short = 'w', hide = true)]
    _wait: bool,
}

#[derive(Serialize)]
struct MaintenanceStatus {
    id: i32,
    /// Whether the broker is in maintenance mode, or `None` if it is unreachable.
    maintenance: Option<bool>,
    #[serde(flatten)]
    leadership: Leadership,
}

/// The partitions that a broker leads.
#[derive(Serialize)]
struct Leadership {
    leaders: usize,
    /// The number of partitions that the broker leads as their only replica. Their leadership cannot move.
    unreplicated: usize,
}

impl Leadership {
    fn of(node: i32, topics: &[TopicInfo]) -> Leadership {
        let led = || topics.iter().flat_map(|topic| &topic.partitions).filter(|p| p.leader == node);
        Leadership { leaders: led().count(), unreplicated: led().filter(|p| p.replicas.len() == 1).count() }
    }
}

pub(crate) fn run(cluster: &mut Cluster, args: &MaintenanceArgs, format: OutputFormat) -> anyhow::Result<()> {
    match &args.command {
        None | Some(MaintenanceCommand::Status) => {}
        Some(MaintenanceCommand::Enable(args)) => enable(cluster, args)?,
        Some(MaintenanceCommand::Disable { node }) => change(cluster, *node, ConfigChange::delete(SETTING))?,
    }
    let brokers = statuses(cluster)?;
    if format.is_json() {
        print_json([("brokers", serde_json::to_value(brokers)?)]);
        return Ok(());
    }
    let row = |broker: &MaintenanceStatus| {
        let mode = broker.maintenance.map_or("unreachable", |is_on| if is_on { "on" } else { "off" });
        let Leadership { leaders, unreplicated } = broker.leadership;
        vec![broker.id.to_string(), mode.to_owned(), leaders.to_string(), unreplicated.to_string()]
    };
    let rows: Vec<_> = brokers.iter().map(row).collect();
    print!("{}", table(&["BROKER", "MAINTENANCE", "LEADERS", "UNREPLICATED"], &rows));
    Ok(())
}

fn enable(cluster: &mut Cluster, args: &EnableArgs) -> anyhow::Result<()> {
    let node = args.node;
    let brokers = statuses(cluster)?;
    ensure!(brokers.iter().any(|broker| broker.id == node), "the cluster has no broker {node}");
    let other = brokers.iter().find(|broker| broker.id != node && broker.maintenance != Some(false));
    if let Some(other) = other.filter(|_| !args.force) {
        let state = if other.maintenance.is_some() { "in maintenance mode" } else { "unreachable" };
        bail!("broker {} is {state}; return it to service first, or pass --force", other.id);
    }
    change(cluster, node, ConfigChange::set(SETTING, "true"))?;
    let deadline = Instant::now() + Duration::from_secs(args.timeout.into());
    loop {
        let topics = patiently(cluster, |cluster| cluster.topics(None))?;
        let Leadership { leaders, unreplicated } = Leadership::of(node, &topics);
        if leaders == unreplicated {
            if unreplicated > 0 {
                let partitions = counted(unreplicated, "partition");
                eprintln!(
                    "warning: {partitions} without another replica will be offline while broker {node} is stopped"
                );
            }
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "broker {node} is in maintenance mode but still leads {}; check their in-sync replicas with \
             `ringlog partition describe`",
            counted(leaders - unreplicated, "replicated partition")
        );
        sleep(LOOK_EVERY);
    }
}

fn change(cluster: &mut Cluster, node: i32, change: ConfigChange) -> anyhow::Result<()> {
    ensure!(cluster.members.contains_key(&node), "broker {node} is not running; see `ringlog broker list`");
    let changes = [change];
    Ok(patiently(cluster, |cluster| apply(cluster, &resource(node), &changes, false))?)
}

fn statuses(cluster: &mut Cluster) -> Result<Vec<MaintenanceStatus>, ClientError> {
    let topics = cluster.topics(None)?;
    let status =
        |id, maintenance| MaintenanceStatus { id, maintenance, leadership: Leadership::of(id, &topics) };
    let mut brokers: Vec<_> = cluster.out_of_reach(&topics)?.into_keys().map(|id| status(id, None)).collect();
    for id in cluster.nodes() {
        let maintenance = match settings(cluster, &[resource(id)], Some(&[SETTING.to_owned()]), false) {
            Err(error) if error.is_connection() => None,
            found => {
                let mut values =
                    found?.into_iter().flat_map(|(_, settings)| settings).filter_map(|s| s.value);
                Some(values.any(|value| value.eq_ignore_ascii_case("true")))
            }
        };
        brokers.push(status(id, maintenance));
    }
    brokers.sort_by_key(|broker| broker.id);
    brokers.dedup_by_key(|broker| broker.id);
    Ok(brokers)
}

fn resource(node: i32) -> Resource {
    Resource { kind: RESOURCE_BROKER, name: node.to_string() }
}
