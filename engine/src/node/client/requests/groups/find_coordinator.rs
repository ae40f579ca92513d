//! FindCoordinator (10): returns the leader of the internal topic partition that stores a group or transactional ID.

use std::borrow::Cow;

use base::PartitionKey;
use base::io::Runtime;
use metadata::Operation;
use wire::ErrorCode;
use wire::find_coordinator::{Coordinator, KEY_GROUP, KEY_SHARE, KEY_TRANSACTION, Request, Response};

use super::group;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::internal_topics;
use crate::node::client::requests::common::permit::Permit;
use crate::node::context::catalog::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::context::view::NodeAddress;
use crate::node::coordination::transactions::run::partition_of_transaction;

/// The node ID and port in an error result.
const NO_NODE: i32 = -1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let keys = if version >= 4 { &request.coordinator_keys[..] } else { std::slice::from_ref(&request.key) };
    let (permit, mut pacer) = (call.permit(), RequestPacer::begin(call.core));
    let (mut coordinators, mut topic_created) = (Vec::with_capacity(keys.len()), None);
    let mut nodes = None;
    for key in keys {
        // Only an authorized client may cause the internal topic to be created.
        let found = match (authorize(&permit, request.key_type, key), topic_created) {
            (Err(error), _) => Err(error),
            (Ok(_), Some(result)) => result,
            (Ok(topic), None) => *topic_created.insert(ensure_topic(&call, topic).await),
        };
        coordinators.push(coordinator(&call, request.key_type, key, found, &mut nodes));
        pacer.step().await;
    }
    let response = if version >= 4 {
        Response { coordinators, ..Response::default() }
    } else {
        let result = coordinators.remove(0);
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

/// Authorizes a coordinator lookup for a group or transactional ID. Returns the internal topic that stores the state
/// for that kind of key.
fn authorize(permit: &Permit, key_type: i8, key: &str) -> Result<&'static str, (ErrorCode, &'static str)> {
    let authorized = match key_type {
        KEY_GROUP => permit.group(Operation::Describe, key).map(|()| OFFSETS_TOPIC),
        KEY_TRANSACTION => permit.transactional_id(Operation::Describe, key).map(|()| TRANSACTIONS_TOPIC),
        KEY_SHARE => {
            return Err((
                ErrorCode::InvalidRequest,
                "there is no share coordinator; the group coordinator stores share state",
            ));
        }
        _ => return Err((ErrorCode::InvalidRequest, "unknown coordinator type")),
    };
    authorized.map_err(|code| (code, "not authorized to describe the coordinator key"))
}

/// Creates the coordinator's internal topic if it does not exist.
async fn ensure_topic<R: Runtime>(
    call: &ApiCall<'_, R>,
    topic: &str,
) -> Result<(), (ErrorCode, &'static str)> {
    let created = internal_topics::create_if_missing(call.core, topic).await;
    created.map_err(|code| (code, "failed to create the coordinator's internal topic"))
}

/// Builds the result for one key. `nodes` caches the live brokers for the request's other keys.
fn coordinator<R: Runtime>(
    call: &ApiCall<'_, R>,
    key_type: i8,
    key: &str,
    found: Result<(), (ErrorCode, &'static str)>,
    nodes: &mut Option<Vec<NodeAddress>>,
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
    let (topic, found) = match key_type {
        KEY_TRANSACTION => (TRANSACTIONS_TOPIC, partition_of_transaction(&catalog, key)),
        _ => (OFFSETS_TOPIC, group::partition_of_group(&catalog, key)),
    };
    let (Some(entry), Ok((index, partition))) = (catalog.topic(topic), found) else {
        return failed(ErrorCode::CoordinatorNotAvailable, "the coordinator's internal topic does not exist");
    };
    let view = call.view();
    let nodes = nodes.get_or_insert_with(|| view.nodes(catalog.image()));
    let leader = view.leader(PartitionKey { topic: entry.topic.id, index }, partition).leader_id;
    match nodes.iter().find(|node| node.id == leader) {
        Some(node) => Coordinator {
            key: Cow::Owned(key.to_owned()),
            node_id: node.id,
            host: Cow::Owned(node.host.clone()),
            port: i32::from(node.port),
            ..Coordinator::default()
        },
        None => failed(ErrorCode::CoordinatorNotAvailable, "the coordinator broker is unavailable"),
    }
}
