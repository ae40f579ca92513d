//! `ringlog cluster certs`, which generates the keys and certificates for a new cluster.

use std::fs::{self, File};
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use auth::authority::Authority;

use super::output::{OutputFormat, print_json};

const FILES: &str = "\
Existing files are kept, so you can rerun this to add hosts and clients.

Files and the settings that use them:
  HOST.pem              ssl.keystore.location of that broker
  HOST-interbroker.pem  interbroker.ssl.keystore.location of that broker
  NAME-client.pem       ssl.keystore.location of the client User:CN=NAME
  ca.pem                ssl.truststore.location of clients and brokers
  interbroker-ca.pem    interbroker.ssl.truststore.location
  *.key                 CA private keys; do not copy them to the brokers";

const DAY: Duration = Duration::from_hours(24);

/// The validity period of a CA certificate.
const AUTHORITY_DAYS: u32 = 7300;

/// The arguments of `ringlog cluster certs`.
#[derive(clap::Args, Clone, Debug)]
#[command(after_help = FILES)]
pub(super) struct CertsArgs {
    /// Output directory
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Host names and IP addresses of one broker, comma-separated; repeat for each broker
    #[arg(long, value_name = "NAMES", value_parser = name, required_unless_present = "client")]
    host: Vec<String>,
    /// Name of a client that authenticates with a certificate; may be repeated
    #[arg(long, value_name = "NAME", value_parser = name)]
    client: Vec<String>,
    /// Validity period of the certificates, in days
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_bad = |part: &str| ["", "ca", "interbroker-ca"].contains(&part) || part.contains(['/', ' ']);
    if text.split(',').any(is_bad) {
        Err("a name must not be empty, contain '/' or a space, or be ca or interbroker-ca")
    } else {
        Ok(text.to_owned())
    }
}

/// Returns a validity period that starts a day early, to tolerate clock skew.
fn valid_for(days: u32) -> Range<SystemTime> {
    let now = SystemTime::now();
    now - DAY..now + DAY * days
}

pub(super) fn run(args: &CertsArgs, look: OutputFormat) -> anyhow::Result<()> {
    fs::create_dir_all(&args.out).with_context(|| args.out.display().to_string())?;
    let mut written = Vec::new();
    // Writes a file unless it already exists, and returns the file's contents.
    let mut keep = |name: String, text: String| -> anyhow::Result<String> {
        let path = args.out.join(name);
        let shown = || path.display().to_string();
        if !path.exists() {
            let mode = if text.contains("PRIVATE KEY") { 0o600 } else { 0o644 };
            let file = File::options().write(true).create_new(true).mode(mode).open(&path);
            file.and_then(|mut file| file.write_all(text.as_bytes())).with_context(shown)?;
            written.push(shown());
        }
        fs::read_to_string(&path).with_context(shown)
    };
    let mut authority = |file: &str, name: &str| {
        let (key, certificate) = (format!("{file}.key"), format!("{file}.pem"));
        let is_lost = args.out.join(&certificate).exists() && !args.out.join(&key).exists();
        anyhow::ensure!(
            !is_lost,
            "{certificate} exists but its key {key} is missing; restore the key to sign certificates"
        );
        let authority = Authority::with_key(name, &keep(key, Authority::new(name)?.key_pem())?)?;
        keep(certificate, authority.certificate_pem(&valid_for(AUTHORITY_DAYS))?)?;
        Ok(authority)
    };
    // Use separate CAs, so that a client certificate cannot authenticate as a broker.
    let (outer, inner) =
        (authority("ca", "Ringlog CA")?, authority("interbroker-ca", "Ringlog interbroker CA")?);
    let valid = valid_for(args.days);
    for host in &args.host {
        let names: Vec<String> = host.split(',').map(str::to_owned).collect();
        keep(format!("{}.pem", names[0]), outer.issue_pem(&names[0], &names, &valid)?)?;
        keep(format!("{}-interbroker.pem", names[0]), inner.issue_pem(&names[0], &names, &valid)?)?;
    }
    for client in &args.client {
        keep(format!("{client}-client.pem"), outer.issue_pem(client, &[], &valid)?)?;
    }
    match look {
        OutputFormat::Json => print_json([("written", written.into())]),
        OutputFormat::Text if written.is_empty() => {
            println!("all files already exist; delete a file to regenerate it")
        }
        OutputFormat::Text => written.iter().for_each(|path| println!("wrote {path}")),
    }
    Ok(())
}
