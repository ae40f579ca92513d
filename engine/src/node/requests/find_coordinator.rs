//! FindCoordinator (10): who leads the partition that keeps a group, or a transactional id, coordinates it.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::find_coordinator::{Coordinator, KEY_GROUP, KEY_TRANSACTION, Request, Response};

use super::call::{Call, Pace, Refused};
use super::{group, internal_topics};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::limits::ITEMS_PER_REQUEST_MAX;
use crate::node::transactions::run::partition_of_transaction;

/// What stands where there is no node.
const NO_NODE: i32 = -1;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.coordinator_keys.len())?;
    let found = match request.key_type {
        KEY_GROUP => there(&call, OFFSETS_TOPIC).await,
        KEY_TRANSACTION => there(&call, TRANSACTIONS_TOPIC).await,
        _ => Err((ErrorCode::InvalidRequest, "unknown type of coordinator")),
    };
    let permit = call.permit();
    let may = |key: &str| match request.key_type {
        KEY_GROUP => permit.group(Operation::Describe, key),
        KEY_TRANSACTION => permit.transactional_id(Operation::Describe, key),
        _ => Ok(()),
    };
    let one = |key: &str| {
        let may = may(key).map_err(|code| (code, "the client may not see it"));
        coordinator(&call, request.key_type, key, may.and(found))
    };
    let response = if version >= 4 {
        let (mut coordinators, mut pace) =
            (Vec::with_capacity(request.coordinator_keys.len()), Pace::begin(call.core));
        for key in &request.coordinator_keys {
            coordinators.push(one(key));
            pace.step().await;
        }
        Response { coordinators, ..Response::default() }
    } else {
        let one = one(request.key);
        Response {
            error_code: one.error_code,
            error_message: one.error_message,
            node_id: one.node_id,
            host: one.host,
            port: one.port,
            ..Response::default()
        }
    };
    call.answer(&response);
    Ok(())
}

/// The topic whose partitions say who coordinates what is there from now on.
async fn there<R: Runtime>(call: &Call<'_, R>, topic: &str) -> Result<(), (ErrorCode, &'static str)> {
    let created = internal_topics::create_unless_there(call.core, topic).await;
    created.map_err(|code| (code, "the topic that says it could not be created"))
}

fn coordinator<R: Runtime>(
    call: &Call<'_, R>,
    key_type: i8,
    key: &str,
    found: Result<(), (ErrorCode, &'static str)>,
) -> Coordinator<'static> {
    let nowhere = |error_code, message: &'static str| Coordinator {
        key: Cow::Owned(key.to_owned()),
        node_id: NO_NODE,
        port: NO_NODE,
        error_code,
        error_message: Some(Cow::Borrowed(message)),
        ..Coordinator::default()
    };
    if let Err((code, message)) = found {
        return nowhere(code, message);
    }
    let catalog = call.core.catalog();
    let found = match key_type {
        KEY_TRANSACTION => partition_of_transaction(&catalog, key),
        _ => group::partition_of_group(&catalog, key),
    };
    let Ok((_, partition)) = found else {
        return nowhere(ErrorCode::CoordinatorNotAvailable, "the topic that says it is not there");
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
        None => nowhere(ErrorCode::CoordinatorNotAvailable, "the broker that coordinates it is not there"),
    }
}
