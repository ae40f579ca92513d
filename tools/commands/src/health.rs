//! `ringlog health`: checks one broker through its admin endpoint, so that container images need no HTTP client.

use clap::Args;
use client::address::admin_address;
use client::admin;
use client::security::SecurityArgs;

use super::exit;
use super::output::{OutputArgs, print_json};

/// `ringlog health`
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Exits with 0 if the broker is healthy, 5 if it is unhealthy or still starting,
and 4 if it is unreachable. `ringlog cluster status` checks the whole cluster.")]
pub struct HealthArgs {
    /// The broker's admin endpoint (`admin.listen`); use https://HOST:PORT for TLS
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:9644", value_parser = admin_address)]
    admin: String,
    /// Also require that the broker's replicas are in sync, as before the next step of a rolling restart
    #[arg(long)]
    in_sync: bool,
    #[command(flatten)]
    security: SecurityArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Prints the broker's health report and returns the exit code.
pub fn run(args: &HealthArgs) -> anyhow::Result<u8> {
    let path = if args.in_sync { "/health/in-sync" } else { "/health" };
    let (healthy, report) = admin::check_health(&args.admin, &args.security, path)?;
    if args.output.look().is_json() {
        let problems: Vec<&str> = report.lines().filter(|line| *line != "ok").collect();
        print_json([("healthy", healthy.into()), ("problems", problems.into())]);
    } else {
        println!("{}", report.trim_end());
    }
    Ok(if healthy { 0 } else { exit::UNWELL })
}
