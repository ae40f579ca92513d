//! `ringlog acl`: who may do what. Flags are those of `kafka-acls` and of rpk.
//!
//! | file | what |
//! |---|---|
//! | `entry` | an entry or a filter, and the words for its numbers |
//! | `flags` | which entries the flags stand for |
//! | `calls` | Kafka's three requests |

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
    /// Allow or deny: one entry for each principal, host, resource and operation
    #[command(visible_alias = "add")]
    Create(Flags),
    /// List entries; each flag narrows the list
    #[command(visible_alias = "ls", alias = "describe")]
    List(Flags),
    /// Delete the entries that `list` shows for the same flags
    #[command(visible_alias = "remove")]
    Delete {
        #[command(flatten)]
        flags: Flags,
        /// Show them, and delete nothing
        #[arg(long, alias = "dry")]
        dry_run: bool,
        /// Do not ask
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
                return Err(Usage::new("name a principal or a resource whose entries are to go").into());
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
