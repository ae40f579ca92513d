//! A client's connection settings: TLS, SASL and client ID.

use std::path::PathBuf;
use std::sync::Arc;

use auth::rustls::ClientConfig;
use auth::sasl::{Mechanism, Secret};

/// The default `client.id`.
pub const CLIENT_ID: &str = "ringlog";

/// The settings for all of a command's connections. The default is plaintext without authentication.
#[derive(Clone, Debug, Default)]
pub struct ConnectionConfig {
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<Arc<ClientConfig>>,
    /// The SASL configuration, or `None` for no authentication.
    pub sasl: Option<Sasl>,
    /// Overrides [`CLIENT_ID`].
    pub client_id: Option<String>,
}

/// The settings for SASL authentication.
#[derive(Clone, Debug)]
pub struct Sasl {
    /// The SASL mechanism.
    pub mechanism: Mechanism,
    /// The credentials to authenticate with.
    pub credentials: Credentials,
}

/// The source of a SASL password or token.
#[derive(Clone, Debug)]
pub enum Credentials {
    /// A fixed secret.
    Given(Secret),
    /// A file with a signed token. It is read again for each authentication, because a token may expire during a run.
    TokenFile(PathBuf),
}

impl ConnectionConfig {
    /// Returns the matching `security.protocol` value.
    #[must_use]
    pub fn protocol(&self) -> &'static str {
        match (&self.sasl, &self.tls) {
            (None, None) => "PLAINTEXT",
            (None, Some(_)) => "SSL",
            (Some(_), None) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }

    /// Returns whether the connection uses neither TLS nor SASL.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.tls.is_none() && self.sasl.is_none()
    }

    /// Returns the client ID for request headers.
    #[must_use]
    pub fn client_id(&self) -> &str {
        self.client_id.as_deref().unwrap_or(CLIENT_ID)
    }
}
