//! RemoveRaftVoter (81): a broker votes on the metadata no more, and follows them.

use wire::ErrorCode;
use wire::remove_raft_voter::{Request, Response};

use super::call::{Call, Refused};
use super::errors;
use super::errors::told;
use super::raft_voters::change_voters;
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::{Operation, ReplicaKey};
use crate::node::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        let (error_code, error_message) = told(Err(errors::of_permit(code)));
        call.answer(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let key = ReplicaKey { node: NodeId(request.voter_id), directory: request.voter_directory_id };
    let id = key.node.0;
    let timeout = ChangeTimeout::DEFAULT;
    let changed = change_voters(call.core, request.cluster_id, timeout, move |_, mut voters| {
        if !voters.contains(&key) {
            return Err((ErrorCode::VoterNotFound, format!("no broker {id} with this directory votes")));
        }
        if voters.len() == 1 {
            return Err((ErrorCode::InvalidRequest, format!("broker {id} alone votes: it stays")));
        }
        voters.retain(|voter| *voter != key);
        Ok(voters)
    });
    let (error_code, error_message) = told(changed.await);
    call.did("removed a voter", (!error_code.is_err()).then_some(id));
    call.answer(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}
