//! `ringlog serve` and `ringlog cluster join`, which run a broker.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use client::security::secrets::as_typed;
use rustix::process::{Signal, getpid, kill_process};
use server::config::{Config, ConfigSources, HostProbe};

use super::settings;

/// The arguments of `ringlog serve`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Settings apply in this order, highest precedence first: flags, --set, RINGLOG_*
environment variables, the --config file. For example, RINGLOG_NUM_PARTITIONS
sets num.partitions. SIGTERM, SIGINT and SIGHUP shut the broker down gracefully
with exit code 0.")]
pub struct ServeArgs {
    /// Data directory, or a comma-separated list with one per disk (sets log.dirs)
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Address for client connections; the port defaults to 9092, and 0 picks a free port (sets listeners)
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// CPUs to run on: auto (all but one), all, or a list such as 0,2-3; only auto and auto:LIST run fewer shards than
    /// CPUs on a slow disk
    #[arg(long, value_name = "LIST")]
    cores: Option<String>,
    /// Configuration file: TOML with Kafka's settings in the `[kafka]` table, or a Kafka server.properties file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a Kafka or Ringlog setting, such as num.partitions=4; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// Print every setting with its effective value and description, then exit
    #[arg(long)]
    list_settings: bool,
    /// Shut down when standard input closes, so that the broker does not outlive its parent process
    #[arg(long)]
    stop_at_eof: bool,
}

/// The arguments of `ringlog cluster join`.
#[derive(Args, Clone, Debug)]
pub(super) struct JoinArgs {
    /// Inter-broker addresses (interbroker.listen) of existing brokers, comma-separated (sets
    /// controller.quorum.bootstrap.servers)
    #[arg(value_name = "HOST:PORT")]
    known: String,
    /// Broker ID, unique in the cluster (sets node.id)
    #[arg(long, value_name = "ID")]
    id: Option<i32>,
    /// Address for connections from other brokers (sets interbroker.listen)
    #[arg(long, value_name = "[HOST:]PORT")]
    interbroker: Option<String>,
    #[command(flatten)]
    serve: ServeArgs,
}

/// Runs a broker that joins an existing cluster, or has already joined it.
pub(super) fn join(args: &JoinArgs, host_probe: HostProbe) -> anyhow::Result<()> {
    let mut serve = args.serve.clone();
    serve.set.push(format!("controller.quorum.bootstrap.servers={}", args.known));
    serve.set.extend(args.id.map(|id| format!("node.id={id}")));
    serve.set.extend(args.interbroker.as_ref().map(|at| format!("interbroker.listen={at}")));
    run(&serve, host_probe)
}

impl ServeArgs {
    /// Returns the configuration sources for these arguments and the environment `env`.
    fn sources(&self, env: Vec<(String, String)>) -> ConfigSources {
        let data = self.data.as_ref().map(|dir| dir.to_string_lossy().into_owned());
        let given = [("log.dirs", &data), ("listeners", &self.listen), ("server.cores", &self.cores)];
        let flags = given.into_iter().filter_map(|(name, value)| Some((name.to_string(), value.clone()?)));
        ConfigSources {
            file: self.config.clone(),
            set: self.set.iter().map(|set| as_typed(set)).collect(),
            env,
            flags: flags.collect(),
        }
    }
}

/// The process's environment, without the variables that are not valid UTF-8 and so cannot be settings.
pub(super) fn environment() -> Vec<(String, String)> {
    let variables = std::env::vars_os();
    variables
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Runs a broker until it receives a stop signal. `host_probe` describes the machine for the admin endpoint.
pub fn run(args: &ServeArgs, host_probe: HostProbe) -> anyhow::Result<()> {
    let config = Config::load(&args.sources(environment())).map_err(server::StartError::from)?;
    if args.list_settings {
        return match std::io::stdout().write_all(settings::list(&config).as_bytes()) {
            // A closed pipe is not an error, because its reader may exit early.
            Err(e) if e.kind() != std::io::ErrorKind::BrokenPipe => Err(e.into()),
            _ => Ok(()),
        };
    }
    if args.stop_at_eof {
        std::thread::Builder::new().name("stdin".to_string()).spawn(stop_at_eof)?;
    }
    Ok(server::run(
        Config { host_probe: Some(host_probe), ..config },
        restart_command(args),
        if text::stop::ignores_hangup() {
            &[Signal::TERM, Signal::INT]
        } else {
            &[Signal::TERM, Signal::INT, Signal::HUP]
        },
    )?)
}

/// Returns the command that started this process, unless its configuration came from a pipe and cannot be read again.
fn restart_command(args: &ServeArgs) -> Option<std::process::Command> {
    if args.config.as_ref().is_some_and(|file| !file.is_file()) {
        return None;
    }
    let mut command = std::process::Command::new(std::env::current_exe().ok()?);
    command.args(std::env::args_os().skip(1));
    Some(command)
}

/// Waits for the end of standard input, and then sends SIGTERM to this process.
fn stop_at_eof() {
    // Treat a read error as the end of input.
    let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
    let _ = kill_process(getpid(), Signal::TERM);
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use server::cores::CpuSelection;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ServeArgs,
    }

    #[test]
    fn dedicated_flags_override_set_options() {
        let line =
            "serve --data /d --listen 127.0.0.1:0 --cores 0 --set num.partitions=4 --set log.dirs=/other";
        let args = Line::parse_from(line.split(' ')).args;
        let config = Config::load(&args.sources(Vec::new())).expect("sound settings");
        assert_eq!(config.broker.log_dirs, ["/d"]);
        assert_eq!(config.broker.listeners[0].port, 0);
        assert_eq!(config.cores, CpuSelection::These(vec![0]));
    }
}
