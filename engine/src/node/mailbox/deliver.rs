//! Handles incoming cross-core messages, and runs calls on other cores.
//!
//! Messages for another core accumulate in a list, which the I/O layer transfers with one send and one wakeup. Messages
//! between two cores stay in order.

use std::future::Future;
use std::rc::Rc;

use super::message::{CoreMessage, CoreTask, CrossCoreAppend, PendingCall};
use crate::base::CoreId;
use crate::io::Runtime;
use crate::node::core::Core;
use crate::node::purgatory::produce::{AckErrors, Acks, ProduceAppends, ProduceCompletion};
use crate::shard::AppendError;

impl<R: Runtime> Core<R> {
    /// Runs `work` on core `to`, which may be this core, and returns its result.
    pub async fn call<T, F, W>(self: &Rc<Self>, to: CoreId, work: W) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Rc<Core<R>>) -> F + Send + 'static,
    {
        if to == self.id {
            return work(self.clone()).await;
        }
        let call = Rc::new(PendingCall::default());
        let id = self.mailbox.calls.borrow_mut().insert(call.clone());
        let from = self.id;
        let task: CoreTask<Core<R>> = Box::new(move |core: &Rc<Core<R>>| {
            let core = core.clone();
            core.runtime.clone().spawn(async move {
                let value = work(core.clone()).await;
                core.mailbox.send(from, CoreMessage::Return(id, Box::new(value)));
            });
        });
        self.mailbox.send(to, CoreMessage::Run(task));
        loop {
            let wait = call.returned.wait();
            if let Some(value) = call.value.borrow_mut().take() {
                self.mailbox.calls.borrow_mut().remove(id);
                return *value.downcast().expect("the result has the return type of the call");
            }
            wait.await;
        }
    }

    fn append_from_core(&self, from: CoreId, append: &CrossCoreAppend) -> Result<(), AppendError> {
        let now = self.now();
        match self.append_produced(now, append.key, &append.batch, append.verification) {
            Ok(appended) => {
                let mut bytes = append.batch.len();
                // Followers may be down for hours. Release the sender's budget now, so that writes to other partitions
                // of this core do not wait for them.
                if append.acks != Acks::Leader && self.replicas.has_followers() {
                    self.mailbox.send(from, CoreMessage::Credit(std::mem::take(&mut bytes)));
                }
                let then = ProduceCompletion::CrossCore {
                    to: from,
                    op: append.op,
                    part: append.part,
                    bytes,
                    appended,
                };
                let mut taken = ProduceAppends::new(append.acks);
                // The sending core tracks the position of the result in its response.
                taken.add(append.key, &appended, 0);
                self.acknowledge(&taken, now.mono, then);
                Ok(())
            }
            Err(AppendError::Backpressure) => Err(AppendError::Backpressure),
            Err(error) => {
                let bytes = append.batch.len();
                let (op, part, result, lacks) = (append.op, append.part, Err(error), AckErrors::new());
                let message = CoreMessage::Appended { op, part, bytes, result, lacks };
                self.mailbox.send(from, message);
                Ok(())
            }
        }
    }

    /// Handles messages from another core in the order in which they were sent.
    pub async fn deliver(self: &Rc<Self>, from: CoreId, messages: Vec<CoreMessage<Core<R>>>) {
        let peer = &self.mailbox.peers[usize::from(from.0)];
        for message in messages {
            let work = self.begin_work();
            match message {
                CoreMessage::Append(append) => {
                    // To preserve order, queue this append if an earlier one from the same core is blocked.
                    let is_blocked = !peer.blocked_appends.borrow().is_empty();
                    if is_blocked || self.append_from_core(from, &append).is_err() {
                        peer.blocked_appends.borrow_mut().push_back(append);
                        peer.append_blocked.notify();
                    }
                }
                CoreMessage::Credit(bytes) => self.mailbox.credit(from, bytes),
                CoreMessage::Appended { op, part, bytes, result, lacks } => {
                    self.mailbox.credit(from, bytes);
                    self.mailbox.appended(op, part, result, &lacks);
                }
                CoreMessage::Release(loan) => self.loans.release(loan),
                CoreMessage::Run(task) => task(self),
                CoreMessage::Return(id, value) => {
                    let call = self.mailbox.calls.borrow().get(id).cloned().expect("the call is pending");
                    call.value.replace(Some(value));
                    call.returned.notify();
                }
            }
            self.end_work(work).await;
        }
    }

    /// Retries, in order, the appends from another core that were blocked because the journal was full.
    pub async fn retry_blocked_appends(self: Rc<Self>, from: CoreId) {
        let peer = &self.mailbox.peers[usize::from(from.0)];
        loop {
            let wait = peer.append_blocked.wait();
            let Some(append) = peer.blocked_appends.borrow_mut().pop_front() else {
                wait.await;
                continue;
            };
            // A blocked append returns to the front of the queue, so that no later append overtakes it.
            if self.append_from_core(from, &append).is_err() {
                peer.blocked_appends.borrow_mut().push_front(append);
                self.counters.produce_waits.add(1);
                self.shard.wait_for_capacity().await;
            }
        }
    }
}
