//! Handles incoming cross-core messages, and runs calls on other cores.
//!
//! Messages for another core accumulate in a list, which the I/O layer transfers with one send and one wakeup. Messages
//! between two cores stay in order.

use std::future::Future;
use std::rc::Rc;

use super::mail::{Append, Call, Errand, Mail};
use crate::base::CoreId;
use crate::io::Runtime;
use crate::node::core::Core;
use crate::node::purgatory::produce::{Acks, Lacks, Taken, Then};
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
        let call = Rc::new(Call::default());
        let id = self.mailbox.calls.borrow_mut().insert(call.clone());
        let from = self.id;
        let task: Errand<Core<R>> = Box::new(move |core: &Rc<Core<R>>| {
            let core = core.clone();
            core.runtime.clone().spawn(async move {
                let value = work(core.clone()).await;
                core.mailbox.send(from, Mail::Return(id, Box::new(value)));
            });
        });
        self.mailbox.send(to, Mail::Run(task));
        loop {
            let wait = call.returned.wait();
            if let Some(value) = call.value.borrow_mut().take() {
                self.mailbox.calls.borrow_mut().remove(id);
                return *value.downcast().expect("the result has the return type of the call");
            }
            wait.await;
        }
    }

    fn append_mail(&self, from: CoreId, append: &Append) -> Result<(), AppendError> {
        let now = self.now();
        match self.append_produced(now, append.key, &append.batch, append.verification) {
            Ok(appended) => {
                let mut bytes = append.batch.len();
                // Followers may be down for hours. Release the sender's budget now, so that writes to other partitions
                // of this core do not wait for them.
                if append.acks != Acks::Leader && self.replicas.leads() {
                    self.mailbox.send(from, Mail::Taken(std::mem::take(&mut bytes)));
                }
                let then = Then::Mail { to: from, op: append.op, part: append.part, bytes, appended };
                let mut taken = Taken::new(append.acks);
                // The sending core tracks the position of the result in its response.
                taken.add(append.key, &appended, 0);
                self.acknowledge(&taken, now.mono, then);
                Ok(())
            }
            Err(AppendError::NoRoom) => Err(AppendError::NoRoom),
            Err(error) => {
                let bytes = append.batch.len();
                let (op, part, result, lacks) = (append.op, append.part, Err(error), Lacks::new());
                let message = Mail::Appended { op, part, bytes, result, lacks };
                self.mailbox.send(from, message);
                Ok(())
            }
        }
    }

    /// Handles messages from another core in the order in which they were sent.
    pub async fn deliver(self: &Rc<Self>, from: CoreId, messages: Vec<Mail<Core<R>>>) {
        let peer = &self.mailbox.peers[usize::from(from.0)];
        for message in messages {
            let work = self.begin_work();
            match message {
                Mail::Append(append) => {
                    // To preserve order, queue this append if an earlier one from the same core is blocked.
                    let is_blocked = !peer.waiting.borrow().is_empty();
                    if is_blocked || self.append_mail(from, &append).is_err() {
                        peer.waiting.borrow_mut().push_back(append);
                        peer.waits.notify();
                    }
                }
                Mail::Taken(bytes) => self.mailbox.answered(from, bytes),
                Mail::Appended { op, part, bytes, result, lacks } => {
                    self.mailbox.answered(from, bytes);
                    self.mailbox.appended(op, part, result, &lacks);
                }
                Mail::Release(loan) => self.loans.release(loan),
                Mail::Run(task) => task(self),
                Mail::Return(id, value) => {
                    let call = self.mailbox.calls.borrow().get(id).cloned().expect("the call is pending");
                    call.value.replace(Some(value));
                    call.returned.notify();
                }
            }
            self.fair(work).await;
        }
    }

    /// Retries, in order, the appends from another core that were blocked because the journal was full.
    pub async fn append_waiting(self: Rc<Self>, from: CoreId) {
        let peer = &self.mailbox.peers[usize::from(from.0)];
        loop {
            let wait = peer.waits.wait();
            let Some(append) = peer.waiting.borrow_mut().pop_front() else {
                wait.await;
                continue;
            };
            // A blocked append returns to the front of the queue, so that no later append overtakes it.
            if self.append_mail(from, &append).is_err() {
                peer.waiting.borrow_mut().push_front(append);
                self.counters.produce_waits.add(1);
                self.shard.room().await;
            }
        }
    }
}
