//! Follows leader changes under load, without interrupting the partitions that kept their leader.

use std::time::Duration;

use super::LoadError;
use super::clock::now_ns;
use super::connect::PendingConnections;
use super::event_loop::EventLoop;
use super::provision::CurrentTopics;

/// The run ends when no broker has responded for this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

impl EventLoop<'_> {
    /// Whether clients are waiting for a leader or a connection.
    pub(super) fn is_failing_over(&self) -> bool {
        !self.tally.strays.is_empty()
            || !self.tally.failed_brokers.is_empty()
            || !self.tally.closed_idle.is_empty()
            || self.missing_since_ns.is_some()
            || !self.connecting.is_empty()
    }

    /// Forgets failed leaders, and refreshes metadata until every partition has a leader again. Never blocks.
    pub(super) fn find_leaders(&mut self, now_ns: u64) -> Result<(), LoadError> {
        self.poll_connections(now_ns)?;
        self.forget_failed_leaders(now_ns);
        for node in std::mem::take(&mut self.tally.closed_idle) {
            self.start_connecting(node)?;
        }

        let mut since_ns = self.missing_since_ns.unwrap_or(now_ns);
        while let Some((node, result)) = self.refresh.take_result() {
            match result {
                Ok(CurrentTopics { view, unknown_partitions }) => {
                    since_ns = now_ns;
                    self.unreachable.clear();
                    self.tally.checker.set_unknown_partitions(&unknown_partitions, self.run.stamp_ns(now_ns));

                    // Ignore a failed broker's first response: that broker may be isolated from the others and still
                    // name itself as the leader.
                    let may_be_stale = self.run.leaders.confirm(node);
                    let found = !may_be_stale && self.run.leaders.learn(&view, now_ns);
                    self.tally.recorder.observe_leaders(&self.run.leaders, now_ns);
                    if found {
                        self.reconnect()?;
                    }
                }
                Err(e) if now_ns - since_ns > SILENCE_MAX.as_nanos() as u64 => return Err(e.into()),
                Err(error) => drop(self.unreachable.insert(node, error)),
            }
        }
        self.missing_since_ns = self.run.leaders.are_missing().then_some(since_ns);
        if self.missing_since_ns.is_some() {
            self.refresh.request(&self.run, now_ns)?;
        }
        Ok(())
    }

    fn forget_failed_leaders(&mut self, now_ns: u64) {
        let (leaders, tally) = (&mut self.run.leaders, &mut self.tally);
        for (node, since_ns) in std::mem::take(&mut tally.failed_brokers) {
            for &partition in leaders.led(node) {
                tally.recorder.leader_silent(partition, since_ns.min(now_ns));
                tally.strays.push((partition, node, since_ns));
            }
        }
        if tally.strays.is_empty() {
            return;
        }
        for (partition, node, since_ns) in tally.strays.drain(..) {
            if leaders.of(partition) == Some(node) {
                tally.recorder.leader_failing(partition, since_ns.min(now_ns));
                leaders.lose(partition, node);
            }
        }
        tally.recorder.observe_leaders(leaders, now_ns);
        self.wake_all();
    }

    /// Waits for up to `limit` while no broker is reachable, and fails if that lasts. Records that a cluster cannot
    /// deliver while it is down must not count as lost.
    pub(super) fn require_a_broker(&mut self, limit: Duration) -> Result<(), LoadError> {
        let may_continue = |this: &Self| this.unreachable.len() < this.run.leaders.nodes() || this.stopped();
        if self.until_quiet(limit, may_continue)? {
            return Ok(());
        }
        self.unreachable.pop_first().map_or(Ok(()), |(_, error)| Err(error.into()))
    }

    /// Connects new consumers. With a single broker this blocks, so that an error such as a connection limit ends the
    /// run with its cause.
    pub(super) fn connect_consumers(&mut self) -> Result<(), LoadError> {
        if self.run.leaders.are_several() { self.reconnect() } else { self.connect_leader(0) }
    }

    /// Opens missing connections in the background.
    fn reconnect(&mut self) -> Result<(), LoadError> {
        self.wake_all();
        (0..self.run.leaders.nodes()).try_for_each(|node| self.start_connecting(node))
    }

    fn start_connecting(&mut self, node: usize) -> Result<(), LoadError> {
        if self.connecting.contains_key(&node) {
            return Ok(());
        }
        let count = self.unconnected(node).len();
        if count > 0 {
            self.connecting.insert(node, PendingConnections::start(&self.run, node, count, now_ns())?);
        }
        Ok(())
    }

    /// Polls the connections that are being opened. If a broker refuses a connection or does not respond, its
    /// partitions are treated as having no leader.
    fn poll_connections(&mut self, now_ns: u64) -> Result<(), LoadError> {
        for node in 0..self.run.leaders.nodes() {
            let Some(pending) = self.connecting.get_mut(&node) else { continue };
            match pending.take_result() {
                Some(Ok(connections)) => {
                    self.connecting.remove(&node);
                    self.hand_out(node, connections)?;
                    // More clients may have come to need this broker in the meantime.
                    self.start_connecting(node)?;
                }
                Some(Err(_)) => {
                    self.connecting.remove(&node);
                    self.tally.lose_broker(node, now_ns);
                }
                None if pending.take_overdue(now_ns) => self.tally.lose_broker(node, now_ns),
                None => {}
            }
        }
        Ok(())
    }
}
