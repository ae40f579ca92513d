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
use client::Client;
use entry::{AclEntry, DENY, HEADS};
use flags::AclFlags;
use text::exit::UsageError;

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, confirm, print_json};
use super::table::{counted, table};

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
    /// Delete the ACLs that `acl list` shows for the same filters; deny ACLs only with --deny-principal or --deny-host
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
    let mut kept = BTreeSet::new();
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
            let found = select_for_deletion(client, flags, &mut kept)?;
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
        let list = |entries: &BTreeSet<AclEntry>| entries.iter().map(AclEntry::as_json).collect();
        match args.command {
            AclCommand::Delete { .. } => print_json([(key, list(&entries)), ("kept", list(&kept))]),
            _ => print_json([(key, list(&entries))]),
        }
        return Ok(());
    }

    print!("{}", as_table(&entries));
    if key != "acls" {
        println!("{key} {}", counted(entries.len(), "ACL"));
    }
    if !kept.is_empty() {
        eprintln!(
            "kept {}, because deleting one can grant access; select deny ACLs with --deny-principal",
            counted(kept.len(), "deny ACL")
        );
    }
    Ok(())
}

/// Returns the entries to delete. A deny entry goes to `kept` unless a filter asks for deny entries, because deleting it
/// can grant access.
fn select_for_deletion(
    client: &mut Client,
    flags: &AclFlags,
    kept: &mut BTreeSet<AclEntry>,
) -> anyhow::Result<BTreeSet<AclEntry>> {
    let (deny_filters, other_filters) =
        flags.filters()?.into_iter().partition(|filter| filter.permission == DENY);
    let mut selected = requests::describe(client, &deny_filters)?;

    for entry in requests::describe(client, &other_filters)? {
        if entry.permission != DENY {
            selected.insert(entry);
        } else if !selected.contains(&entry) {
            kept.insert(entry);
        }
    }
    Ok(selected)
}

fn as_table(entries: &BTreeSet<AclEntry>) -> String {
    table(&HEADS, &entries.iter().map(AclEntry::as_row).collect::<Vec<_>>())
}
