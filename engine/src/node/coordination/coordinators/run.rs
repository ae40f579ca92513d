//! Starts, runs and stops the coordinators of one core.
//!
//! A coordinator first replays its partition, and rejects requests as loading until the replay is done. It then
//! [writes in rounds](super::write). If the shard goes offline after an append, the outcome of that append is unknown.
//! Pending requests then fail, and a new coordinator reloads the log once the outcome is certain. The state machine
//! makes all decisions; this module supplies timers and I/O.

use std::rc::Rc;
use std::time::Duration;

use base::Now;
use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use coordinator::budget::StateBudget;
use metadata::Partition;

use super::host::{CoordinatorHost, CoordinatorNotReady};
use super::machine::CoordinatorMachine;
use super::state::CoordinatorRuntime;
use crate::node::context::limits::COORDINATOR_APPENDS_BYTES_MAX;

/// How long a coordinator whose partition cannot be read waits before it tries again.
const LOAD_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum interval between coordinator ticks, even if no deadline is due.
const TICK: Duration = Duration::from_millis(100);

/// The number of ID patterns that the warning about full memory names.
const LOGGED_HOLDERS_MAX: usize = 3;

impl<R: Runtime, M: CoordinatorMachine> CoordinatorRuntime<R, M> {
    /// Starts a coordinator for each partition of `M::TOPIC` that this core leads, and stops those whose partition was
    /// deleted, moved or has a new leader epoch. Passes the current metadata to the others.
    pub(in crate::node) fn reconcile(self: &Rc<Self>) {
        let catalog = self.context.catalog();
        let entry = catalog.topic(M::TOPIC);
        // Check the shard's role as well as the metadata. Until this broker has registered, the metadata may still
        // list leaderships from before its restart.
        let is_led = |key, state: &Partition| self.replicas.leads(key, state);
        let mut hosts = self.hosts.borrow_mut();
        hosts.retain(|_, host| {
            let stays = entry.is_some_and(|e| {
                let state = e.topic.partitions.get(host.key.index as usize);
                let is_here = |state: &Partition| state.leader_epoch == host.epoch && is_led(host.key, state);
                e.topic.id == host.key.topic && state.is_some_and(is_here)
            });
            if !stays {
                host.stop();
            } else if !self.has_min_isr(host.key.index) {
                host.fail_pending(CoordinatorNotReady::NotWritable);
            }
            stays
        });
        for host in hosts.values() {
            if let Some(coordinator) = host.coordinator.borrow_mut().as_mut() {
                coordinator.update_metadata(&catalog);
            }
        }
        let Some(entry) = entry else { return };
        for (key, state) in entry.topic.keyed() {
            if !is_led(key, state) || hosts.contains_key(&key.index) {
                continue;
            }
            let host = Rc::new(CoordinatorHost::<M>::new(key, state.leader_epoch, self.context.monotonic()));
            hosts.insert(key.index, host.clone());
            self.context.runtime.spawn(self.clone().run(host));
        }
        self.hosts_changed.notify();
    }

    /// Whether a coordinator's partition has enough in-sync replicas to commit writes.
    fn has_min_isr(&self, partition: i32) -> bool {
        let catalog = self.context.catalog();
        let entry = catalog.topic(M::TOPIC);
        let state = entry.and_then(|entry| Some((entry, entry.topic.partitions.get(partition as usize)?)));
        state.is_none_or(|(entry, state)| entry.has_enough_in_sync(state))
    }

    /// Replaces a coordinator whose state may differ from its log with a new one that replays the log.
    pub(super) fn reload_coordinator(self: &Rc<Self>, host: &Rc<CoordinatorHost<M>>) {
        let (hosts, index) = (&self.hosts, host.key.index);
        if hosts.borrow().get(&index).is_some_and(|now| Rc::ptr_eq(now, host)) {
            hosts.borrow_mut().remove(&index);
            self.reconcile();
        }
    }

    /// Sends a request to a partition's coordinator and waits for the response. Must run on the coordinator's core.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(in crate::node) async fn submit(
        &self,
        partition: i32,
        request: M::Request,
    ) -> Result<M::Response, CoordinatorNotReady> {
        let host = self.host(partition)?;
        if self.replicas.has_stepped_down(host.key, host.epoch) {
            return Err(CoordinatorNotReady::Unavailable);
        }
        let is_full = host.append_bytes.get() >= COORDINATOR_APPENDS_BYTES_MAX;
        if M::may_write(&request) && (is_full || !self.has_min_isr(partition)) {
            return Err(CoordinatorNotReady::NotWritable);
        }
        let submit = |coordinator: &mut M, token, out: &mut Vec<_>| {
            let budget = M::budget(&self.context.node);
            let refusals = budget.refusals();
            coordinator.handle_request(self.context.now(), token, request, out);
            if budget.refusals() > refusals {
                self.log_refusal(budget);
            }
        };
        host.request(submit, || self.reschedule_timer(&host)).await
    }

    fn log_refusal(&self, budget: &StateBudget) {
        let Some(suppressed) = budget.admit_warning(self.context.monotonic()) else { return };

        // Clients choose the IDs, so control characters are escaped.
        let describe =
            |(holder, bytes): (String, usize)| format!("{} ({bytes} bytes)", holder.escape_debug());
        let holders: Vec<_> = budget.largest_holders(LOGGED_HOLDERS_MAX).into_iter().map(describe).collect();
        tracing::warn!(
            used_bytes = budget.used(),
            limit_bytes = budget.limit(),
            largest_holders = holders.join(", ").as_str(),
            suppressed,
            "refused a request because the memory for {} state is running low: {}, or give the broker more memory",
            M::KIND,
            M::MEMORY_ADVICE,
        );
    }

    /// Wakes the timer task if this coordinator's next deadline is earlier than the task's next wakeup.
    pub(super) fn reschedule_timer(&self, host: &CoordinatorHost<M>) {
        let next = host.coordinator.borrow().as_ref().and_then(M::next_deadline);
        if next.is_some_and(|next| next < self.next_wakeup.get()) {
            self.earlier_deadline.notify();
        }
    }

    /// Drives the timeouts and state expiration of one kind of coordinator. Runs until its task is cancelled.
    pub(in crate::node) async fn run_timer(self: Rc<Self>) {
        loop {
            let wait = self.hosts_changed.wait();
            let hosts: Vec<Rc<CoordinatorHost<M>>> = self.hosts.borrow().values().cloned().collect();
            if hosts.is_empty() {
                wait.await;
                continue;
            }
            let interval = M::expiration_interval(&self.context.catalog());
            for host in hosts {
                let work = self.context.begin_work();
                let now = self.context.now();
                host.step(|coordinator, out| coordinator.tick(now, out));
                if now.mono.since(host.last_expiration.get()) >= interval {
                    host.last_expiration.set(now.mono);
                    let trusted_now = Now { wall: self.shard.clock().trusted_time(now), ..now };
                    host.step(|coordinator, out| coordinator.expire(trusted_now, out));
                }
                self.context.end_work(work).await;
            }
            let now = self.context.monotonic();
            let mut next = None;
            self.inspect_all(|coordinator| next = next.into_iter().chain(coordinator.next_deadline()).min());
            let tick = now.after(now.until_tick(TICK));
            let until = next.map_or(tick, |next| next.min(tick));
            self.next_wakeup.set(until);
            self.context.wait_at_most(until.since(now), self.earlier_deadline.wait()).await;
        }
    }

    /// Loads a coordinator, then appends its writes and starts its background tasks until it is stopped.
    async fn run(self: Rc<Self>, host: Rc<CoordinatorHost<M>>) {
        let coordinator: M = loop {
            match self.load(host.key).await {
                Ok(coordinator) => break coordinator,
                // The coordinator was stopped while it was loading.
                Err(_) if host.stopped.get() => return,
                Err(error) => {
                    tracing::error!(
                        topic = self.context.topic_name(host.key),
                        partition = %host.key,
                        %error,
                        "failed to load the {} coordinator from its partition; retrying", M::KIND
                    );
                }
            }
            self.context.runtime.sleep(LOAD_RETRY_INTERVAL).await;
            if host.stopped.get() {
                return;
            }
        };
        if host.stopped.get() {
            return;
        }
        host.coordinator.replace(Some(coordinator));
        host.step(|coordinator, out| {
            coordinator.loaded(self.context.now(), host.key, out);
            coordinator.update_metadata(&self.context.catalog());
        });
        let mut builder = BatchBuilder::new(Codec::None);
        loop {
            let wait = host.work.wait();
            if host.stopped.get() {
                return;
            }
            while let Some(task) = {
                let mut tasks = host.tasks.borrow_mut();
                tasks.pop_front()
            } {
                (self.spawn_task)(&host, task);
            }

            if host.appends.borrow().is_empty() {
                wait.await;
            } else {
                self.write_round(&host, &mut builder).await;
            }
        }
    }
}
