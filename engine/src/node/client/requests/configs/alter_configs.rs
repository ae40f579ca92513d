//! AlterConfigs (33): replaces all settings of a resource. Settings that the request omits revert to their inherited
//! values.

use std::borrow::Cow;

use base::io::Runtime;
use cluster::controller::{AlterTarget, Alteration};
use metadata::Operation;
use wire::ErrorCode;
use wire::alter_configs::{Config, Request, Resource, ResourceResult, Response};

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
    let target = resolve_target(resource.resource_type, resource.resource_name, node)?;
    let values = resource.configs.iter().map(parse_config).collect::<Result<_, _>>()?;
    Ok((target, Alteration::Replace(values)))
}

fn parse_config(config: &Config<'_>) -> Result<(String, String), ApiError> {
    match config.value {
        Some(value) => Ok((config.name.to_owned(), value.to_owned())),
        None => {
            let message = format!("Null value not supported for : {:.249}", config.name);
            Err((ErrorCode::InvalidRequest, message))
        }
    }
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
