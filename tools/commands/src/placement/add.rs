//! `ringlog cluster add`, which waits for a new broker to join and moves a share of the existing replicas to it.

use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Args;
use text::exit;

use super::ReassignmentArgs;
use super::decommission::{CORDONED, cordon};
use super::execute::{LOOK_EVERY, patiently};
use super::rebalance::spread;
use crate::cluster::Cluster;
use crate::config::change::ConfigChange;
use crate::output::OutputFormat;

/// The arguments of `ringlog cluster add`.
#[derive(Args, Clone, Debug)]
pub(crate) struct AddArgs {
    /// ID of the new broker
    #[arg(value_name = "ID")]
    node: i32,
    /// How long to wait for the broker to join
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    wait: u32,
    #[command(flatten)]
    pace: ReassignmentArgs,
}

/// Runs `ringlog cluster add` and returns the exit code.
pub(crate) fn run(cluster: &mut Cluster, args: &AddArgs, look: OutputFormat) -> anyhow::Result<u8> {
    let (node, stop) = (args.node, cluster.stop_on_signal()?);
    let give_up = Instant::now() + Duration::from_secs(args.wait.into());
    anyhow::ensure!(
        !cluster.dedicated_controllers()?.contains_key(&node),
        "node {node} is a dedicated controller, which has already joined and hosts no replicas"
    );
    let how = format!("start it with `ringlog cluster join HOST:PORT --id {node} …`");
    if !cluster.members.contains_key(&node) && args.wait > 0 {
        eprintln!("waiting for broker {node}: {how}");
    }
    while !cluster.members.contains_key(&node) {
        if stop.load(Ordering::Relaxed) {
            return Ok(exit::INTERRUPTED);
        }
        anyhow::ensure!(Instant::now() < give_up, "broker {node} has not joined: {how}");
        sleep(LOOK_EVERY);
        patiently(cluster, |cluster| cluster.topics(Some(&[])).map(drop))?;
    }
    if !args.pace.dry_run {
        cordon(cluster, node, &[ConfigChange::delete(CORDONED)])?;
    }
    spread(cluster, args.pace, look, &stop)
}
