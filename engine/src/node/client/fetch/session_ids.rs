//! Fetch session ids and memory. A session lives on the core that opened it, and its id encodes that core.

use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;

use crate::node::context::mailbox::message::{CoreMessage, core_task};
use crate::node::core::Core;

/// The random bits in a session id. This leaves space to add the core index and stay below 2^31.
const ID_BITS: u32 = 30;

impl<R: Runtime> Core<R> {
    /// Generates a hard-to-guess id for a fetch session on this core.
    #[must_use]
    pub fn fresh_session_id(&self) -> i32 {
        let cores = i32::from(self.node.cores);
        let random = (self.runtime.random_id().as_u128() & ((1 << ID_BITS) - 1)) as i32;
        random - random % cores + i32::from(self.id.0)
    }

    /// The memory of this core's waiting fetches, and of the state that it keeps between fetches.
    #[must_use]
    pub fn fetch_state_bytes(&self) -> usize {
        self.fetch.charged_bytes()
    }

    /// Updates the memory budget after sessions were opened or closed.
    pub(in crate::node) fn charge_fetch_sessions(&self) {
        self.fetch.sessions_charge.set(self.fetch_sessions.borrow().bytes());
    }

    /// Closes a fetch session. A session on another core is closed asynchronously.
    pub fn close_fetch_session(self: &Rc<Self>, id: i32) {
        let Ok(number) = u32::try_from(id) else { return };
        let owner = CoreId((number % u32::from(self.node.cores)) as u16);
        if owner == self.id {
            self.fetch_sessions.borrow_mut().close(id);
            self.charge_fetch_sessions();
        } else {
            self.context.mailbox.send(
                owner,
                CoreMessage::Run(core_task(move |core: &Rc<Core<R>>| core.close_fetch_session(id))),
            );
        }
    }
}
