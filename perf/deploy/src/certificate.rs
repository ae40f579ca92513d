//! Generates a key and a self-signed certificate for the brokers that a benchmark starts.

use std::io::Write;
use std::path::Path;

use anyhow::Context;
use tempfile::NamedTempFile;

/// A PEM file that serves as the broker's key store and the clients' trust store. Only its owner can read it, and it
/// is deleted on drop.
#[derive(Debug)]
pub struct Certificate(NamedTempFile);

impl Certificate {
    /// Generates a certificate for 127.0.0.1.
    pub fn new() -> anyhow::Result<Certificate> {
        Certificate::for_hosts(vec!["127.0.0.1".to_owned()])
    }

    /// Generates a certificate for these host names and IP addresses.
    pub fn for_hosts(hosts: Vec<String>) -> anyhow::Result<Certificate> {
        let made = rcgen::generate_simple_self_signed(hosts).context("cannot make a certificate")?;
        let mut file =
            NamedTempFile::with_suffix(".pem").context("cannot create a file for a certificate")?;
        write!(file, "{}{}", made.signing_key.serialize_pem(), made.cert.pem())?;
        Ok(Certificate(file))
    }

    /// The PEM file with the certificate and its key.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns the client setting that trusts this certificate.
    pub fn trust(&self) -> String {
        format!("ssl.ca.location={}", self.path().display())
    }
}
