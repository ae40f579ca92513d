//! `ringlog quota`, which manages the quotas of users, client IDs and IP addresses (KIP-546).

use std::borrow::Cow;
use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use client::{Client, ClientError, granted};
use serde_json::json;
use text::exit::UsageError;
use text::quantity::Bytes;
use wire::alter_client_quotas::{self, Op};
use wire::describe_client_quotas::{self, Component, MATCH_ANY, MATCH_DEFAULT, MATCH_EXACT};

use super::cluster::Cluster;
use super::connect::ConnectionArgs;
use super::output::{OutputArgs, print_json};
use super::table::table;

/// The entity types that a quota can apply to.
const TYPES: [&str; 3] = ["user", "client-id", "ip"];

/// A quota entity, as a name for each entity type. `None` means the default entity of that type.
type Entity = BTreeMap<String, Option<String>>;

/// The arguments of `ringlog quota`.
#[derive(Args, Clone, Debug)]
pub struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
    #[command(flatten)]
    brokers: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum QuotaCommand {
    /// List the quotas that match the given filters
    #[command(visible_aliases = ["ls", "describe"])]
    List {
        #[command(flatten)]
        whose: QuotaEntityArgs,
        /// Match any entity of this type
        #[arg(long, value_name = "TYPE", value_parser = TYPES)]
        any: Vec<String>,
        /// Exclude entities that also have a type that the filters do not specify
        #[arg(long)]
        strict: bool,
    },
    /// Set quotas; each broker enforces them independently
    #[command(visible_alias = "alter")]
    Set {
        #[command(flatten)]
        whose: QuotaEntityArgs,
        /// Quotas to set: producer_byte_rate, consumer_byte_rate (bytes per second, such as 10MB), request_percentage,
        /// controller_mutation_rate, or connection_creation_rate for an IP address
        #[arg(value_name = "KEY=VALUE", value_parser = limit, required_unless_present_any = ["add", "delete"])]
        limits: Vec<(String, f64)>,
        /// Quotas to set, comma-separated, in the syntax of rpk and kafka-configs
        #[arg(long, alias = "add-config", value_name = "KEY=VALUE", value_delimiter = ',', value_parser = limit)]
        add: Vec<(String, f64)>,
        /// Quotas to remove in the same request, comma-separated
        #[arg(long, alias = "delete-config", value_name = "KEY", value_delimiter = ',')]
        delete: Vec<String>,
        /// Validate the change without applying it
        #[arg(long, alias = "dry")]
        dry_run: bool,
    },
    /// Remove quotas
    Delete {
        #[command(flatten)]
        whose: QuotaEntityArgs,
        /// Quotas to remove [default: all quotas of the entity]
        keys: Vec<String>,
    },
}

/// The flags that select a quota entity.
#[derive(Args, Clone, Debug)]
struct QuotaEntityArgs {
    /// Quota entity: a user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Quota entity: a client ID; may be combined with --user
    #[arg(long, alias = "client", value_name = "ID")]
    client_id: Option<String>,
    /// Quota entity: an IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<String>,
    /// Quota entity in rpk syntax; TYPE is user, client-id or ip
    #[arg(long, value_name = "TYPE=NAME")]
    name: Vec<String>,
    /// Quota entity: the default for entities of this type that have no quota of their own
    #[arg(long, value_name = "TYPE", value_parser = TYPES)]
    default: Vec<String>,
}

impl QuotaEntityArgs {
    /// Returns the entity that the flags select, which is empty if none is given.
    fn parts(&self) -> Result<Entity, UsageError> {
        let named = TYPES.into_iter().zip([&self.user, &self.client_id, &self.ip].map(Option::as_deref));
        let mut parts: Vec<_> = named.filter(|(_, name)| name.is_some()).collect();
        parts.extend(self.default.iter().map(|kind| (kind.as_str(), None)));
        for pair in &self.name {
            let (kind, name) = pair
                .split_once('=')
                .ok_or_else(|| UsageError::new("--name must be TYPE=NAME, as in user=alice"))?;
            parts.push((kind, Some(name)));
        }
        let mut entity = Entity::new();
        for (kind, name) in parts {
            if entity.insert(kind.to_owned(), name.map(str::to_owned)).is_some() {
                return Err(UsageError::new(format!("entity type {kind} is specified twice")));
            }
        }
        Ok(entity)
    }

    fn entity(&self) -> Result<Entity, UsageError> {
        let named = Some(self.parts()?).filter(|entity| !entity.is_empty());
        named.ok_or_else(|| {
            UsageError::new("specify a quota entity with --user, --client-id, --ip or --default")
        })
    }
}

fn limit(text: &str) -> Result<(String, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, as in producer_byte_rate=10MB")?;
    let amount = match value.parse::<f64>() {
        Ok(amount) if amount.is_finite() => amount,
        _ if key.ends_with("byte_rate") => value.parse::<Bytes>()?.0 as f64,
        _ => return Err(format!("{value:?} is not a number")),
    };
    Ok((key.to_owned(), amount))
}

/// Runs `ringlog quota`.
///
/// # Errors
/// If the flags do not select a valid entity, the connection fails, or the broker rejects the request.
pub fn run(args: &QuotaArgs) -> anyhow::Result<()> {
    let mut cluster = Cluster::connect(&args.brokers)?;
    let (client, is_json) = (cluster.first(), args.output.look().is_json());
    let change = match &args.command {
        QuotaCommand::List { whose, any, strict } => {
            show(&describe(client, &whose.parts()?, any, *strict)?, is_json);
            return Ok(());
        }
        QuotaCommand::Set { whose, limits, add, delete, dry_run } => {
            let set = limits.iter().chain(add).cloned().collect();
            QuotaChange { entity: whose.entity()?, set, deleted: delete.clone(), dry_run: *dry_run }
        }
        QuotaCommand::Delete { whose, keys } => {
            let (entity, mut deleted) = (whose.entity()?, keys.clone());
            if deleted.is_empty() {
                deleted.extend(
                    describe(client, &entity, &[], true)?.into_values().flat_map(BTreeMap::into_keys),
                );
                anyhow::ensure!(!deleted.is_empty(), "{} has no quota", in_words(&entity));
            }
            QuotaChange { entity, set: BTreeMap::new(), deleted, dry_run: false }
        }
    };
    change.send(client)?;
    change.show(is_json);
    Ok(())
}

type Quotas = BTreeMap<Entity, BTreeMap<String, f64>>;

fn describe(
    client: &mut Client,
    parts: &Entity,
    any: &[String],
    strict: bool,
) -> Result<Quotas, ClientError> {
    let named = parts.iter().map(|(entity_type, name)| Component {
        entity_type,
        match_type: if name.is_some() { MATCH_EXACT } else { MATCH_DEFAULT },
        r#match: name.as_deref(),
    });
    let any = any.iter().map(|entity_type| Component { entity_type, match_type: MATCH_ANY, r#match: None });
    let request = describe_client_quotas::Request { components: named.chain(any).collect(), strict };
    let answer: describe_client_quotas::Response<'_> = client.call(&request)?;
    granted("list quotas", answer.error_code, answer.error_message)?;
    let entries = answer.entries.into_iter().flatten().map(|entry| {
        let parts = entry
            .entity
            .into_iter()
            .map(|part| (part.entity_type.into_owned(), part.entity_name.map(Cow::into_owned)));
        (
            parts.collect(),
            entry.values.into_iter().map(|limit| (limit.key.into_owned(), limit.value)).collect(),
        )
    });
    Ok(entries.collect())
}

fn show(quotas: &Quotas, is_json: bool) {
    if is_json {
        let all = quotas.iter().map(|(entity, values)| json!({"entity": entity, "values": values}));
        return print_json([("quotas", all.collect())]);
    }
    let rows = quotas.iter().flat_map(|(entity, values)| {
        values.iter().map(|(key, value)| vec![in_words(entity), key.clone(), value.to_string()])
    });
    print!("{}", table(&["ENTITY", "QUOTA", "VALUE"], &rows.collect::<Vec<_>>()));
}

/// Formats an entity, for example as `user=alice client-id=<default>`.
fn in_words(entity: &Entity) -> String {
    let parts =
        entity.iter().rev().map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(" ")
}

/// The changes to one entity's quotas.
struct QuotaChange {
    entity: Entity,
    set: BTreeMap<String, f64>,
    deleted: Vec<String>,
    dry_run: bool,
}

impl QuotaChange {
    fn send(&self, client: &mut Client) -> Result<(), ClientError> {
        let entity = self.entity.iter().map(|(kind, name)| alter_client_quotas::Entity {
            entity_type: kind.into(),
            entity_name: name.as_ref().map(Cow::from),
        });
        let set = self.set.iter().map(|(key, value)| Op { key, value: *value, remove: false });
        let deleted = self.deleted.iter().map(|key| Op { key, value: 0.0, remove: true });
        let entries =
            vec![alter_client_quotas::Entry { entity: entity.collect(), ops: set.chain(deleted).collect() }];
        let request = alter_client_quotas::Request { entries, validate_only: self.dry_run };
        let answer: alter_client_quotas::Response<'_> = client.call(&request)?;
        let what = format!("change the quotas of {}", in_words(&self.entity));
        answer.entries.into_iter().try_for_each(|entry| granted(&what, entry.error_code, entry.error_message))
    }

    fn show(&self, is_json: bool) {
        let QuotaChange { entity, set, deleted, dry_run } = self;
        if is_json {
            return print_json([
                ("entity", json!(entity)),
                ("set", json!(set)),
                ("deleted", json!(deleted)),
                ("executed", json!(!dry_run)),
            ]);
        }
        let (whose, note) = (in_words(entity), if *dry_run { " (dry run)" } else { "" });
        set.iter().for_each(|(key, value)| println!("{whose}: set {key}={value}{note}"));
        deleted.iter().for_each(|key| println!("{whose}: deleted {key}{note}"));
    }
}
