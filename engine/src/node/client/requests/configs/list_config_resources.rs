//! ListConfigResources (74): lists the resources that have settings. Version 0 lists only client metrics
//! subscriptions.

use std::borrow::Cow;

use base::io::Runtime;
use metadata::Operation;
use wire::ErrorCode;
use wire::describe_configs::{
    RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC,
};
use wire::list_config_resources::{ConfigResource, Request, Response};

use crate::node::client::requests::common::call::{ApiCall, RequestError};

/// The resource types that version 1 accepts.
const RESOURCE_TYPES: [i8; 5] =
    [RESOURCE_TOPIC, RESOURCE_BROKER, RESOURCE_BROKER_LOGGER, RESOURCE_CLIENT_METRICS, RESOURCE_GROUP];

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::DescribeConfigs) {
        call.respond(&Response { error_code: code, ..Response::default() });
        return Ok(());
    }
    let supported: &[i8] = if version == 0 { &[RESOURCE_CLIENT_METRICS] } else { &RESOURCE_TYPES };
    if request.resource_types.iter().any(|t| !supported.contains(t)) {
        call.respond(&Response { error_code: ErrorCode::UnsupportedVersion, ..Response::default() });
        return Ok(());
    }
    let is_requested = |t: i8| {
        supported.contains(&t) && (request.resource_types.is_empty() || request.resource_types.contains(&t))
    };
    let catalog = call.core.catalog();
    let mut config_resources = Vec::new();
    let mut list = |resource_type: i8, names: Vec<String>| {
        let resource = |name| ConfigResource { resource_name: Cow::Owned(name), resource_type };
        config_resources.extend(names.into_iter().map(resource));
    };
    if is_requested(RESOURCE_GROUP) {
        list(RESOURCE_GROUP, catalog.image().group_configs().keys().cloned().collect());
    }
    if is_requested(RESOURCE_CLIENT_METRICS) {
        list(RESOURCE_CLIENT_METRICS, catalog.image().client_metrics().keys().cloned().collect());
    }
    for resource_type in [RESOURCE_BROKER_LOGGER, RESOURCE_BROKER].into_iter().filter(|&t| is_requested(t)) {
        let brokers = catalog.image().brokers().filter(|(_, broker)| !broker.is_dedicated_controller());
        list(resource_type, brokers.map(|(id, _)| id.0.to_string()).collect());
    }
    if is_requested(RESOURCE_TOPIC) {
        list(RESOURCE_TOPIC, catalog.image().topics().map(|t| t.name.clone()).collect());
    }
    call.respond(&Response { config_resources, ..Response::default() });
    Ok(())
}
