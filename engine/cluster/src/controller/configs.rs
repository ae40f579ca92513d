//! Dynamic configuration changes (AlterConfigs and IncrementalAlterConfigs).

use std::collections::{BTreeMap, BTreeSet};

use base::NodeId;
use metadata::config::{AlterOp, ConfigError, MAINTENANCE, broker, client_metrics, group_overrides, topic};
use metadata::{ConfigResource, Image, MetadataRecord};

use super::cordon::CORDONED;
use super::tiering::{check_tiering, initial_start_records, tiering_record};
use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision};

/// The resource whose configuration a client alters.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum AlterTarget {
    /// A topic, by name.
    Topic(String),
    /// A single broker.
    Broker(NodeId),
    /// The cluster-wide broker defaults.
    AllBrokers,
    /// A consumer group, by ID. The group does not have to exist.
    Group(String),
    /// A client metrics subscription, by name.
    ClientMetrics(String),
}

/// The maximum length of the ID of a group with configuration overrides.
const GROUP_ID_BYTES_MAX: usize = 1024;

/// Once this many groups have configuration overrides, requests to configure further groups are rejected.
const GROUPS_MAX: usize = 10_000;

/// The maximum number of client metrics subscriptions. Every telemetry request is matched against all of them.
const SUBSCRIPTIONS_MAX: usize = 256;

/// The maximum length of a subscription's name.
const SUBSCRIPTION_NAME_BYTES_MAX: usize = 1024;

/// A change to a resource's configuration. Each setting may appear only once.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Alteration {
    /// Applies the operations in order and leaves other settings unchanged (IncrementalAlterConfigs).
    Incremental(Vec<(String, AlterOp)>),
    /// Replaces all overrides with these values (AlterConfigs).
    Replace(Vec<(String, String)>),
}

impl Alteration {
    /// Returns whether the change affects only the maintenance mode. Any broker accepts such a change for another
    /// broker, because the affected broker may be down.
    #[must_use]
    pub fn is_maintenance_only(&self) -> bool {
        matches!(self, Alteration::Incremental(_)) && self.names() == [MAINTENANCE]
    }

    /// The list of paths that the change puts into `cordoned.log.dirs`.
    #[must_use]
    pub fn cordoned_paths(&self) -> Option<&str> {
        match self {
            Alteration::Incremental(ops) => ops.iter().find_map(|(name, op)| match op {
                AlterOp::Set(paths) | AlterOp::Append(paths) if name == CORDONED => Some(paths.as_str()),
                _ => None,
            }),
            Alteration::Replace(values) => {
                values.iter().find(|(name, _)| name == CORDONED).map(|(_, paths)| paths.as_str())
            }
        }
    }

    fn names(&self) -> Vec<&str> {
        match self {
            Alteration::Incremental(ops) => ops.iter().map(|(name, _)| name.as_str()).collect(),
            Alteration::Replace(values) => values.iter().map(|(name, _)| name.as_str()).collect(),
        }
    }

    /// Expresses the change as incremental operations on the current overrides, `old`.
    fn ops(&self, old: &BTreeMap<String, String>) -> Vec<(String, AlterOp)> {
        match self {
            Alteration::Incremental(ops) => ops.clone(),
            Alteration::Replace(values) => {
                let kept = |name: &String| values.iter().any(|(n, _)| n == name);
                let deleted =
                    old.keys().filter(|name| !kept(name)).map(|name| (name.clone(), AlterOp::Delete));
                deleted.chain(values.iter().map(|(n, v)| (n.clone(), AlterOp::Set(v.clone())))).collect()
            }
        }
    }
}

/// An atomic configuration change for one resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterConfigs {
    /// The resource to alter.
    pub target: AlterTarget,
    /// The change to apply.
    pub alteration: Alteration,
}

/// The number of groups and client metrics subscriptions that have a configuration, for enforcing their limits.
/// Includes those that the current request has added so far.
struct ResourceCounts {
    groups: usize,
    subscriptions: usize,
}

/// Validates configuration changes and returns their records. Each resource succeeds or fails independently.
#[must_use]
pub fn alter_configs(
    cx: ControllerContext<'_>,
    requests: &[AlterConfigs],
    validate_only: bool,
) -> Decision<()> {
    let mut occurrences: BTreeMap<&AlterTarget, usize> = BTreeMap::new();
    for request in requests {
        *occurrences.entry(&request.target).or_default() += 1;
    }
    let mut records = Vec::new();
    let mut counts = ResourceCounts {
        groups: cx.image.group_configs().len(),
        subscriptions: cx.image.client_metrics().len(),
    };
    let replies = requests
        .iter()
        .map(|request| {
            if occurrences[&request.target] > 1 {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidRequest,
                    "duplicate resource in the request",
                ));
            }
            let changes = alter_one(cx, request, &mut counts)?;
            if !validate_only {
                records.extend(changes);
            }
            Ok(())
        })
        .collect();
    Decision { records, replies }
}

fn alter_one(
    cx: ControllerContext<'_>,
    request: &AlterConfigs,
    counts: &mut ResourceCounts,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let mut seen = BTreeSet::new();
    let names = request.alteration.names();
    if let Some(name) = names.iter().find(|name| !seen.insert(**name)) {
        let message = format!("duplicate setting {name:.249} for this resource");
        return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
    }
    let resource = match &request.target {
        AlterTarget::Group(group) => return alter_group(cx, group, &request.alteration, &mut counts.groups),
        AlterTarget::ClientMetrics(name) => {
            return alter_subscription(cx.image, name, &request.alteration, &mut counts.subscriptions);
        }
        AlterTarget::Topic(name) => match cx.image.topic(name) {
            Some(topic) => ConfigResource::Topic(topic.id),
            None => {
                let message = format!("topic {name:.249} does not exist");
                return Err(ControllerError::new(ControllerErrorKind::UnknownTopicOrPartition, message));
            }
        },
        AlterTarget::Broker(node) if *node == cx.node() => ConfigResource::Broker(*node),
        AlterTarget::Broker(node) if request.alteration.is_maintenance_only() => {
            if cx.image.broker(*node).is_none() {
                return Err(ControllerError::new(
                    ControllerErrorKind::InvalidRequest,
                    format!("there is no broker {}", node.0),
                ));
            }
            ConfigResource::Broker(*node)
        }
        AlterTarget::Broker(node) => {
            let message = format!(
                "broker {} cannot alter broker {}; send the request to that broker",
                cx.node().0,
                node.0
            );
            return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
        }
        AlterTarget::AllBrokers => ConfigResource::AllBrokers,
    };
    let old = cx.image.configs(resource).expect("the resource was found");
    let ops = request.alteration.ops(old);
    let new = match resource {
        ConfigResource::Topic(_) => topic::alter(old, &ops, cx.settings)?,
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
            check_dynamic(&ops)?;
            cx.settings.alter(old, &ops).map_err(broker_config_error)?
        }
    };
    if resource == ConfigResource::AllBrokers && names.contains(&MAINTENANCE) && new.contains_key(MAINTENANCE)
    {
        let message = format!("{MAINTENANCE} cannot be a cluster-wide default; set it on one broker");
        return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
    }
    check_durability(cx, resource, old, &new)?;

    let set = |name, value| MetadataRecord::ConfigSet { resource, name, value };
    let mut records = difference(old, &new, set, |name| MetadataRecord::ConfigRemoved { resource, name });
    if let ConfigResource::Topic(id) = resource {
        check_tiering(cx, id, &new)?;
        records.extend(tiering_record(cx, id, &new));
        records.extend(initial_start_records(cx, id, &new));
    }
    Ok(records)
}

/// Refuses to make a topic or the default durable if this broker cannot keep a flush, because it would then reject the
/// producers.
fn check_durability(
    cx: ControllerContext<'_>,
    resource: ConfigResource,
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Result<(), ControllerError> {
    if cx.settings.volatile_dir.is_none() {
        return Ok(());
    }

    let resolve = |overrides| match resource {
        ConfigResource::Topic(_) => topic::stored(overrides, cx.settings).0,
        ConfigResource::Broker(_) | ConfigResource::AllBrokers => {
            cx.settings.with_stored(&BTreeMap::new(), overrides).0.topic_defaults()
        }
    };
    if resolve(old).is_relaxed() {
        cx.settings.check_durability(&resolve(new))?;
    }
    Ok(())
}

fn alter_group(
    cx: ControllerContext<'_>,
    group: &str,
    alteration: &Alteration,
    count: &mut usize,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    if group.is_empty() {
        return Err(ControllerError::new(
            ControllerErrorKind::InvalidRequest,
            "Default group resources are not allowed.",
        ));
    }
    if group.len() > GROUP_ID_BYTES_MAX {
        let message = format!("cannot configure a group whose ID exceeds {GROUP_ID_BYTES_MAX} bytes");
        return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
    }
    let empty = BTreeMap::new();
    let old = cx.image.group_configs().get(group).unwrap_or(&empty);
    let new = group_overrides::alter(old, &alteration.ops(old), cx.settings)?;
    if old.is_empty() && !new.is_empty() {
        if *count >= GROUPS_MAX {
            let message = format!("the limit of {GROUPS_MAX} groups with configuration overrides is reached");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        *count += 1;
    }
    let group = || group.to_owned();
    let set = |name, value| MetadataRecord::GroupConfigSet { group: group(), name, value };
    Ok(difference(old, &new, set, |name| MetadataRecord::GroupConfigRemoved { group: group(), name }))
}

fn alter_subscription(
    image: &Image,
    subscription: &str,
    alteration: &Alteration,
    count: &mut usize,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    if !(1..=SUBSCRIPTION_NAME_BYTES_MAX).contains(&subscription.len()) {
        let message = format!("a subscription name must have 1 to {SUBSCRIPTION_NAME_BYTES_MAX} bytes");
        return Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message));
    }
    let empty = BTreeMap::new();
    let old = image.client_metrics().get(subscription).unwrap_or(&empty);
    // Kafka reports an invalid condition as INVALID_CONFIG, but a wrong name or interval as INVALID_REQUEST.
    let new =
        client_metrics::alter(old, &alteration.ops(old)).map_err(|error| match error.name.as_str() {
            client_metrics::MATCH => ControllerError::from(error),
            _ => ControllerError::new(ControllerErrorKind::InvalidRequest, error.to_string()),
        })?;
    if old.is_empty() && !new.is_empty() {
        if *count >= SUBSCRIPTIONS_MAX {
            let message = format!("the limit of {SUBSCRIPTIONS_MAX} client metrics subscriptions is reached");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        *count += 1;
    }
    let set =
        |name, value| MetadataRecord::ClientMetricsSet { subscription: subscription.into(), name, value };
    let removed = |name| MetadataRecord::ClientMetricsRemoved { subscription: subscription.into(), name };
    Ok(difference(old, &new, set, removed))
}

/// Rejects changes to static broker settings with INVALID_REQUEST, as Kafka does. Deleting such a setting is allowed.
fn check_dynamic(ops: &[(String, AlterOp)]) -> Result<(), ControllerError> {
    let sets = ops.iter().filter(|(_, op)| *op != AlterOp::Delete).map(|(name, _)| name.as_str());
    let fixed: Vec<&str> = sets.filter(|name| broker::def(name).is_some_and(|def| !def.dynamic)).collect();
    if fixed.is_empty() {
        return Ok(());
    }
    let message = format!("Cannot update these configs dynamically: {}", fixed.join(", "));
    Err(ControllerError::new(ControllerErrorKind::InvalidRequest, message))
}

/// Converts an error in a broker setting. Kafka reports an invalid value as INVALID_REQUEST for a broker, unlike the
/// INVALID_CONFIG for a topic.
fn broker_config_error(error: ConfigError) -> ControllerError {
    let kind = if broker::def(&error.name).is_some() {
        ControllerErrorKind::InvalidRequest
    } else {
        ControllerErrorKind::InvalidConfig
    };
    ControllerError::new(kind, error.to_string())
}

/// The records that change a resource's overrides from `old` to `new`.
fn difference(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
    set: impl Fn(String, String) -> MetadataRecord,
    removed: impl Fn(String) -> MetadataRecord,
) -> Vec<MetadataRecord> {
    let deleted = old.keys().filter(|name| !new.contains_key(*name)).cloned();
    let updated = new.iter().filter(|(name, value)| old.get(*name) != Some(*value));
    deleted.map(removed).chain(updated.map(|(name, value)| set(name.clone(), value.clone()))).collect()
}
