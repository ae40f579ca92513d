//! `ringlog cluster init`, which creates the first SCRAM users before any client can authenticate.

use std::path::PathBuf;

use anyhow::Context;
use auth::sasl::Mechanism;
use auth::scram::{Credential, ITERATIONS_MAX, ITERATIONS_MIN};
use cluster::controller::BootstrapUsers;
use metadata::{CredentialKey, Credentials};
use text::exit::UsageError;
use uuid::Uuid;

use super::output::{OutputFormat, print_json};

/// The arguments of `ringlog cluster init`.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct InitArgs {
    /// New or existing data directory of any one broker in the cluster; with several, the one for its metadata
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// User to add, in kafka-storage syntax: 'SCRAM-SHA-512=[name=admin,password=…]'. If the password is omitted, it is
    /// read from standard input
    #[arg(long, value_name = "USER", required = true)]
    add_scram: Vec<String>,
    /// Create the users only in a new cluster, so that running this before every start never restores a revoked password
    #[arg(long)]
    once: bool,
}

pub(super) fn run(args: &InitArgs, look: OutputFormat) -> anyhow::Result<()> {
    // Parse these here rather than in clap, whose error messages would include the password.
    let users: Option<Credentials> = args.add_scram.iter().map(|text| user(text)).collect();
    let users = users.ok_or_else(|| {
        UsageError::new(format!(
            "expected --add-scram 'SCRAM-SHA-512=[name=NAME,password=PASSWORD]'; the optional \
             iterations= must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}"
        ))
    })?;
    let names: Vec<String> = users.keys().map(|key| key.user.clone()).collect();
    let data = server::StoredDirs::identify(&args.data)?.metadata;
    let (users, condition) = if args.once {
        (BootstrapUsers { initial: users, ..BootstrapUsers::default() }, "if the cluster is new")
    } else {
        (BootstrapUsers { added: users, ..BootstrapUsers::default() }, "unless they exist")
    };
    server::leave_first_users(&data, users).with_context(|| data.display().to_string())?;
    match look {
        OutputFormat::Json => print_json([("users", names.into())]),
        OutputFormat::Text => {
            println!("users to be created at the next broker start, {condition}: {}", names.join(", "))
        }
    }
    Ok(())
}

fn user(text: &str) -> Option<(CredentialKey, Credential)> {
    let (mechanism, fields) = text.strip_suffix(']')?.split_once("=[")?;
    let Mechanism::Scram(hash) = Mechanism::named(mechanism)? else { return None };
    let (mut name, mut password, mut iterations) = (None, None, ITERATIONS_MIN);
    for field in fields.split(',') {
        let (key, value) = field.split_once('=')?;
        let value = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(value);
        match key.trim() {
            "name" if (1..=1024).contains(&value.len()) => name = Some(value.to_owned()),
            "password" => password = Some(value.to_owned()),
            "iterations" => {
                iterations = value.parse().ok().filter(|n| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(n))?
            }
            _ => return None,
        }
    }
    let key = CredentialKey { user: name?, hash };
    let password =
        password.or_else(|| std::io::stdin().lines().next()?.ok()).filter(|text| !text.is_empty())?;
    Some((key, Credential::of_password(hash, &password, Uuid::new_v4().as_bytes().to_vec(), iterations)))
}
