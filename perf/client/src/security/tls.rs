//! Builds the TLS client configuration from settings: the trusted CAs and the client certificate.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use auth::keys::{self, FILE_BYTES_MAX, Identity};
use auth::rustls::ClientConfig;
use auth::rustls::pki_types::CertificateDer;
use auth::tls::{Ciphers, ClientTlsOptions};

use super::names::Key;
use super::settings::Settings;

/// Returns whether any TLS-only setting is present, which implies TLS.
pub(super) fn is_implied(settings: &Settings) -> bool {
    settings.has_any(&[Key::TrustFile, Key::TrustText, Key::Verifies, Key::SkipsVerifying, Key::StoreFile])
        || settings.has_any(&[Key::CertificateFile, Key::CertificateText, Key::PrivateFile, Key::PrivateText])
}

pub(super) fn config(settings: &Settings) -> anyhow::Result<Arc<ClientConfig>> {
    if settings.switch(Key::Verifies)? == Some(false) || settings.switch(Key::SkipsVerifying)? == Some(true) {
        bail!(
            "certificates are always verified; trust the broker's certificate with -X \
             ssl.ca.location=FILE, and skip host name verification with -X \
             ssl.endpoint.identification.algorithm=none"
        );
    }
    let checks_names = match settings.given(Key::Identification).map(str::to_ascii_lowercase).as_deref() {
        None | Some("https") => true,
        Some("" | "none") => false,
        Some(_) => bail!("ssl.endpoint.identification.algorithm must be https, none or empty"),
    };
    let ciphers = Ciphers { versions: settings.list(Key::Versions), suites: settings.list(Key::Suites) };
    Ok(ClientTlsOptions { identity: identity(settings)?, trusted: trusted(settings)?, checks_names, ciphers }
        .build()?)
}

fn trusted(settings: &Settings) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let of = |bytes: &[u8], key| {
        keys::certificates(bytes, settings.get(Key::TrustPassword)).with_context(|| settings.name(key))
    };
    let found = match (settings.get(Key::TrustFile), settings.get(Key::TrustText)) {
        // In librdkafka, `probe` selects the system's CA certificates.
        (None | Some("probe"), None) => rustls_native_certs::load_native_certs().certs,
        (Some(path), _) if Path::new(path).is_dir() => {
            rustls_native_certs::load_certs_from_paths(None, Some(Path::new(path))).certs
        }
        (Some(path), _) => of(&read(path)?, Key::TrustFile)?,
        (None, Some(text)) => of(&in_lines(text), Key::TrustText)?,
    };
    ensure!(
        !found.is_empty(),
        "no certificate authority was found; specify one with -X ssl.ca.location=FILE"
    );
    Ok(found)
}

fn identity(settings: &Settings) -> anyhow::Result<Option<Identity>> {
    let pem = |file, text| settings.get(file).map(read).or_else(|| settings.get(text).map(in_lines).map(Ok));
    let parts = [pem(Key::PrivateFile, Key::PrivateText), pem(Key::CertificateFile, Key::CertificateText)];
    let parts: Vec<Vec<u8>> = parts.into_iter().flatten().collect::<anyhow::Result<_>>()?;
    let bytes = match settings.get(Key::StoreFile) {
        _ if !parts.is_empty() => parts.join(&b'\n'),
        Some(path) => read(path)?,
        None => return Ok(None),
    };
    let found =
        keys::identities(&bytes, settings.get(Key::StorePassword), settings.get(Key::PrivatePassword));
    Ok(found.context("cannot load the client's key and certificate")?.into_iter().next())
}

pub(super) fn read(path: &str) -> anyhow::Result<Vec<u8>> {
    // Reject PEM text first, because the error below would otherwise print a private key.
    ensure!(
        !path.contains("-----BEGIN"),
        "expected a file name but found PEM text; `-X help` lists the settings that accept PEM text"
    );
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {path}"))?;
    Ok(bytes)
}

/// Restores the line breaks of PEM text, which line continuations in a properties file remove.
fn in_lines(text: &str) -> Vec<u8> {
    let line = |(index, part): (usize, &str)| match index % 2 {
        0 => part.split_whitespace().flat_map(|word| [word, "\n"]).collect(),
        _ => format!("-----{part}-----\n"),
    };
    text.split("-----").enumerate().map(line).collect::<String>().into_bytes()
}
