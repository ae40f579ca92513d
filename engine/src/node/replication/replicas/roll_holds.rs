//! Makes producers wait while their partition has too many pending segment rolls.
//!
//! A connection waits before it passes on a batch. If the partition's core made it wait instead, the appends of all other
//! connections on the sending core would queue behind that batch.

use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, PartitionKey};

use super::state::ReplicaManager;
use crate::node::context::mailbox::message::{CoreMessage, core_task};

impl<R: Runtime> ReplicaManager<R> {
    /// Whether a batch for a partition on core `owner` must wait for [`Self::until_rolled`].
    #[inline]
    pub(in crate::node) fn is_held_for_rolls(&self, owner: CoreId, key: PartitionKey) -> bool {
        match owner == self.context.id {
            true => self.shard.buffer().must_wait_for_rolls(key),
            false => self.roll_holds.borrow().contains(&key),
        }
    }

    /// Waits until the partition on core `owner` has few pending rolls.
    pub(in crate::node) async fn until_rolled(&self, owner: CoreId, key: PartitionKey) {
        self.context
            .call_shard(owner, move |shard| async move { shard.buffer().until_rolled(key).await })
            .await;
        self.roll_holds.borrow_mut().remove(&key);
    }

    /// Notifies core `to` that its next batch for a local partition must wait.
    #[cold]
    pub(super) fn report_roll_hold(&self, to: CoreId, key: PartitionKey) {
        let hold = move |replicas: &Rc<Self>| {
            replicas.roll_holds.borrow_mut().insert(key);
        };
        self.context.mailbox.send(to, CoreMessage::Run(core_task(hold)));
    }

    /// Drops the reported holds after a metadata change, because their partitions may be gone.
    pub(in crate::node) fn forget_roll_holds(&self) {
        self.roll_holds.borrow_mut().clear();
    }
}
