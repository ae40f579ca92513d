//! `ringlog group`: lists, describes and deletes groups of all types, and resets their offsets.
//!
//! | File | Purpose |
//! |---|---|
//! | `membership` | Fetches the state and members of each type of group |
//! | `view` | Collects a group's state, members, committed offsets and lag |
//! | `dead_letters` | Asks the partition leaders why dead letters are waiting |
//! | `describe` | Prints groups as tables or JSON |
//! | `selector` | Parses and resolves partition selectors such as `orders:0,2` |
//! | `offsets_file` | Parses the CSV file of `--from-file` |
//! | `reset` | Plans an offset reset and commits it |
//!
//! A reset requires `--execute` and an empty group. A deletion requires confirmation or `--yes`.

mod dead_letters;
mod describe;
pub(super) mod membership;
mod offsets_file;
pub(super) mod reset;
mod selector;
pub mod view;

use std::str::FromStr;

use clap::{Args, Subcommand};
use client::retry::until_ready;
use client::{ClientError, refused};
use serde_json::json;
use text::printable::printable;
use wire::{ErrorCode, delete_groups, list_groups};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::names::Groups;
use super::output::{OutputArgs, confirm, print_json};
use super::pattern::Pattern;
use super::table::table;

/// The arguments of `ringlog group`.
#[derive(Args, Clone, Debug)]
pub struct GroupArgs {
    #[command(subcommand)]
    command: GroupCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum GroupCommand {
    /// List groups with their state, type and coordinator
    #[command(visible_alias = "ls")]
    List {
        /// Groups to list: NAME, NAME* or ^REGEX [default: all]
        #[arg(value_name = "GROUPS")]
        groups: Vec<Pattern>,
        /// List only groups in this state, such as Stable or Empty; may be repeated
        #[arg(long, alias = "states", value_name = "STATE", value_delimiter = ',')]
        state: Vec<GroupStateFilter>,
        /// List only groups of this type; may be repeated
        #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', ignore_case = true, value_parser = TYPES)]
        types: Vec<String>,
    },
    /// Show members, assignments, committed offsets, and lag in records and in seconds
    Describe {
        #[command(flatten)]
        groups: Groups,
    },
    /// Reset the committed offsets of an empty group; this is a dry run unless --execute is given
    ResetOffsets(reset::ResetArgs),
    /// Delete empty groups and their committed offsets
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        groups: Groups,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Skip groups that do not exist
        #[arg(long)]
        if_exists: bool,
    },
}

const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

/// A group state to filter by, using Kafka's name for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct GroupStateFilter(&'static str);

/// All states that a broker can report for classic, KIP-848 and streams groups.
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
    "Dead",
];

impl FromStr for GroupStateFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<GroupStateFilter, String> {
        let letters: String = text.chars().filter(char::is_ascii_alphanumeric).collect();
        let known = STATES.iter().find(|state| state.eq_ignore_ascii_case(&letters));
        known
            .map(|state| GroupStateFilter(state))
            .ok_or_else(|| format!("unknown group state {text:?}; expected one of: {}", STATES.join(", ")))
    }
}

/// Runs `ringlog group`.
pub fn run(args: &GroupArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let look = args.output.look();
    match &args.command {
        GroupCommand::List { groups, state, types } => {
            let mut found = list(&mut cluster, state)?;
            found.retain(|g| groups.is_empty() || groups.iter().any(|pattern| pattern.takes(&g.name)));
            found.retain(|g| types.is_empty() || types.iter().any(|kind| g.has_type(kind)));
            if look.is_json() {
                let groups: Vec<_> = found
                    .iter()
                    .map(|g| {
                        json!({"group": g.name, "state": g.state, "type": g.kind,
                            "protocol_type": g.protocol_type, "coordinator": g.coordinator})
                    })
                    .collect();
                print_json([("groups", groups.into())]);
            } else {
                let row = |g: &GroupListing| {
                    vec![g.name.clone(), g.state.clone(), g.kind.clone(), g.coordinator.to_string()]
                };
                let rows: Vec<_> = found.iter().map(row).collect();
                print!("{}", table(&["GROUP", "STATE", "TYPE", "COORDINATOR"], &rows));
            }
        }
        GroupCommand::Describe { groups } => {
            let names = resolve(&mut cluster, groups)?;
            let found: Result<Vec<_>, _> = names.iter().map(|g| view::view(&mut cluster, g)).collect();
            describe::print(&found?, look);
        }
        GroupCommand::ResetOffsets(reset) => reset::run(&mut cluster, reset, look)?,
        GroupCommand::Delete { groups, yes, if_exists } => {
            let names = resolve(&mut cluster, groups)?;
            if !yes {
                confirm(&format!("delete {} and all of their committed offsets", names.join(", ")))?;
            }
            let mut deleted = Vec::new();
            for group in names {
                match delete(&mut cluster, &group) {
                    Err(ClientError::Refused { code: ErrorCode::GroupIdNotFound, .. }) if *if_exists => {
                        eprintln!("{} does not exist", printable(&group));
                        continue;
                    }
                    done => done?,
                }
                if !look.is_json() {
                    println!("deleted {}", printable(&group));
                }
                deleted.push(group);
            }
            if look.is_json() {
                print_json([("deleted", deleted.into())]);
            }
        }
    }
    Ok(())
}

/// Expands names and patterns into group IDs.
fn resolve(cluster: &mut Cluster, groups: &Groups) -> anyhow::Result<Vec<String>> {
    let there = if groups.is_open() { list(cluster, &[])? } else { Vec::new() };
    groups.among(&there.into_iter().map(|g| g.name).collect::<Vec<_>>())
}

/// One group from a ListGroups response.
pub(super) struct GroupListing {
    pub(super) name: String,
    /// The group's state, which is empty for brokers before Kafka 2.6.
    pub(super) state: String,
    /// One of [`TYPES`]; empty from brokers before Kafka 4.0.
    kind: String,
    protocol_type: String,
    pub(super) coordinator: i32,
}

impl GroupListing {
    pub(super) fn has_type(&self, kind: &str) -> bool {
        kind.eq_ignore_ascii_case(if self.kind.is_empty() { "classic" } else { &self.kind })
    }
}

/// The groups that one broker coordinates.
pub(super) fn list_on(
    cluster: &mut Cluster,
    node: i32,
    states: &[GroupStateFilter],
) -> Result<Vec<GroupListing>, ClientError> {
    let (code, groups) = until_ready(|| {
        let states_filter = states.iter().map(|state| state.0).collect();
        let request = list_groups::Request { states_filter, ..list_groups::Request::default() };
        let answer: list_groups::Response<'_> = cluster.node(node)?.call(&request)?;
        let one = |g: list_groups::ListedGroup<'_>| GroupListing {
            name: g.group_id.into_owned(),
            state: g.group_state.into_owned(),
            kind: g.group_type.into_owned(),
            protocol_type: g.protocol_type.into_owned(),
            coordinator: node,
        };
        Ok((answer.error_code, answer.groups.into_iter().map(one).collect::<Vec<_>>()))
    })?;
    if code.is_err() {
        return Err(refused(format!("list the groups of broker {node}"), code, None));
    }
    Ok(groups)
}

/// The groups of all brokers, sorted by name.
pub(super) fn list(cluster: &mut Cluster, states: &[GroupStateFilter]) -> anyhow::Result<Vec<GroupListing>> {
    let mut found = Vec::new();
    for node in cluster.nodes() {
        found.extend(list_on(cluster, node, states)?);
    }
    // Brokers before Kafka 2.6 ignore the state filter and do not report states.
    found.retain(|g| states.is_empty() || g.state.is_empty() || states.iter().any(|s| s.0 == g.state));
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

fn delete(cluster: &mut Cluster, group: &str) -> Result<(), ClientError> {
    let node = cluster.coordinator(group)?;
    let (code, ()) = until_ready(|| {
        let request = delete_groups::Request { groups_names: vec![group] };
        let answer: delete_groups::Response<'_> = cluster.node(node)?.call(&request)?;
        Ok((answer.results.first().map(|r| r.error_code).unwrap_or_default(), ()))
    })?;
    if code.is_err() { Err(refused(format!("delete group {group}"), code, None)) } else { Ok(()) }
}
