//! What a core does by itself, from its start to its end: what its shard does, and what nobody but a broker has.

use std::rc::Rc;

use super::setup::Setup;
use crate::base::{CoreId, Now};
use crate::io::Runtime;
use crate::node::core::Core;
use crate::{group, txn};

impl<R: Runtime> Core<R> {
    /// Starts everything that a core does without being asked. [`Core::end`] takes it back.
    #[must_use]
    pub fn start_jobs(self: &Rc<Self>, setup: &Setup) -> Vec<R::Job> {
        self.host_coordinators();
        for other in (0..self.node.cores).map(CoreId).filter(|&other| other != self.id) {
            self.runtime.spawn(self.clone().append_waiting(other));
        }
        let mut jobs = self.shard.start_jobs(&self.runtime, setup.tick, look(self.clone(), setup.clone()));
        jobs.push(self.runtime.start(self.clone().run_acks()));
        jobs.push(self.runtime.start(self.clone().run_coordinator_clock::<group::Coordinator>()));
        jobs.push(self.runtime.start(self.clone().run_coordinator_clock::<txn::Coordinator>()));
        let audit_topic = self.node.settings.security.audit_topic.clone().filter(|_| !self.node.read_only);
        jobs.extend(audit_topic.map(|topic| self.runtime.start(self.clone().feed_audit_topic(topic))));
        jobs
    }
}

/// Tells the shard what its process knows: whether any core writes, and what became of the data directory.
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
