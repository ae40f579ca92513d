//! What [AddRaftVoter](super::add_raft_voter) and [RemoveRaftVoter](super::remove_raft_voter) have in common: other voters, by
//! whichever broker is asked.

use std::rc::Rc;

use wire::ErrorCode;

use super::errors::{Fault, of_control};
use crate::base::CoreId;
use crate::io::Runtime;
use crate::metadata::{Image, MetadataRecord, ReplicaKey, VoterSet};
use crate::node::core::Core;
use crate::node::requested_change::ChangeTimeout;

/// Has others vote than now: `decide` is given the cluster and its voters.
pub(super) async fn change_voters<R: Runtime>(
    core: &Rc<Core<R>>,
    cluster: Option<&str>,
    timeout: ChangeTimeout,
    decide: impl Fn(&Image, Vec<ReplicaKey>) -> Result<Vec<ReplicaKey>, Fault> + Send + 'static,
) -> Result<(), Fault> {
    if cluster.is_some_and(|cluster| cluster != core.node.cluster_name()) {
        return Err((ErrorCode::InconsistentClusterId, "that is another cluster".to_owned()));
    }
    let known = core.clone().call(CoreId(0), |core| async move { core.voter_keys() }).await;
    let change = core.change_within(timeout, move |catalog| {
        // Those of the founding change only by a record that says so.
        let voters = catalog.image().voters().map_or_else(|| known.clone(), |set| set.voters.clone());
        match decide(catalog.image(), voters) {
            Ok(voters) => {
                let set = VoterSet { voters, outgoing: Vec::new() };
                (vec![MetadataRecord::VotersChanged { set }], Ok(()))
            }
            Err(fault) => (Vec::new(), Err(fault)),
        }
    });
    change.await.map_err(|error| of_control(&error))?
}
