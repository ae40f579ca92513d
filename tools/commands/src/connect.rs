//! The connection options of all commands that talk to a broker.

use std::ffi::OsString;
use std::path::PathBuf;

use client::address::broker_address;
use client::security::profiles::ProfileStore;
use client::security::{ClientProfile, SecurityArgs};
use text::exit::UsageError;

/// The broker's default listener.
const DEFAULT: &str = "127.0.0.1:9092";

/// The flags for connecting to a cluster.
#[derive(clap::Args, Clone, Debug)]
pub struct ConnectionArgs {
    /// Bootstrap brokers, comma-separated; the port defaults to 9092 [default: bootstrap.servers from --command-config
    /// or the profile, else 127.0.0.1:9092]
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
    /// Connection profile to use instead of the current one; see `ringlog profile`
    #[arg(long, global = true, help_heading = "Global", value_name = "NAME", env = "RINGLOG_PROFILE")]
    profile: Option<String>,
    #[command(flatten)]
    security: SecurityArgs,
}

impl ConnectionArgs {
    /// Returns the options for one of several clusters. They ignore the current profile and `RINGLOG_COMMAND_CONFIG`,
    /// whose credentials may belong to another cluster.
    pub(super) fn explicit(brokers: Vec<String>, command_config: Option<PathBuf>) -> ConnectionArgs {
        ConnectionArgs {
            brokers,
            profile: None,
            security: SecurityArgs { command_config, properties: Vec::new() },
        }
    }

    /// Returns the connection profile: at least one bootstrap broker, and the security settings.
    pub fn profile(&self) -> Result<ClientProfile, UsageError> {
        let mut profile =
            self.security().and_then(|security| security.read()).map_err(UsageError::because)?;
        if !self.brokers.is_empty() {
            profile.brokers.clone_from(&self.brokers);
        } else if profile.brokers.is_empty() {
            profile.brokers.push(DEFAULT.to_owned());
        }
        Ok(profile)
    }

    /// Returns the security options, using the selected connection profile as the client property file.
    pub fn security(&self) -> anyhow::Result<SecurityArgs> {
        let mut security = self.security.clone();
        let has_file = security.command_config.is_some();
        let has_brokers = !self.brokers.is_empty() || security.sets_brokers();
        if let Some(name) = self.profile.as_deref().filter(|name| !name.is_empty()) {
            // Reject a profile combined with other brokers. An exported RINGLOG_BROKERS would otherwise send the
            // profile's credentials to another cluster.
            anyhow::ensure!(
                !has_file && self.brokers.is_empty(),
                "profile {name} cannot be combined with --brokers, --command-config or their environment \
                 variables; override its settings with -X"
            );
            security.command_config = Some(ProfileStore::of_user()?.path(name)?);
        } else if !has_file
            && !has_brokers
            && let Ok(store) = ProfileStore::of_user()
        {
            security.command_config = store.current()?.map(|name| store.path(&name)).transpose()?;
        }
        Ok(security)
    }

    /// Returns these connection options as command-line arguments for a child process.
    pub(super) fn to_arguments(&self) -> Vec<OsString> {
        let brokers = self.brokers.iter().map(|broker| ("--brokers", broker.into()));
        let profile = self.profile.iter().map(|name| ("--profile", name.into()));
        let file = self.security.command_config.iter().map(|path| ("--command-config", path.into()));
        let settings = self.security.properties.iter().map(|setting| ("-X", setting.into()));
        let options = brokers.chain(profile).chain(file).chain(settings);
        options.flat_map(|(flag, value): (&str, OsString)| [flag.into(), value]).collect()
    }
}
