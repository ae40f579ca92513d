//! What every command that talks to a broker shares: where the brokers are, and how to get in.

use perf::address::broker_address;
use perf::security::{ClientProfile, SecurityArgs};

use super::exit::UsageError;

/// Where a broker listens that was told nothing.
const DEFAULT: &str = "127.0.0.1:9092";

/// Where the brokers are.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct ConnectionArgs {
    /// Bootstrap brokers, comma-separated; the port defaults to 9092 [default: bootstrap.servers from --command-config,
    /// or 127.0.0.1:9092]
    #[arg(
        long,
        short,
        global = true,
        help_heading = "Global",
        value_name = "HOST:PORT",
        visible_alias = "bootstrap-server",
        value_delimiter = ',',
        value_parser = broker_address,
        env = "RINGLOG_BROKERS"
    )]
    brokers: Vec<String>,
    #[command(flatten)]
    security: SecurityArgs,
}

impl ConnectionArgs {
    /// The brokers, at least one, and what connections to them are made with.
    pub(super) fn profile(&self) -> Result<ClientProfile, UsageError> {
        let mut profile = self.security.read()?;
        if !self.brokers.is_empty() {
            profile.brokers.clone_from(&self.brokers);
        } else if profile.brokers.is_empty() {
            profile.brokers.push(DEFAULT.to_owned());
        }
        Ok(profile)
    }
}
