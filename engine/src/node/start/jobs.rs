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
    pub fn start_jobs(self: &Rc<Self>, setup: &Setup) -> Vec<R::Job> {
        self.host_coordinators();
        for other in (0..self.node.cores).map(CoreId).filter(|&other| other != self.id) {
            self.runtime.spawn(self.clone().append_waiting(other));
        }
        let mut tasks = self.shard.start_jobs(&self.runtime, setup.tick, look(self.clone(), setup.clone()));
        tasks.push(self.runtime.start(self.clone().run_acks()));
        tasks.push(self.runtime.start(self.clone().run_coordinator_clock::<group::Coordinator>()));
        tasks.push(self.runtime.start(self.clone().run_coordinator_clock::<txn::Coordinator>()));
        let audit_topic = self.node.settings.security.audit_topic.clone().filter(|_| !self.node.read_only);
        tasks.extend(audit_topic.map(|topic| self.runtime.start(self.clone().feed_audit_topic(topic))));
        tasks
    }
}

/// Returns the tick callback that passes broker-wide state to the shard: whether the broker is idle, and the status of
/// the data directory.
fn look<R: Runtime>(core: Rc<Core<R>>, setup: Setup) -> impl FnMut(Now) {
    let mut durable = core.shard.durable();
    move |now| {
        if std::mem::replace(&mut durable, core.shard.durable()) != durable {
            setup.writes.note(now.mono);
        }
        core.shard.set_quiet(setup.writes.is_quiet(now.mono));
        if core.node.standing.lost().is_some() {
            core.shard.lose_directory();
        }
        core.shard.set_file_system_read_only(core.node.standing.is_read_only());
    }
}
