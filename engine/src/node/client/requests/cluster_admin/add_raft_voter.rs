//! AddRaftVoter (80): makes a broker a voter in the metadata quorum.

use base::NodeId;
use base::io::Runtime;
use metadata::{Operation, ReplicaKey};
use wire::ErrorCode;
use wire::add_raft_voter::{Request, Response};

use super::raft_voters::change_voters;
use crate::node::client::errors;
use crate::node::client::errors::error_fields;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::control::quorum::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        let (error_code, error_message) = error_fields(Err(errors::authorization_failure(code)));
        call.respond(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let key = ReplicaKey { node: NodeId(request.voter_id), directory: request.voter_directory_id };
    let id = key.node.0;
    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let changed = change_voters(call.core, request.cluster_id, timeout, move |image, mut voters| {
        if voters.iter().any(|voter| voter.node == key.node) {
            return Err((ErrorCode::DuplicateVoter, format!("broker {id} is already a voter")));
        }
        let is_registered = image.session(key.node).is_some_and(|session| session.directory == key.directory);
        if !is_registered || !image.is_live(key.node) {
            let message = format!(
                "broker {id} is not running with this directory ID; start it and let it join the cluster"
            );
            return Err((ErrorCode::VoterNotFound, message));
        }
        voters.push(key);
        Ok(voters)
    });
    let (error_code, error_message) = error_fields(changed.await);
    call.audit_change("added a voter", (!error_code.is_err()).then_some(id));
    call.respond(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}
