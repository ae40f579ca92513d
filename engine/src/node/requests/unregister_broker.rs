//! UnregisterBroker (64): removes a stopped broker that hosts no replicas from the cluster metadata.

use std::rc::Rc;

use wire::unregister_broker::{Request, Response};

use super::call::{ApiCall, RequestError};
use crate::base::{CoreId, NodeId};
use crate::controller::unregister;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::core::Core;
use crate::node::errors::{authorization_failure, error_fields, from_control_error, from_rejection};
use crate::node::quorum::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        let (error_code, error_message) = error_fields(Err(authorization_failure(code)));
        call.respond(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let node = NodeId(request.broker_id);
    let get_voters = |core: Rc<Core<R>>| async move { core.quorum().voter_nodes() };
    let voters = call.core.clone().call(CoreId(0), get_voters).await;
    let is_voter = voters.contains(&node);
    let change = call.core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
        match unregister(catalog.image(), node, &voters) {
            Ok(records) => (records, Ok(())),
            Err(rejection) => (Vec::new(), Err(rejection)),
        }
    });
    let changed = change.await;
    if is_voter && matches!(changed, Ok(Ok(()))) {
        call.core
            .clone()
            .call(
                CoreId(0),
                move |core| async move { core.quorum().clone().wait_for_voter_removal(node).await },
            )
            .await;
    }
    let outcome = match changed {
        Ok(result) => result.map_err(|rejection| (from_rejection(&rejection), rejection.message)),
        Err(error) => Err(from_control_error(&error)),
    };
    call.audit_change("removed a broker", outcome.is_ok().then_some(node.0));
    let (error_code, error_message) = error_fields(outcome);
    call.respond(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}
