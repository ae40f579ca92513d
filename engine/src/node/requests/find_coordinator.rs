//! FindCoordinator (10): returns the leader of the internal topic partition that stores a group or transactional ID.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::find_coordinator::{Coordinator, KEY_GROUP, KEY_TRANSACTION, Request, Response};

use super::call::{ApiCall, RequestError, RequestPacer};
use super::{group, internal_topics};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::limits::ITEMS_PER_REQUEST_MAX;
use crate::node::transactions::run::partition_of_transaction;

/// The node ID and port in an error result.
const NO_NODE: i32 = -1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    RequestError::check_count(ITEMS_PER_REQUEST_MAX, request.coordinator_keys.len())?;
    let found = match request.key_type {
        KEY_GROUP => ensure_topic(&call, OFFSETS_TOPIC).await,
        KEY_TRANSACTION => ensure_topic(&call, TRANSACTIONS_TOPIC).await,
        _ => Err((ErrorCode::InvalidRequest, "unknown coordinator type")),
    };
    let permit = call.permit();
    let authorize = |key: &str| match request.key_type {
        KEY_GROUP => permit.group(Operation::Describe, key),
        KEY_TRANSACTION => permit.transactional_id(Operation::Describe, key),
        _ => Ok(()),
    };
    let find = |key: &str| {
        let authorized =
            authorize(key).map_err(|code| (code, "not authorized to describe the coordinator key"));
        coordinator(&call, request.key_type, key, authorized.and(found))
    };
    let response = if version >= 4 {
        let (mut coordinators, mut pacer) =
            (Vec::with_capacity(request.coordinator_keys.len()), RequestPacer::begin(call.core));
        for key in &request.coordinator_keys {
            coordinators.push(find(key));
            pacer.step().await;
        }
        Response { coordinators, ..Response::default() }
    } else {
        let result = find(request.key);
        Response {
            error_code: result.error_code,
            error_message: result.error_message,
            node_id: result.node_id,
            host: result.host,
            port: result.port,
            ..Response::default()
        }
    };
    call.respond(&response);
    Ok(())
}

/// Creates the coordinator's internal topic if it does not exist.
async fn ensure_topic<R: Runtime>(
    call: &ApiCall<'_, R>,
    topic: &str,
) -> Result<(), (ErrorCode, &'static str)> {
    let created = internal_topics::create_if_missing(call.core, topic).await;
    created.map_err(|code| (code, "failed to create the coordinator's internal topic"))
}

fn coordinator<R: Runtime>(
    call: &ApiCall<'_, R>,
    key_type: i8,
    key: &str,
    found: Result<(), (ErrorCode, &'static str)>,
) -> Coordinator<'static> {
    let failed = |error_code, message: &'static str| Coordinator {
        key: Cow::Owned(key.to_owned()),
        node_id: NO_NODE,
        port: NO_NODE,
        error_code,
        error_message: Some(Cow::Borrowed(message)),
        ..Coordinator::default()
    };
    if let Err((code, message)) = found {
        return failed(code, message);
    }
    let catalog = call.core.catalog();
    let found = match key_type {
        KEY_TRANSACTION => partition_of_transaction(&catalog, key),
        _ => group::partition_of_group(&catalog, key),
    };
    let Ok((_, partition)) = found else {
        return failed(ErrorCode::CoordinatorNotAvailable, "the coordinator's internal topic does not exist");
    };
    let view = call.view();
    let nodes = view.nodes(catalog.image());
    match nodes.into_iter().find(|node| node.id == view.leader(partition)) {
        Some(node) => Coordinator {
            key: Cow::Owned(key.to_owned()),
            node_id: node.id,
            host: Cow::Owned(node.host),
            port: i32::from(node.port),
            ..Coordinator::default()
        },
        None => failed(ErrorCode::CoordinatorNotAvailable, "the coordinator broker is unavailable"),
    }
}
