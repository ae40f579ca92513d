//! Command-line flags that name hosts and say how to reach them.

use std::path::PathBuf;
use std::time::Duration;

use text::quantity::DurationArg;

use super::host::{BrokerHost, destination};

/// The default of `--ssh-timeout`.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// The shortest `--ssh-timeout`. Several heartbeats must fit into it.
const TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// A temporary broker may listen on this many consecutive ports.
pub const PORTS_PER_BROKER: u16 = 4;

const FIRST_PORT_DEFAULT: u16 = 19_092;
const FIRST_PORT_MAX: u16 = u16::MAX - PORTS_PER_BROKER;
/// The default of `--remote-dir`.
pub const REMOTE_DIR_DEFAULT: &str = "~/.cache/ringlog-bench";
const HEADING: &str = "SSH hosts";

/// The hosts of a benchmark.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct HostArgs {
    /// Start a temporary broker on each of these SSH destinations. Clients and other brokers connect to ADDRESS
    /// [default: the address on which the host accepted the SSH connection]
    #[arg(long, value_name = "[USER@]HOST[=ADDRESS]", value_delimiter = ',', help_heading = HEADING)]
    pub broker_hosts: Vec<BrokerHost>,
    /// Generate the load on these SSH destinations, one worker each, and merge the results
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',', value_parser = destination, help_heading = HEADING)]
    pub hosts: Vec<String>,
    /// Directory on the hosts for copied programs and temporary broker data; must be on the disk to test [default:
    /// ~/.cache/ringlog-bench]
    #[arg(long, value_name = "DIR", value_parser = remote_dir, requires = "broker_hosts", help_heading = HEADING)]
    pub remote_dir: Option<String>,
    /// First of the four consecutive TCP ports that each of --broker-hosts listens on [default: 19092]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=i64::from(FIRST_PORT_MAX)), requires = "broker_hosts", help_heading = HEADING)]
    pub broker_port: Option<u16>,
    /// OpenSSH configuration file, as in `ssh -F` [default: ~/.ssh/config]
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub ssh_config: Option<PathBuf>,
    /// Path of the ringlog executable on the hosts [default: a copy of this one with --broker-hosts, otherwise
    /// ringlog]
    #[arg(long, value_name = "PATH", help_heading = HEADING)]
    pub remote_binary: Option<String>,
    /// End the run if an SSH connection is silent for this long [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = timeout, help_heading = HEADING)]
    pub ssh_timeout: Option<DurationArg>,
}

/// [`HostArgs`] with the defaults filled in.
#[derive(Clone, Debug)]
pub struct HostOptions {
    /// The hosts that each run one broker.
    pub broker_hosts: Vec<BrokerHost>,
    /// The hosts that generate the load.
    pub client_hosts: Vec<String>,
    /// The OpenSSH configuration file.
    pub ssh_config: Option<PathBuf>,
    /// The longest silence of a working connection.
    pub timeout: Duration,
    /// An absolute path, or one that starts with `~/`.
    pub remote_dir: String,
    /// The `ringlog` executable on the hosts.
    pub remote_binary: Option<String>,
    /// The first port of each broker.
    pub first_port: u16,
}

impl HostArgs {
    /// Fills in the defaults.
    pub fn options(&self) -> HostOptions {
        HostOptions {
            broker_hosts: self.broker_hosts.clone(),
            client_hosts: self.hosts.clone(),
            ssh_config: self.ssh_config.clone(),
            timeout: self.ssh_timeout.map_or(TIMEOUT_DEFAULT, |time| time.0),
            remote_dir: self.remote_dir.clone().unwrap_or_else(|| REMOTE_DIR_DEFAULT.to_owned()),
            remote_binary: self.remote_binary.clone(),
            first_port: self.broker_port.unwrap_or(FIRST_PORT_DEFAULT),
        }
    }

    /// The unquoted arguments that select the same hosts again.
    pub fn flags(&self) -> Vec<String> {
        let flags = [
            ("--broker-hosts", list(&self.broker_hosts)),
            ("--hosts", list(&self.hosts)),
            ("--remote-dir", self.remote_dir.clone()),
            ("--broker-port", self.broker_port.map(|port| port.to_string())),
            ("--ssh-config", self.ssh_config.as_ref().map(|file| file.display().to_string())),
            ("--remote-binary", self.remote_binary.clone()),
            ("--ssh-timeout", self.ssh_timeout.map(|time| time.to_string())),
        ];
        flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect()
    }
}

fn list(values: &[impl ToString]) -> Option<String> {
    (!values.is_empty()).then(|| values.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
}

fn timeout(text: &str) -> Result<DurationArg, String> {
    let time = text.parse().ok().filter(|time: &DurationArg| time.0 >= TIMEOUT_MIN);
    time.ok_or_else(|| format!("expected a time of at least {}", DurationArg(TIMEOUT_MIN)))
}

/// A relative path starts at the remote home directory, as in `scp`.
fn remote_dir(text: &str) -> Result<String, &'static str> {
    // These characters separate the entries of `log.dirs` and of a Java class path.
    if text.is_empty() || text.contains([',', ':']) || text.contains(char::is_control) {
        return Err("expected one directory, without a comma or colon in its path");
    }
    Ok(match text {
        "~" => "~/".to_owned(),
        _ if text.starts_with('/') || text.starts_with("~/") => text.to_owned(),
        _ => format!("~/{text}"),
    })
}
