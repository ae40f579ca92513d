//! UnregisterBroker (64): removes a stopped broker that hosts no replicas from the cluster metadata.

use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, NodeId};
use cluster::controller::unregister;
use metadata::Operation;
use wire::unregister_broker::{Request, Response};

use crate::node::client::errors::{
    ApiError, authorization_failure, error_fields, from_control_error, from_rejection,
};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request = call.decode()?;
    let outcome = match call.permit().cluster(Operation::Alter) {
        Ok(()) => unregister_node(call.core, NodeId(request.broker_id), voter_nodes(call.core).await).await,
        Err(code) => Err(authorization_failure(code)),
    };
    call.audit_change("removed a broker", outcome.is_ok().then_some(request.broker_id));
    let (error_code, error_message) = error_fields(outcome);
    call.respond(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}

pub(crate) async fn voter_nodes<R: Runtime>(core: &Rc<Core<R>>) -> Vec<NodeId> {
    core.clone().call(CoreId(0), |core| async move { core.quorum().voter_nodes() }).await
}

/// Removes a node's registration. If the node is one of `voters`, also waits until it has left the quorum.
pub(crate) async fn unregister_node<R: Runtime>(
    core: &Rc<Core<R>>,
    node: NodeId,
    voters: Vec<NodeId>,
) -> Result<(), ApiError> {
    let is_voter = voters.contains(&node);
    let change =
        core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
            match unregister(catalog.image(), node, &voters) {
                Ok(records) => (records, Ok(())),
                Err(rejection) => (Vec::new(), Err((from_rejection(&rejection), rejection.message))),
            }
        });
    change.await.map_err(|error| from_control_error(&error))??;
    if is_voter {
        let wait =
            move |core: Rc<Core<R>>| async move { core.quorum().clone().wait_for_voter_removal(node).await };
        core.clone().call(CoreId(0), wait).await;
    }
    Ok(())
}
