//! How a client gets in: what it encrypts with, and who it says that it is.

use std::path::PathBuf;
use std::sync::Arc;

use auth::rustls::ClientConfig;
use auth::sasl::{Mechanism, Secret};

/// The name under which brokers see us unless `client.id` says another.
pub const CLIENT_ID: &str = "ringlog";

/// What every connection of a command is made with. The default is plain text without a login.
#[derive(Clone, Debug, Default)]
pub struct ConnectionConfig {
    /// `None`: plain text.
    pub tls: Option<Arc<ClientConfig>>,
    /// `None`: no login.
    pub sasl: Option<Sasl>,
    /// Instead of [`CLIENT_ID`].
    pub client_id: Option<String>,
}

/// A login.
#[derive(Clone, Debug)]
pub struct Sasl {
    /// How.
    pub mechanism: Mechanism,
    /// With what.
    pub credentials: Credentials,
}

/// What a login is made with.
#[derive(Clone, Debug)]
pub enum Credentials {
    /// Always the same.
    Given(Secret),
    /// A file with a signed token, read for each login: a run may outlast a token.
    TokenFile(PathBuf),
}

impl ConnectionConfig {
    /// Kafka's word for it (`security.protocol`).
    #[must_use]
    pub fn protocol(&self) -> &'static str {
        match (&self.sasl, &self.tls) {
            (None, None) => "PLAINTEXT",
            (None, Some(_)) => "SSL",
            (Some(_), None) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }

    /// Whether there is neither encryption nor a login.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.tls.is_none() && self.sasl.is_none()
    }

    /// The name in the header of each request.
    #[must_use]
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or(CLIENT_ID)
    }
}
