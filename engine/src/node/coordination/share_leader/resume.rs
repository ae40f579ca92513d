//! Resumes pending dead letters after a leader change, even if the group has no members.
//!
//! A new leader does not know which groups have state for its partition, so the coordinator's core notifies it. The
//! notification is repeated while the dead letters are pending, and has no effect on a loaded share partition.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::PartitionKey;
use base::io::Runtime;
use coordinator::group::Coordinator;

use super::state::ShareLeader;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::coordination::coordinators::state::CoordinatorRuntime;

const NOTIFY_INTERVAL: Duration = Duration::from_secs(5);

impl<R: Runtime> ShareLeader<R> {
    /// Notifies partition leaders of the pending dead letters that this core's coordinators store. Runs until its task
    /// is cancelled.
    pub(in crate::node) async fn watch_dead_letters(
        self: Rc<Self>,
        coordinators: Rc<CoordinatorRuntime<R, Coordinator>>,
        peers: Rc<PeerRpc<R>>,
    ) {
        loop {
            self.context.runtime.sleep(NOTIFY_INTERVAL).await;
            for partition in coordinators.partitions() {
                let work = self.context.begin_work();
                let pending = coordinators.inspect(partition, Coordinator::pending_dead_letters);
                self.context.end_work(work).await;
                for (group, key) in pending.unwrap_or_default() {
                    let leader = self.context.catalog().image().partition(key).and_then(|state| state.leader);
                    if leader == Some(self.context.node.id) {
                        self.clone().resume_dead_letters(group, key).await;
                    } else if let Some(leader) = leader {
                        let message = RpcMessage::ResumeDeadLetters { group, key }.encode();
                        peers.notify(leader, message).await;
                    }
                }
            }
        }
    }

    /// Loads a share partition on the core that leads it.
    pub(in crate::node) async fn resume_dead_letters(self: Rc<Self>, group: String, key: PartitionKey) {
        let node = &self.context.node;
        let Some(core) = self.context.catalog().image().partition(key).map(|state| node.core_of(state))
        else {
            return;
        };
        // After a failure, the next notification tries again.
        let load = move |share: Rc<Self>| async move { drop(share.find_or_load(&Arc::from(group), key)) };
        self.context.call(&self, core, load).await;
    }
}
