//! Matches responses from other brokers with the requests that wait for them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::Signal;

use super::rpc_message::RpcMessage;

/// The requests in flight, by request id.
#[derive(Default)]
pub(super) struct PendingRequests {
    slots: RefCell<BTreeMap<u64, Rc<ResponseCell>>>,
    last_id: Cell<u64>,
}

#[derive(Default)]
struct ResponseCell {
    message: RefCell<Option<RpcMessage>>,
    received: Signal,
}

/// A request in flight. Once it is dropped, a late response is ignored.
pub(in crate::node) struct PendingRequest<'a> {
    requests: &'a PendingRequests,
    id: u64,
    slot: Rc<ResponseCell>,
}

impl PendingRequests {
    pub(super) fn start_ids_after(&self, id: u64) {
        self.last_id.set(id);
    }

    pub(super) fn begin(&self) -> PendingRequest<'_> {
        let (id, slot) = (self.last_id.get() + 1, Rc::<ResponseCell>::default());
        self.last_id.set(id);
        self.slots.borrow_mut().insert(id, slot.clone());
        PendingRequest { requests: self, id, slot }
    }

    pub(super) fn complete(&self, id: u64, response: RpcMessage) {
        if let Some(slot) = self.slots.borrow().get(&id) {
            slot.message.replace(Some(response));
            slot.received.notify();
        }
    }

    pub(super) fn check(&self) {
        for (id, slot) in self.slots.borrow().iter() {
            assert!(*id <= self.last_id.get(), "request id {id} would be issued again");
            assert!(Rc::strong_count(slot) == 2, "no task waits for request {id}");
        }
    }
}

impl PendingRequest<'_> {
    pub(in crate::node) fn id(&self) -> u64 {
        self.id
    }

    pub(in crate::node) fn has_response(&self) -> bool {
        self.slot.message.borrow().is_some()
    }

    pub(in crate::node) fn into_response(self) -> Option<RpcMessage> {
        self.slot.message.take()
    }

    pub(super) fn received(&self) -> &Signal {
        &self.slot.received
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        self.requests.slots.borrow_mut().remove(&self.id);
    }
}
