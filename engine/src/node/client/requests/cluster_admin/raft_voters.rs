//! Shared by [AddRaftVoter](super::add_raft_voter) and [RemoveRaftVoter](super::remove_raft_voter): changes the voter
//! set of the metadata quorum. Any broker accepts these requests.

use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;
use metadata::{Image, MetadataRecord, ReplicaKey, VoterSet};
use wire::ErrorCode;

use crate::node::client::errors::{ApiError, from_control_error};
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// Replaces the voter set with the result of `decide`, which receives the metadata image and the current voters.
pub(crate) async fn change_voters<R: Runtime>(
    core: &Rc<Core<R>>,
    cluster: Option<&str>,
    timeout: ChangeTimeout,
    decide: impl Fn(&Image, Vec<ReplicaKey>) -> Result<Vec<ReplicaKey>, ApiError> + Send + 'static,
) -> Result<(), ApiError> {
    if cluster.is_some_and(|cluster| cluster != core.cluster_name()) {
        return Err((
            ErrorCode::InconsistentClusterId,
            "the request's cluster ID does not match this cluster".to_owned(),
        ));
    }
    let initial_voters = core.clone().call(CoreId(0), |core| async move { core.quorum().voter_keys() }).await;
    let change = core.metadata.change_metadata_within(timeout, move |catalog| {
        // The bootstrap voters apply until a metadata record replaces them.
        let voters =
            catalog.image().voters().map_or_else(|| initial_voters.clone(), |set| set.voters.clone());
        match decide(catalog.image(), voters) {
            Ok(voters) => {
                let set = VoterSet { voters, outgoing: Vec::new() };
                (vec![MetadataRecord::VotersChanged { set }], Ok(()))
            }
            Err(api_error) => (Vec::new(), Err(api_error)),
        }
    });
    change.await.map_err(|error| from_control_error(&error))?
}
