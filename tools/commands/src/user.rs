//! `ringlog user`, which manages SCRAM credentials (KIP-554). Passwords are salted and hashed locally, so the broker
//! never sees them.

use std::collections::BTreeMap;
use std::io::IsTerminal;

use anyhow::ensure;
use auth::sasl::Mechanism;
use auth::scram::{Hash, ITERATIONS_MAX, ITERATIONS_MIN};
use clap::{Args, Subcommand};
use client::security::secrets;
use client::{Client, ClientError, controller, granted};
use serde_json::json;
use text::exit::UsageError;
use wire::alter_user_scram_credentials::{self, Deletion, Upsertion};
use wire::{ErrorCode, describe_user_scram_credentials};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, confirm, print_json};
use super::pattern::Pattern;
use super::table::table;

/// The flags whose value is a password.
pub const PASSWORD_FLAGS: &[&str] = &["-p", "--password", "--new-password"];

/// The arguments of `ringlog user`.
#[derive(Args, Clone, Debug)]
pub struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum UserCommand {
    /// Create a user, or add a second SCRAM mechanism to an existing user
    #[command(visible_alias = "add")]
    Create {
        #[command(flatten)]
        new: NewPassword,
        /// Succeed without changes if the user already has a credential for this mechanism
        #[arg(long)]
        if_not_exists: bool,
    },
    /// Change a user's password
    #[command(visible_alias = "alter")]
    Update(NewPassword),
    /// List users and their mechanisms
    #[command(visible_aliases = ["ls", "describe"])]
    List {
        /// Users to list: NAME, NAME* or ^REGEX [default: all]
        users: Vec<Pattern>,
    },
    /// Delete a user's SCRAM credentials and delegation tokens, and close their connections; ACLs and quotas are kept
    Delete {
        /// User name
        name: String,
        /// Delete only the credential for this mechanism
        #[arg(long, value_parser = hash)]
        mechanism: Option<Hash>,
        /// Succeed if there is no such user
        #[arg(long)]
        if_exists: bool,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Args, Clone, Debug)]
struct NewPassword {
    /// User name
    name: String,
    /// Password, or a reference to it: ${env:NAME} or ${file:PATH} [default: prompt on a terminal, otherwise read one
    /// line from standard input]
    #[arg(long, short, alias = "new-password", allow_hyphen_values = true)]
    password: Option<String>,
    /// SCRAM-SHA-256 or SCRAM-SHA-512 [default: SCRAM-SHA-256 for create; all of the user's mechanisms for update]
    #[arg(long, value_parser = hash)]
    mechanism: Option<Hash>,
    /// SCRAM iteration count [default: 4096 for create; unchanged for update]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(i64::from(ITERATIONS_MIN)..=i64::from(ITERATIONS_MAX)))]
    iterations: Option<u32>,
}

/// A user's SCRAM mechanisms, each with its iteration count.
type Credentials = BTreeMap<Hash, u32>;

fn hash(text: &str) -> Result<Hash, &'static str> {
    match Mechanism::named(&text.to_ascii_uppercase()) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("expected SCRAM-SHA-256 or SCRAM-SHA-512"),
    }
}

/// Returns the mechanism's code in the Kafka protocol.
fn code(hash: Hash) -> i8 {
    match hash {
        Hash::Sha256 => 1,
        Hash::Sha512 => 2,
    }
}

/// Runs `ringlog user`.
///
/// # Errors
/// If the user already exists or is missing, no password is given, the connection fails, or the broker rejects the
/// request.
pub fn run(args: &UserArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let own_mechanism = cluster.mechanism();
    let (client, is_json) = (cluster.first(), args.output.look().is_json());
    let (done, name, changed) = match &args.command {
        UserCommand::List { users } => {
            let mut found = describe(client, None)?;
            found.retain(|name, _| users.is_empty() || users.iter().any(|pattern| pattern.takes(name)));
            show(&found, is_json);
            return Ok(());
        }
        UserCommand::Create { new, if_not_exists } => {
            let hash = new.mechanism.unwrap_or(Hash::Sha256);
            let mut wanted = Credentials::new();
            if credentials(client, &new.name, Some(hash))?.is_empty() {
                wanted.insert(hash, ITERATIONS_MIN);
                new.set(client, &wanted)?;
            } else {
                ensure!(
                    *if_not_exists,
                    "user {} already exists; use `ringlog user update` to change the password",
                    new.name
                );
            }
            ("created", &new.name, wanted)
        }
        UserCommand::Update(new) => {
            let found = credentials(client, &new.name, new.mechanism)?;
            ensure!(!found.is_empty(), unknown(&new.name, new.mechanism));
            new.set(client, &found)?;
            ("updated", &new.name, found)
        }
        UserCommand::Delete { name, mechanism, if_exists, yes } => {
            let found = credentials(client, name, *mechanism)?;
            ensure!(*if_exists || !found.is_empty(), unknown(name, *mechanism));
            if !yes && !found.is_empty() {
                confirm(&format!("delete user {name}"))?;
            }

            // Deleting the credential that this command uses closes its connection, so that one goes last.
            let mut hashes: Vec<Hash> = found.keys().copied().collect();
            hashes.sort_by_key(|hash| own_mechanism == Some(Mechanism::Scram(*hash)));
            for hash in hashes {
                let deletions = vec![Deletion { name, mechanism: code(hash) }];
                alter(client, &alter_user_scram_credentials::Request { deletions, upsertions: Vec::new() })?;
            }
            ("deleted", name, found)
        }
    };
    let mechanisms: Vec<&str> = changed.into_keys().map(|hash| Mechanism::Scram(hash).name()).collect();
    if is_json {
        print_json([("user", json!(name)), (done, json!(mechanisms))]);
    } else if !mechanisms.is_empty() {
        println!("{done} user {name} ({})", mechanisms.join(", "));
    }
    Ok(())
}

fn unknown(name: &str, mechanism: Option<Hash>) -> String {
    let with = mechanism.map(|hash| format!(" with {}", Mechanism::Scram(hash).name()));
    format!("there is no user {name}{}", with.unwrap_or_default())
}

impl NewPassword {
    fn set(&self, client: &mut Client, credentials: &Credentials) -> anyhow::Result<()> {
        let password = self.read()?;
        for (hash, before) in credentials {
            let (salt, iterations) = (uuid::Uuid::new_v4().into_bytes(), self.iterations.unwrap_or(*before));
            let salted = hash.salted(&password, &salt, iterations);
            let upsertions = vec![Upsertion {
                name: &self.name,
                mechanism: code(*hash),
                iterations: iterations.cast_signed(),
                salt: &salt,
                salted_password: &salted,
            }];
            alter(client, &alter_user_scram_credentials::Request { deletions: Vec::new(), upsertions })?;
        }
        Ok(())
    }

    fn read(&self) -> anyhow::Result<String> {
        let ask = |prompt: &str| {
            let terminal = console::Term::stderr();
            terminal.write_str(prompt).and_then(|()| terminal.read_secure_line())
        };
        let password = match &self.password {
            Some(given) => secrets::resolve(given).map_err(UsageError::because)?,
            None if std::io::stdin().is_terminal() => {
                let typed = ask(&format!("password for {}: ", self.name))?;
                ensure!(
                    typed == ask("repeat password: ")?,
                    "the passwords do not match; nothing was changed"
                );
                typed
            }
            None => std::io::stdin().lines().next().transpose()?.unwrap_or_default(),
        };
        ensure!(
            !password.is_empty(),
            UsageError::new("the password is empty; pass it on standard input or with --password")
        );
        Ok(password)
    }
}

/// Sends one credential change. Changes are sent separately, because Kafka rejects a request that names a user twice.
fn alter(
    client: &mut Client,
    request: &alter_user_scram_credentials::Request<'_>,
) -> Result<(), ClientError> {
    controller::request(client, None, |client| {
        let answer: alter_user_scram_credentials::Response<'_> = client.call(request)?;
        answer.results.into_iter().try_for_each(|result| {
            granted(format!("change user {}", result.user), result.error_code, result.error_message)
        })
    })
}

/// Returns a user's credentials, limited to the mechanism `only` if it is given.
fn credentials(client: &mut Client, name: &str, only: Option<Hash>) -> Result<Credentials, ClientError> {
    let mut found = describe(client, Some(name))?.remove(name).unwrap_or_default();
    found.retain(|hash, _| only.is_none_or(|only| only == *hash));
    Ok(found)
}

/// Returns the credentials of the named user, or of all users.
fn describe(client: &mut Client, name: Option<&str>) -> Result<BTreeMap<String, Credentials>, ClientError> {
    use describe_user_scram_credentials::{Request, Response, User};
    let answer: Response<'_> = client.call(&Request { users: name.map(|name| vec![User { name }]) })?;
    granted("list users", answer.error_code, answer.error_message)?;
    let mut found = BTreeMap::new();
    for result in answer.results.into_iter().filter(|result| result.error_code != ErrorCode::ResourceNotFound)
    {
        granted(format!("describe user {}", result.user), result.error_code, result.error_message)?;
        let known = result.credential_infos.iter().filter_map(|info| {
            let hash = [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| code(*hash) == info.mechanism)?;
            Some((hash, info.iterations.unsigned_abs()))
        });
        found.insert(result.user.into_owned(), known.collect());
    }
    Ok(found)
}

fn show(users: &BTreeMap<String, Credentials>, is_json: bool) {
    let all = users.iter().flat_map(|(user, credentials)| {
        credentials.iter().map(move |(hash, iterations)| (user, Mechanism::Scram(*hash).name(), iterations))
    });
    if is_json {
        let all = all.map(|(user, mechanism, iterations)| json!({"user": user, "mechanism": mechanism, "iterations": iterations}));
        print_json([("users", all.collect())]);
    } else {
        let rows = all.map(|(user, mechanism, iterations)| {
            vec![user.clone(), mechanism.to_owned(), iterations.to_string()]
        });
        print!("{}", table(&["USER", "MECHANISM", "ITERATIONS"], &rows.collect::<Vec<_>>()));
    }
}
