//! AlterConfigs (33): replaces all settings of a resource. Settings that the request omits revert to their inherited
//! values.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::alter_configs::{Config, Request, Resource, ResourceResult, Response};

use super::call::{Call, Refused};
use super::config_resource::{alter, may, target};
use super::errors::{Fault, told};
use crate::controller::{AlterTarget, Alteration};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::process::Node;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above_items(request.resources.iter().map(|r| r.configs.len()))?;
    let node = &call.core.node;
    let permit = call.permit();
    let requested = request.resources.iter().map(|r| {
        may(&permit, Operation::AlterConfigs, r.resource_type, r.resource_name).and_then(|()| wanted(r, node))
    });
    let requested = requested.collect();
    let outcomes = alter(call.core, requested, request.validate_only).await;
    let responses: Vec<ResourceResult<'_>> =
        request.resources.iter().zip(outcomes).map(|(resource, outcome)| result(resource, outcome)).collect();
    if !request.validate_only {
        let altered = responses.iter().filter(|result| !result.error_code.is_err());
        call.did("altered settings", altered.map(|result| &*result.resource_name));
    }
    call.answer(&Response { responses, ..Response::default() });
    Ok(())
}

fn wanted(resource: &Resource<'_>, node: &Node) -> Result<(AlterTarget, Alteration), Fault> {
    let target = target(resource.resource_type, resource.resource_name, node)?;
    let values = resource.configs.iter().map(value).collect::<Result<_, _>>()?;
    Ok((target, Alteration::All(values)))
}

fn value(config: &Config<'_>) -> Result<(String, String), Fault> {
    match config.value {
        Some(value) => Ok((config.name.to_owned(), value.to_owned())),
        None => {
            let message = format!("Null value not supported for : {:.249}", config.name);
            Err((ErrorCode::InvalidRequest, message))
        }
    }
}

fn result<'a>(resource: &Resource<'a>, outcome: Result<(), Fault>) -> ResourceResult<'a> {
    let (error_code, error_message) = told(outcome);
    ResourceResult {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: Cow::Borrowed(resource.resource_name),
    }
}
