//! `ringlog acl`: creates, lists and deletes ACLs. The flags follow `kafka-acls` and rpk.
//!
//! | File | Purpose |
//! |---|---|
//! | `entry` | An ACL binding or filter, and the names of its protocol codes |
//! | `flags` | Expands the flags into bindings or filters |
//! | `requests` | Sends CreateAcls, DescribeAcls and DeleteAcls |

mod entry;
mod flags;
mod requests;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::exit::UsageError;
use super::output::{OutputArgs, confirm, print_json};
use super::table::{counted, table};
use entry::{AclEntry, HEADS};
use flags::AclFlags;

/// The arguments of `ringlog acl`.
#[derive(Args, Clone, Debug)]
pub struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum AclCommand {
    /// Create one ACL for each combination of principal, host, resource and operation
    #[command(visible_alias = "add")]
    Create(AclFlags),
    /// List the ACLs that match the given filters
    #[command(visible_alias = "ls", alias = "describe")]
    List(AclFlags),
    /// Delete the ACLs that `acl list` shows for the same filters
    #[command(visible_alias = "remove")]
    Delete {
        #[command(flatten)]
        flags: AclFlags,
        /// Show the matching ACLs without deleting them
        #[arg(long, alias = "dry")]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(long, short, aliases = ["force", "no-confirm"])]
        yes: bool,
    },
}

/// Runs `ringlog acl`.
///
/// # Errors
/// If the flags are incomplete, the connection fails, or the broker rejects the request.
pub fn run(args: &AclArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let client = cluster.first();
    let (key, entries) = match &args.command {
        AclCommand::Create(flags) => {
            let entries = flags.entries()?;
            requests::create(client, &entries)?;
            ("created", entries)
        }
        AclCommand::List(flags) => ("acls", requests::describe(client, &flags.filters()?)?),
        AclCommand::Delete { flags, dry_run, yes } => {
            if !flags.names_something() {
                return Err(UsageError::new(
                    "specify a principal or a resource whose ACLs should be deleted",
                )
                .into());
            }
            let found = requests::describe(client, &flags.filters()?)?;
            if *dry_run {
                ("acls", found)
            } else {
                if !yes && !found.is_empty() {
                    eprint!("{}", as_table(&found));
                    confirm(&format!("delete {}", counted(found.len(), "ACL")))?;
                }
                // Delete exactly the entries that were shown, even if the filters match others by now.
                ("deleted", requests::delete(client, &found)?)
            }
        }
    };
    if args.output.look().is_json() {
        print_json([(key, entries.iter().map(AclEntry::as_json).collect())]);
    } else {
        print!("{}", as_table(&entries));
        if key != "acls" {
            println!("{key} {}", counted(entries.len(), "ACL"));
        }
    }
    Ok(())
}

fn as_table(entries: &BTreeSet<AclEntry>) -> String {
    table(&HEADS, &entries.iter().map(AclEntry::as_row).collect::<Vec<_>>())
}
