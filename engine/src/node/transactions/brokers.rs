//! RPCs between a transaction's coordinator and the partition leaders on other brokers. They all go through core 0.

use std::rc::Rc;
use std::time::Duration;

use wire::ErrorCode;

use crate::base::{CoreId, NodeId, PartitionKey};
use crate::io::Runtime;
use crate::node::cluster::word::{Confirm, Confirmed, Marked, Word};
use crate::node::control::Answered;
use crate::node::core::Core;
use crate::shard::Marker;

/// A broker that has not responded after this long is down or does not support the request.
pub(super) const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// How often a pending RPC checks whether its connection was replaced.
const LOOK_EVERY: Duration = Duration::from_millis(100);

impl<R: Runtime> Core<R> {
    /// Sends a request to core 0 of another broker and waits for the response. Returns `None` if the request times out
    /// or the connection is lost. Must run on core 0.
    async fn question(&self, to: NodeId, build_request: impl FnOnce(u64) -> Word) -> Option<Word> {
        let (control, connection) = (self.control(), self.peers.connection((to, CoreId(0))));
        let request_id = control.questions.get() + 1;
        control.questions.set(request_id);
        self.peers.send(to, build_request(request_id).encode()).ok()?;
        let pending = Rc::new(Answered::default());
        control.asked_about_transactions.borrow_mut().insert(request_id, pending.clone());
        let deadline = self.monotonic().after(ANSWERED_WITHIN);
        while self.monotonic() < deadline && self.peers.connection((to, CoreId(0))) == connection {
            let arrived = pending.came.wait();
            if pending.word.borrow().is_some() {
                break;
            }
            self.within(LOOK_EVERY, arrived).await;
        }
        control.asked_about_transactions.borrow_mut().remove(&request_id);
        pending.word.take()
    }

    /// Delivers another broker's response to the pending transaction RPC with this ID.
    pub(in crate::node) fn take_answer(&self, request_id: u64, response: Word) {
        if let Some(pending) = self.control().asked_about_transactions.borrow().get(&request_id) {
            pending.word.replace(Some(response));
            pending.came.notify();
        }
    }

    /// Asks the coordinator on another broker to verify that partitions are in a transaction, or to add them.
    pub(super) async fn confirm_elsewhere(self: &Rc<Self>, at: NodeId, request: Confirm) -> Confirmed {
        let count = request.partitions.len();
        let rpc = move |core: Rc<Core<R>>| async move {
            core.question(at, |request_id| Word::Confirm { question: request_id, confirm: request }).await
        };
        match self.call(CoreId(0), rpc).await {
            Some(Word::Confirmed { confirmed: response, .. }) if response.codes.len() == count => response,
            _ => Confirmed::refused(ErrorCode::CoordinatorNotAvailable, count),
        }
    }

    pub(in crate::node) async fn answer_confirm(
        self: Rc<Self>,
        from: NodeId,
        request_id: u64,
        request: Confirm,
    ) {
        let response = self.confirm_here(request).await;
        // If the response cannot be sent, the RPC fails with a retriable error on the requesting broker.
        let _ = self.peers.send(from, Word::Confirmed { question: request_id, confirmed: response }.encode());
    }

    /// Asks another broker to write transaction markers to partitions that it leads.
    pub(super) async fn mark_elsewhere(
        self: &Rc<Self>,
        at: NodeId,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) -> Marked {
        let rpc = move |core: Rc<Core<R>>| async move {
            core.question(at, |request_id| Word::Mark { question: request_id, marker, keys }).await
        };
        match self.call(CoreId(0), rpc).await {
            Some(Word::Marked { marked: results, .. }) => results,
            _ => Marked::new(),
        }
    }

    pub(in crate::node) async fn answer_mark(
        self: Rc<Self>,
        from: NodeId,
        request_id: u64,
        marker: Marker,
        keys: Vec<PartitionKey>,
    ) {
        let results = self.mark_here(marker, keys).await;
        let _ = self.peers.send(from, Word::Marked { question: request_id, marked: results }.encode());
    }
}
