//! Hangs single cores of a machine, as when one thread is stuck in the kernel. The other cores and the disks keep running.

use std::collections::BTreeMap;
use std::task::Waker;

use base::CoreId;

use crate::world::World;

/// The hung cores, each with the tasks that were woken meanwhile.
pub(crate) type HungCores = BTreeMap<CoreId, Vec<Waker>>;

impl World {
    /// Runs no task of a core until it is resumed or the machine stops.
    pub fn hang_core(&self, core: CoreId) {
        self.inner.hung.borrow_mut().entry(core).or_default();
    }

    /// Ends the hang of a core, if it has one.
    pub fn resume_core(&self, core: CoreId) {
        let woken = self.inner.hung.borrow_mut().remove(&core);
        woken.into_iter().flatten().for_each(Waker::wake);
    }

    /// Ends the hangs of all cores.
    pub fn resume_cores(&self) {
        self.inner.hung.take().into_values().flatten().for_each(Waker::wake);
    }

    /// Sets a woken task aside if its core hangs, and returns whether it did.
    pub(crate) fn parks(&self, number: u64) -> bool {
        let mut hung = self.inner.hung.borrow_mut();
        if hung.is_empty() {
            return false;
        }

        let tasks = self.inner.tasks.borrow();
        let Some(task) = tasks.get(&number) else { return false };
        let Some(woken) = task.core.and_then(|(core, _)| hung.get_mut(&core)) else { return false };
        woken.push(task.waker.clone());
        true
    }
}
