//! RemoveRaftVoter (81): turns a voter in the metadata quorum into an observer.

use base::NodeId;
use base::io::Runtime;
use metadata::{Operation, ReplicaKey};
use wire::ErrorCode;
use wire::remove_raft_voter::{Request, Response};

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
    let timeout = ChangeTimeout::DEFAULT;
    let changed = change_voters(call.core, request.cluster_id, timeout, move |_, mut voters| {
        if !voters.contains(&key) {
            return Err((
                ErrorCode::VoterNotFound,
                format!("broker {id} with this directory ID is not a voter"),
            ));
        }
        if voters.len() == 1 {
            return Err((
                ErrorCode::InvalidRequest,
                format!("cannot remove broker {id}: it is the only voter"),
            ));
        }
        voters.retain(|voter| *voter != key);
        Ok(voters)
    });
    let (error_code, error_message) = error_fields(changed.await);
    call.audit_change("removed a voter", (!error_code.is_err()).then_some(id));
    call.respond(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}
