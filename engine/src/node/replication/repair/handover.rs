//! Replaces a leader that has the only copy of a corrupt, uncommitted batch.
//!
//! No follower can pass that batch, so none rejoins the ISR and becomes the source of a rebuild. A member of the ELR has
//! every committed record, and takes over once it has verified its log. The old leader then sets its later records
//! aside and truncates them, like any follower after a doubtful election. That also removes the corrupt batch.

use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::ReplicaRebuild;

use super::state::ReplicaRepair;
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::change_log::ChangeCause;

impl<R: Runtime> ReplicaRepair<R> {
    /// Whether the metadata allows the source to take over from the ELR.
    pub(super) fn allows_handover(&self, rebuild: &ReplicaRebuild) -> bool {
        rebuild.elr_handover_record(self.context.catalog().image()).is_some()
    }

    /// Hands the leadership to a member of the ELR that has reported an intact log.
    pub(super) fn start_handover(self: &Rc<Self>, rebuild: ReplicaRebuild) {
        let key = rebuild.key;
        let committed = self.shard.replica_log().committed_end(key);
        // The source is already past all committed records, so their corruption does not keep it out of the ISR.
        if self.shard.scrubber().corrupt_ranges(key).iter().all(|range| range.end <= committed) {
            return;
        }
        // Count the attempts from zero, so that the truncation has time to make a rebuild unnecessary.
        self.repairs.borrow_mut().record_progress(key);
        let repair = self.clone();
        self.context.runtime.spawn(async move {
            let decide =
                move |catalog: &Catalog| (Vec::from_iter(rebuild.elr_handover_record(catalog.image())), ());
            let cause = ChangeCause::Corrupt(rebuild.corrupt);
            if let Err(error) = repair.metadata.change_metadata_confirmed(cause, decide).await {
                tracing::warn!(
                    topic = repair.context.topic_name(key),
                    partition = %key,
                    %error,
                    "failed to move leadership off a corrupt replica; retrying"
                );
            }
        });
    }
}
