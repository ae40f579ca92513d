//! UnregisterController (94): removes a stopped controller from the cluster metadata.
//!
//! A node has one registration for both roles, so the conditions of UnregisterBroker apply.

use base::NodeId;
use base::io::Runtime;
use metadata::{Broker, Operation};
use wire::ErrorCode;
use wire::unregister_controller::{Request, Response};

use super::unregister_broker::{unregister_node, voter_nodes};
use crate::node::client::errors::{ApiError, authorization_failure, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request = call.decode()?;
    let outcome = unregister(&call, NodeId(request.controller_id)).await;
    call.audit_change("removed a controller", outcome.is_ok().then_some(request.controller_id));
    let (error_code, error_message) = error_fields(outcome);
    call.respond(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}

async fn unregister<R: Runtime>(call: &ApiCall<'_, R>, node: NodeId) -> Result<(), ApiError> {
    call.permit().cluster(Operation::Alter).map_err(authorization_failure)?;
    let voters = voter_nodes(call.core).await;
    let is_controller = |broker: &Broker| broker.is_dedicated_controller() || voters.contains(&node);
    if !call.core.catalog().image().broker(node).is_some_and(is_controller) {
        return Err((ErrorCode::ControllerIdNotRegistered, format!("there is no controller {}", node.0)));
    }
    unregister_node(call.core, node, voters).await
}
