//! Starts a core's background tasks: those of its shard, and those for acknowledgements, coordinators and auditing.

use std::rc::Rc;

use super::setup::Setup;
use crate::base::{CoreId, Now};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::{group, txn};

impl<R: Runtime> Core<R> {
    /// Starts the core's background tasks. Pass the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub fn start_tasks(self: &Rc<Self>, setup: &Setup) -> Vec<R::Job> {
        self.reconcile_coordinators();
        for other in (0..self.node.cores).map(CoreId).filter(|&other| other != self.id) {
            self.runtime.spawn(self.clone().retry_blocked_appends(other));
        }
        let mut tasks =
            self.shard.start_tasks(&self.runtime, setup.tick, on_tick(self.clone(), setup.clone()));
        tasks.push(self.runtime.start(self.clone().run_acks()));
        tasks.push(self.runtime.start(self.clone().run_coordinator_timer::<group::Coordinator>()));
        tasks.push(self.runtime.start(self.clone().run_coordinator_timer::<txn::TxnCoordinator>()));
        let audit_topic = self.node.settings.security.audit_topic.clone().filter(|_| !self.node.read_only);
        tasks.extend(audit_topic.map(|topic| self.runtime.start(self.clone().run_audit_writer(topic))));
        tasks
    }
}

/// Returns the tick callback that passes broker-wide state to the shard: whether the broker is idle, and the status of
/// the data directory.
fn on_tick<R: Runtime>(core: Rc<Core<R>>, setup: Setup) -> impl FnMut(Now) {
    let mut durable = core.shard.durable();
    move |now| {
        if std::mem::replace(&mut durable, core.shard.durable()) != durable {
            setup.last_write.record(now.mono);
        }
        core.shard.recycler().set_quiet(setup.last_write.is_idle(now.mono));
        if core.node.directory_status.lost_reason().is_some() {
            core.shard.mark_directory_lost();
        }
        core.shard.health().set_file_system_read_only(core.node.directory_status.is_read_only());
    }
}
