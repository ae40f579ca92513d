//! Client TLS and SASL settings, from `--command-config FILE` and `-X NAME=VALUE`.
//!
//! | File | Purpose |
//! |---|---|
//! | `names` | The Java, librdkafka and rpk names of each setting |
//! | `settings` | Merges flags and property files |
//! | `profiles` | Stores settings under a name |
//! | `secrets` | Resolves `${env:…}` and `${file:…}`; hides secrets from the process list and reports |
//! | `redact` | Recognizes secrets in any text, for reports and the debug bundle |
//! | `jaas_file` | Takes the login from the JAAS file in `KAFKA_OPTS` |
//! | `tls` | Loads trusted CAs and the client certificate |
//! | `sasl` | Selects the mechanism and credentials |
//! | `portable` | Transfers settings and their files to benchmark workers |
//!
//! Invariants:
//! - Errors and `Debug` output never contain a secret.
//! - A setting that requests unsupported protection is rejected rather than ignored.

mod jaas_file;
mod names;
pub mod portable;
pub mod profiles;
pub mod redact;
mod sasl;
pub mod secrets;
mod settings;
mod tls;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::bail;
use auth::rustls::ClientConfig;

use crate::address::broker_address;
use crate::connection_config::ConnectionConfig;
use names::Key;
pub use names::displayed as displayed_name;
use settings::Settings;

/// The environment variable equivalent to `--command-config`.
pub const CONFIG_VARIABLE: &str = "RINGLOG_COMMAND_CONFIG";

/// The security options of every command that connects to a broker.
#[derive(clap::Args, Clone, Default)]
pub struct SecurityArgs {
    /// Property file with TLS and SASL settings, in Kafka or librdkafka format
    #[arg(
        long,
        global = true,
        help_heading = "Security",
        value_name = "FILE",
        env = CONFIG_VARIABLE,
        aliases = ["producer.config", "consumer.config"]
    )]
    pub command_config: Option<PathBuf>,
    /// Client setting, using its Java, librdkafka or rpk name; may be repeated. A value may be ${env:NAME} or
    /// ${file:PATH}. `-X help` lists the names
    #[arg(
        short = 'X',
        long = "command-property",
        global = true,
        help_heading = "Security",
        value_name = "NAME=VALUE"
    )]
    pub properties: Vec<String>,
}

impl fmt::Debug for SecurityArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SecurityArgs").field("command_config", &self.command_config).finish_non_exhaustive()
    }
}

/// The resolved client settings.
#[derive(Clone, Debug)]
pub struct ClientProfile {
    /// The TLS and SASL settings for connections.
    pub access: ConnectionConfig,
    /// The `bootstrap.servers` addresses as `HOST:PORT`, or empty if the setting is absent.
    pub brokers: Vec<String>,
}

impl SecurityArgs {
    /// Returns whether the user gave a configuration file or any `-X` setting.
    #[must_use]
    pub fn is_given(&self) -> bool {
        self.command_config.is_some() || !self.properties.is_empty()
    }

    /// Whether a `-X` flag sets the bootstrap brokers.
    #[must_use]
    pub fn sets_brokers(&self) -> bool {
        self.properties.iter().any(|flag| matches!(settings::parse_flag(flag), Ok(Some((Key::Brokers, ..)))))
    }

    /// Returns the properties that are not connection settings: first those from the file, then those from `-X`
    /// flags. References such as `${env:NAME}` in their values are not resolved.
    pub fn other_properties(&self) -> anyhow::Result<Vec<(String, String)>> {
        let mut all =
            self.command_config.as_deref().map(secrets::properties).transpose()?.unwrap_or_default();
        let flags = self.properties.iter().filter_map(|flag| flag.split_once('='));
        all.extend(flags.map(|(name, value)| (name.trim().to_owned(), value.to_owned())));
        all.retain(|(name, _)| names::key(name).is_none() && !names::NEEDLESS.contains(&name.as_str()));
        Ok(all)
    }

    /// Reads the configuration file, and the keys and secrets that the settings refer to.
    ///
    /// # Errors
    /// If a setting is unknown or unsupported, or refers to something that cannot be read.
    pub fn read(&self) -> anyhow::Result<ClientProfile> {
        let settings = Settings::read(self.command_config.as_deref(), &self.properties);
        settings.and_then(|settings| profile(&settings))
    }

    /// Returns the TLS configuration, for callers that already know that the server uses TLS.
    pub fn tls(&self) -> anyhow::Result<Arc<ClientConfig>> {
        let settings = Settings::read(self.command_config.as_deref(), &self.properties);
        settings.and_then(|settings| tls::config(&settings))
    }
}

/// Returns the text of `-X help`, which lists every setting.
#[must_use]
pub fn help() -> String {
    names::ALL.iter().map(|(_, names, about)| format!("{}\n    {about}\n", names.join(", "))).collect()
}

fn profile(settings: &Settings) -> anyhow::Result<ClientProfile> {
    let enabled = settings.switch(Key::TlsEnabled)?;
    let (encrypts, logs_in) = match settings.get(Key::Protocol).map(str::to_ascii_uppercase).as_deref() {
        // As in rpk, setting a CA implies TLS and setting a user implies SASL.
        None => (enabled.unwrap_or(tls::is_implied(settings)), settings.has_credentials()),
        Some("PLAINTEXT") => (false, false),
        Some("SSL") => (true, false),
        Some("SASL_PLAINTEXT") => (false, true),
        Some("SASL_SSL") => (true, true),
        Some(_) => bail!("security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"),
    };
    if enabled.is_some_and(|enabled| enabled != encrypts) {
        bail!("tls.enabled and security.protocol contradict each other; keep one");
    }
    let client_id = settings.get(Key::ClientId).map(str::to_owned);
    if client_id.as_ref().is_some_and(|id| i16::try_from(id.len()).is_err()) {
        bail!("client.id is longer than {} bytes", i16::MAX);
    }
    let access = ConnectionConfig {
        tls: encrypts.then(|| tls::config(settings)).transpose()?,
        sasl: logs_in.then(|| sasl::login(settings)).transpose()?,
        client_id,
    };
    // Configuration files from hosted Kafka services prefix each address with the protocol.
    let scheme = format!("{}://", access.protocol());
    let address = |text: &String| broker_address(text.strip_prefix(&scheme).unwrap_or(text));
    let brokers: Result<_, _> = settings.list(Key::Brokers).iter().map(address).collect();
    Ok(ClientProfile { access, brokers: brokers.map_err(|why| anyhow::anyhow!("bootstrap.servers: {why}"))? })
}
