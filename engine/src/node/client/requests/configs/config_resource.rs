//! Shared by the config APIs: resolving and authorizing a resource, and applying changes to its settings.

use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::controller::{
    AlterConfigs, AlterTarget, Alteration, ControllerContext, alter_configs, is_in_maintenance,
};
use metadata::Operation;
use metadata::config::AlterOp;
use wire::ErrorCode;
use wire::describe_configs::{
    RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC,
};

use crate::node::client::errors;
use crate::node::client::errors::ApiError;
use crate::node::client::requests::common::call::RequestPacer;
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::common::stepped_change::{decide_in_steps, refuse_duplicates, topic_cost};
use crate::node::context::catalog::Catalog;
use crate::node::context::process::Node;
use crate::node::control::liveness::maintenance::nodes_in_maintenance;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// Resolves the resource whose settings are to be altered.
pub(crate) fn resolve_target(resource_type: i8, name: &str, node: &Node) -> Result<AlterTarget, ApiError> {
    match resource_type {
        RESOURCE_TOPIC => Ok(AlterTarget::Topic(name.to_owned())),
        RESOURCE_BROKER if name.is_empty() => Ok(AlterTarget::AllBrokers),
        RESOURCE_BROKER => check_broker(name, node).map(AlterTarget::Broker),
        RESOURCE_GROUP => Ok(AlterTarget::Group(name.to_owned())),
        RESOURCE_CLIENT_METRICS => Ok(AlterTarget::ClientMetrics(name.to_owned())),
        RESOURCE_BROKER_LOGGER => {
            check_broker(name, node)?;
            Err((ErrorCode::InvalidConfig, "broker log levels cannot be changed at runtime".to_owned()))
        }
        other => Err(unsupported(other)),
    }
}

/// Checks that the client may perform `operation` on the settings of a resource.
pub(crate) fn authorize(
    permit: &Permit,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), ApiError> {
    let authorized = match resource_type {
        RESOURCE_TOPIC => permit.topic(operation, name),
        RESOURCE_GROUP => permit.group(operation, name),
        _ => permit.cluster(operation),
    };
    authorized.map_err(errors::authorization_failure)
}

/// Requires Write on a group's dead-letter topic from a client that names the topic or enables copying records to it.
/// The broker writes dead letters without a principal, so this is the only check.
fn authorize_dead_letters(
    permit: &Permit,
    catalog: &Catalog,
    target: &AlterTarget,
    alteration: &Alteration,
) -> Result<(), ApiError> {
    let AlterTarget::Group(group) = target else { return Ok(()) };

    let mut values = BTreeMap::new();
    let mut kept_topic = None;
    match alteration {
        Alteration::Replace(all) => values.extend(all.iter().cloned()),
        Alteration::Incremental(operations) => {
            kept_topic = catalog.share_config(group).dead_letter_topic;
            for (name, operation) in operations {
                if let AlterOp::Set(value) = operation {
                    values.insert(name.clone(), value.clone());
                }
            }
        }
    }

    let requested = catalog.broker().groups.share.resolve(Some(&values));
    let Some(topic) = requested.dead_letter_topic.or(kept_topic.filter(|_| requested.dead_letter_copies))
    else {
        return Ok(());
    };
    let message = "Topic authorization failed: this change needs Write on the group's dead-letter topic.";
    permit.topic(Operation::Write, &topic).map_err(|code| (code, message.to_owned()))
}

/// Parses a broker ID and checks that it refers to this broker.
pub(crate) fn check_broker(name: &str, node: &Node) -> Result<NodeId, ApiError> {
    let message = match name.parse::<i32>() {
        Ok(id) if node.has_node_id(id) => return Ok(node.id),
        Ok(id) => format!("Unexpected broker id, expected {}, but received {id}", node.id.0),
        Err(_) => format!("Node id must be an integer, but it is: {name:.32}"),
    };
    Err((ErrorCode::InvalidRequest, message))
}

pub(crate) fn unsupported(resource_type: i8) -> ApiError {
    (ErrorCode::InvalidRequest, format!("unsupported config resource type {resource_type}"))
}

/// Rejects a change that cordons an unknown log directory path. The controller cannot check this, because the
/// metadata does not list all of this broker's paths.
fn check_cordon<R: Runtime>(
    core: &Core<R>,
    target: &AlterTarget,
    alteration: &Alteration,
) -> Result<(), ApiError> {
    let Some(paths) = alteration.cordoned_paths() else { return Ok(()) };
    let catalog = core.catalog();
    let image = catalog.image();
    let others = match target {
        AlterTarget::Broker(_) => Vec::new(),
        AlterTarget::AllBrokers => image.brokers().flat_map(|(node, _)| image.directories(node)).collect(),
        _ => return Ok(()),
    };
    let cordon = core.node.log_dirs.cordon(&core.node.settings);
    cordon.check(paths, &others).map_err(|message| (ErrorCode::InvalidRequest, message))
}

/// Applies the alterations, or only validates them if `validate_only` is set. Returns one result per input. Inputs
/// that are already errors are passed through.
pub(crate) async fn alter<R: Runtime>(
    core: &Rc<Core<R>>,
    permit: &Permit,
    requested: Vec<Result<(AlterTarget, Alteration), ApiError>>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let mut pacer = RequestPacer::begin(core);
    let mut changes = Vec::with_capacity(requested.len());
    for item in requested {
        pacer.step().await;
        changes.push(item.and_then(|(target, alteration)| {
            authorize_dead_letters(permit, &core.catalog(), &target, &alteration)?;
            check_cordon(core, &target, &alteration)?;
            Ok(AlterConfigs { target, alteration })
        }));
    }
    refuse_duplicates(&mut changes, "resource", |change| Some(change.target.clone()));

    let mut returning = nodes_in_maintenance(core.catalog().image());
    let cost = |_: &AlterConfigs| topic_cost(0);
    let decide = move |context: ControllerContext<'_>, step: &[AlterConfigs]| {
        alter_configs(context, step, validate_only)
    };
    let outcomes = decide_in_steps(core, ChangeTimeout::DEFAULT, changes, cost, decide).await;

    returning.retain(|node| !is_in_maintenance(core.catalog().image(), *node));
    if !returning.is_empty() {
        core.call(CoreId(0), move |core| core.liveness().clone().end_maintenance(returning)).await;
    }
    outcomes
}
