//! Shared by the config APIs: resolving and authorizing a resource, and applying changes to its settings.

use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::controller::{AlterConfigs, AlterTarget, Alteration, Decision, alter_configs, keep_leaders};
use metadata::Operation;
use wire::ErrorCode;
use wire::describe_configs::{
    RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC,
};

use crate::node::core::Core;
use crate::node::errors;
use crate::node::errors::ApiError;
use crate::node::process::Node;
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::RequestPacer;
use crate::node::requests::common::permit::Permit;
use crate::node::requests::common::stepped_change::{decide_in_steps, refuse_duplicates, topic_cost};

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
    requested: Vec<Result<(AlterTarget, Alteration), ApiError>>,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let mut pacer = RequestPacer::begin(core);
    let mut changes = Vec::with_capacity(requested.len());
    for item in requested {
        pacer.step().await;
        changes.push(item.and_then(|(target, alteration)| {
            check_cordon(core, &target, &alteration)?;
            Ok(AlterConfigs { target, alteration })
        }));
    }
    refuse_duplicates(&mut changes, "resource", |change| Some(change.target.clone()));

    // Ending maintenance mode elects preferred leaders. The periodic election makes up for those that must wait.
    let query = |core: Rc<Core<R>>| async move { core.liveness().leaders_to_keep_after_maintenance() };
    let kept = core.clone().call(CoreId(0), query).await;

    let cost = |_: &AlterConfigs| topic_cost(0);
    let change = decide_in_steps(core, ChangeTimeout::DEFAULT, changes, cost, move |context, step| {
        let Decision { records, replies } = alter_configs(context, step, validate_only);
        Decision { records: keep_leaders(context.image, records, &kept), replies }
    });
    change.await
}
