//! `ringlog debug bundle`: collects diagnostics into one archive, without secrets or records.
//!
//! A bundle is needed most when the broker is down, so a source that fails is only noted in `errors.txt`.
//!
//! | File | Purpose |
//! |---|---|
//! | `bundle` | Writes the archive |
//! | `redact` | Removes secrets |
//! | `sources` | Reads commands' output, logs and directory listings, within limits |

mod bundle;
mod redact;
mod sources;

use std::path::PathBuf;
use std::process::Command;
use std::time::SystemTime;

use clap::{Args, Subcommand};
use client::address::admin_address;

use self::bundle::Bundle;
use self::redact::Redactor;
use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, OutputFormat, print_json};
use super::table::counted;

const CLUSTER_COMMANDS: [[&str; 2]; 7] = [
    ["cluster", "describe"],
    ["partition", "describe"],
    ["group", "list"],
    ["txn", "list"],
    ["config", "list"],
    ["acl", "list"],
    ["quota", "list"],
];

const ADMIN_ROUTES: [&str; 6] = ["health", "metrics", "host", "damage", "scrub", "clock"];

const PROC_FILES: [&str; 7] = ["version", "cpuinfo", "meminfo", "loadavg", "diskstats", "mounts", "net/snmp"];

/// `ringlog debug`
#[derive(Args, Clone, Debug)]
pub struct DebugArgs {
    #[command(subcommand)]
    command: DebugCommand,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum DebugCommand {
    /// Write the cluster state, metrics, configuration and logs to an archive, without secrets or records
    Bundle(BundleArgs),
}

#[derive(Args, Clone, Debug)]
struct BundleArgs {
    /// Archive to create [default: ringlog-bundle-TIMESTAMP.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Admin endpoints (`admin.listen`), comma-separated; use https://HOST:PORT for TLS
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = admin_address, default_value = "localhost:9644")]
    admin: Vec<String>,
    /// The broker's configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The broker's log directories, comma-separated; only file names and sizes are collected
    #[arg(long, value_name = "DIR", value_delimiter = ',')]
    data: Vec<PathBuf>,
    /// A file with the broker's log output; may be repeated [default: the systemd journal of ringlog.service]
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
}

/// Runs `ringlog debug`.
pub fn run(args: &DebugArgs) -> anyhow::Result<()> {
    let DebugCommand::Bundle(options) = &args.command;
    let security = args.connection.security()?;
    let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs();
    let path = options.output.clone().unwrap_or_else(|| format!("ringlog-bundle-{now}.tar.gz").into());

    // Settings are read first, so that their secrets can be removed from the logs.
    let mut redactor = Redactor::default();
    let environment = redactor.settings(sources::environment());
    let config =
        options.config.as_deref().map(|file| Ok(redactor.file_settings(sources::config_file(file)?)));

    let mut bundle = Bundle::create(&path, now, &redactor)?;
    bundle.add("version.txt", Ok(format!("ringlog {}\n", text::version::build())))?;
    bundle.add("host/environment.txt", Ok(environment))?;
    if let Some(config) = config {
        bundle.add("host/config.txt", config)?;
    }
    add_host(&mut bundle, options, &redactor)?;
    add_cluster(&mut bundle, &args.connection)?;
    for (number, admin) in (1..).zip(&options.admin) {
        for route in ADMIN_ROUTES {
            let body = client::admin::get_any_status(admin, &security, &format!("/{route}"));
            let is_unreachable = body.is_err();
            bundle.add(&format!("admin-{number}/{route}.txt"), body)?;
            if is_unreachable {
                break;
            }
        }
    }

    let errors = bundle.finish()?;
    errors.iter().for_each(|error| eprintln!("not collected: {error}"));
    match args.output.look() {
        OutputFormat::Json => {
            print_json([("path", path.to_string_lossy().into()), ("errors", errors.into())])
        }
        OutputFormat::Text => println!(
            "wrote {} ({} not collected)\nIt names hosts, topics, groups and users. Review it before you share it.",
            path.display(),
            counted(errors.len(), "source")
        ),
    }
    Ok(())
}

fn add_host(bundle: &mut Bundle<'_>, options: &BundleArgs, redactor: &Redactor) -> anyhow::Result<()> {
    let mut doctor = ringlog(["doctor"])?;
    for (number, dir) in (1..).zip(&options.data) {
        doctor.arg("--data").arg(dir);
        bundle.add(&format!("host/log-dir-{number}.txt"), sources::listing(dir))?;
    }
    bundle.add("host/doctor.json", sources::json_output(&mut doctor))?;
    for name in PROC_FILES {
        bundle.add(&format!("host/proc/{name}"), sources::file_tail(format!("/proc/{name}").as_ref()))?;
    }
    let redact = |log: String| redactor.known_values(&log);
    if options.log.is_empty() {
        bundle.add("logs/journal.txt", sources::journal().map(redact))?;
    }
    for (number, file) in (1..).zip(&options.log) {
        bundle.add(&format!("logs/{number}.txt"), sources::file_tail(file).map(redact))?;
    }
    Ok(())
}

fn add_cluster(bundle: &mut Bundle<'_>, connection: &ConnectionArgs) -> anyhow::Result<()> {
    let nodes = match Cluster::connect(connection) {
        Ok(cluster) => cluster.nodes(),
        Err(error) => return bundle.add("cluster", Err(error)),
    };
    let run = |mut command: Command| sources::json_output(command.args(connection.to_arguments()));
    for words in CLUSTER_COMMANDS {
        bundle.add(&format!("cluster/{}.json", words.join("-")), run(ringlog(words)?))?;
    }
    for node in nodes {
        let describe = ringlog(["config", "describe", &format!("broker/{node}")])?;
        bundle.add(&format!("cluster/broker-{node}-config.json"), run(describe))?;
    }
    Ok(())
}

/// Builds a command that runs this binary with `--format json`. Using a child process gives the bundle exactly the
/// documented JSON output.
fn ringlog<const N: usize>(words: [&str; N]) -> std::io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).args(["--format", "json"]);
    Ok(command)
}
