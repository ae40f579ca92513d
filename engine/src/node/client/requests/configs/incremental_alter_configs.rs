//! IncrementalAlterConfigs (44): applies SET, DELETE, APPEND and SUBTRACT operations to individual settings.

use std::borrow::Cow;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{AlterTarget, Alteration};
use metadata::Operation;
use metadata::config::AlterOp;
use wire::ErrorCode;
use wire::describe_configs::RESOURCE_BROKER;
use wire::incremental_alter_configs::{
    AlterableConfig, OPERATION_APPEND, OPERATION_DELETE, OPERATION_SET, OPERATION_SUBTRACT, Request,
    Resource, ResourceResult, Response,
};

use super::config_resource::{alter, authorize, resolve_target};
use crate::node::client::errors::{ApiError, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::context::process::Node;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let node = &call.core.node;
    let permit = call.permit();
    let requested = request.resources.iter().map(|r| {
        authorize(&permit, Operation::AlterConfigs, r.resource_type, r.resource_name)
            .and_then(|()| parse_resource(r, node))
    });
    let requested = requested.collect();
    let outcomes = alter(call.core, &permit, requested, request.validate_only).await;
    let responses: Vec<ResourceResult<'_>> =
        request.resources.iter().zip(outcomes).map(|(resource, outcome)| result(resource, outcome)).collect();
    if !request.validate_only {
        let altered = responses.iter().filter(|result| !result.error_code.is_err());
        call.audit_change("altered settings", altered.map(|result| &*result.resource_name));
    }
    call.respond(&Response { responses, ..Response::default() });
    Ok(())
}

fn parse_resource(resource: &Resource<'_>, node: &Node) -> Result<(AlterTarget, Alteration), ApiError> {
    let target = resolve_target(resource.resource_type, resource.resource_name, node);
    let ops = resource.configs.iter().map(parse_operation).collect::<Result<_, _>>()?;
    let alteration = Alteration::Incremental(ops);
    let allows_other_broker = resource.resource_type == RESOURCE_BROKER && alteration.is_maintenance_only();
    let target = match (target, resource.resource_name.parse()) {
        (Err(_), Ok(id)) if allows_other_broker => AlterTarget::Broker(NodeId(id)),
        (target, _) => target?,
    };
    Ok((target, alteration))
}

fn parse_operation(config: &AlterableConfig<'_>) -> Result<(String, AlterOp), ApiError> {
    let value = || {
        let text = config.value.map(str::to_owned);
        text.ok_or_else(|| (ErrorCode::InvalidRequest, format!("{:.249} has no value", config.name)))
    };
    let op = match config.config_operation {
        OPERATION_SET => AlterOp::Set(value()?),
        OPERATION_DELETE => AlterOp::Delete,
        OPERATION_APPEND => AlterOp::Append(value()?),
        OPERATION_SUBTRACT => AlterOp::Subtract(value()?),
        other => return Err((ErrorCode::InvalidRequest, format!("unknown operation {other}"))),
    };
    Ok((config.name.to_owned(), op))
}

fn result<'a>(resource: &Resource<'a>, outcome: Result<(), ApiError>) -> ResourceResult<'a> {
    let (error_code, error_message) = error_fields(outcome);
    ResourceResult {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: Cow::Borrowed(resource.resource_name),
    }
}
