//! `ringlog acl`: creates, lists and deletes ACLs. The flags follow `kafka-acls` and rpk.
//!
//! | File | Purpose |
//! |---|---|
//! | `entry` | An ACL binding or filter, and the names of its protocol codes |
//! | `flags` | Expands the flags into bindings or filters |
//! | `requests` | Sends CreateAcls, DescribeAcls and DeleteAcls |

mod calls;
mod entry;
mod flags;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};

use super::cluster::Cluster;
use super::connect::Brokers;
use super::exit::Usage;
use super::output::{Output, confirm, print_json};
use super::table::{counted, table};
use entry::{Entry, HEADS};
use flags::Flags;

/// `ringlog acl`
#[derive(Args, Clone, Debug)]
pub struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
    #[command(flatten)]
    brokers: Brokers,
    #[command(flatten)]
    output: Output,
}

#[derive(Subcommand, Clone, Debug)]
enum AclCommand {
    /// Create one ACL for each combination of principal, host, resource and operation
    #[command(visible_alias = "add")]
    Create(Flags),
    /// List the ACLs that match the given filters
    #[command(visible_alias = "ls", alias = "describe")]
    List(Flags),
    /// Delete the ACLs that `acl list` shows for the same filters
    #[command(visible_alias = "remove")]
    Delete {
        #[command(flatten)]
        flags: Flags,
        /// Show the matching ACLs without deleting them
        #[arg(long, alias = "dry")]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(long, short, aliases = ["force", "no-confirm"])]
        yes: bool,
    },
}

/// Runs the command.
///
/// # Errors
/// Flags that name no entry, no connection, or the broker's refusal.
pub fn run(args: &AclArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let client = cluster.first();
    let (key, entries) = match &args.command {
        AclCommand::Create(flags) => {
            let entries = flags.entries()?;
            calls::create(client, &entries)?;
            ("created", entries)
        }
        AclCommand::List(flags) => ("acls", calls::describe(client, &flags.filters()?)?),
        AclCommand::Delete { flags, dry_run, yes } => {
            if !flags.names_something() {
                return Err(
                    Usage::new("specify a principal or a resource whose ACLs should be deleted").into()
                );
            }
            let found = calls::describe(client, &flags.filters()?)?;
            if *dry_run {
                ("acls", found)
            } else {
                if !yes && !found.is_empty() {
                    eprint!("{}", as_table(&found));
                    confirm(&format!("delete {}", counted(found.len(), "ACL")))?;
                }
                // What was shown, and not what the filters match by now.
                ("deleted", calls::delete(client, &found)?)
            }
        }
    };
    if args.output.look().is_json() {
        print_json([(key, entries.iter().map(Entry::as_json).collect())]);
    } else {
        print!("{}", as_table(&entries));
        if key != "acls" {
            println!("{key} {}", counted(entries.len(), "ACL"));
        }
    }
    Ok(())
}

fn as_table(entries: &BTreeSet<Entry>) -> String {
    table(&HEADS, &entries.iter().map(Entry::as_row).collect::<Vec<_>>())
}
