//! Reads the files that encryption and logins need. What is wrong with one is said with its name.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use auth::keys::{FILE_BYTES_MAX, KeyError, certificates, identities};
use auth::rustls::ServerConfig;
use auth::rustls::pki_types::pem::PemObject;
use auth::rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use auth::tls::{ServerSide, TlsError};
use auth::token::KeySet;
use engine::config::{Hidden, Store, TlsSettings, TokenSettings};

/// A file, or what is in it, that is of no use.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum Unusable {
    #[error("{0}: {1}")]
    Unread(String, io::Error),
    #[error("{0}: {1}")]
    Keys(String, KeyError),
    #[error("{0}: {1}")]
    Text(String, String),
    #[error(transparent)]
    Tls(#[from] TlsError),
}

fn read(path: &str) -> Result<Vec<u8>, Unusable> {
    let unread = |error| Unusable::Unread(path.to_owned(), error);
    let mut bytes = Vec::new();
    File::open(path).map_err(unread)?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map_err(unread)?;
    Ok(bytes)
}

fn contents(store: &Store) -> Result<(String, Vec<u8>, Option<&str>), Unusable> {
    match store {
        Store::File { path, password } => {
            Ok((path.clone(), read(path)?, password.as_ref().map(|Hidden(password)| password.as_str())))
        }
        Store::Text(Hidden(text)) => {
            Ok(("the PEM text in the settings".to_owned(), text.clone().into(), None))
        }
    }
}

fn trusted(store: &Store) -> Result<Vec<CertificateDer<'static>>, Unusable> {
    let (name, bytes, password) = contents(store)?;
    certificates(&bytes, password).map_err(|error| Unusable::Keys(name, error))
}

/// What connections of a listener are encrypted with.
pub(super) fn server(settings: &TlsSettings) -> Result<Arc<ServerConfig>, Unusable> {
    let (name, bytes, password) = contents(&settings.keys)?;
    let key_password = settings.key_password.as_ref().map(|Hidden(password)| password.as_str());
    let identities =
        identities(&bytes, password, key_password).map_err(|error| Unusable::Keys(name, error))?;
    let revoked = match &settings.revoked {
        None => Vec::new(),
        Some(path) => {
            let lists =
                CertificateRevocationListDer::pem_slice_iter(&read(path)?).collect::<Result<Vec<_>, _>>();
            lists.map_err(|error| Unusable::Text(path.clone(), error.to_string()))?
        }
    };
    let side = ServerSide {
        identities,
        client_auth: settings.client_auth,
        trusted: settings.trusted.as_ref().map(trusted).transpose()?.unwrap_or_default(),
        revoked,
        ciphers: settings.ciphers.clone(),
    };
    Ok(side.build()?)
}

/// The files that it comes from.
pub(super) fn sources(settings: &TlsSettings) -> Vec<String> {
    let path = |store: &Store| match store {
        Store::File { path, .. } => Some(path.clone()),
        Store::Text(_) => None,
    };
    let trusted = settings.trusted.as_ref().and_then(path);
    path(&settings.keys).into_iter().chain(trusted).chain(settings.revoked.clone()).collect()
}

/// The public keys that sign tokens.
///
/// # Errors
/// A file that cannot be read, or has none.
pub fn read_tokens(settings: &TokenSettings) -> Result<KeySet, Unusable> {
    let text = String::from_utf8_lossy(&read(&settings.keys)?).into_owned();
    KeySet::parse(&text).map_err(|why| Unusable::Text(settings.keys.clone(), why))
}
