//! Follows leader changes under load, while partitions that kept their leader continue.

use std::time::Duration;

use super::LoadError;
use super::event_loop::EventLoop;
use super::leaders::MetadataRefresh;

/// The run ends when no broker has responded for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl EventLoop<'_> {
    /// Forgets failed leaders, and refreshes metadata until every partition has one again.
    pub(super) fn find_leaders(&mut self, now_ns: u64) -> Result<(), LoadError> {
        if !self.tally.strays.is_empty() {
            self.tally.strays.drain(..).for_each(|(partition, node)| self.run.leaders.lose(partition, node));
            self.tally.recorder.observe_leaders(&self.run.leaders, now_ns);
            self.wake_all();
        }
        let since_ns = *self.missing_since_ns.get_or_insert(now_ns);
        if let Some(found) = self.refresh.as_ref().and_then(MetadataRefresh::back) {
            self.refresh = None;
            match found {
                Ok(view) => {
                    self.run.leaders.learn(&view, now_ns);
                    self.tally.recorder.observe_leaders(&self.run.leaders, now_ns);
                    self.missing_since_ns = Some(now_ns);
                    self.reconnect()?;
                    self.producers.iter_mut().for_each(|producer| producer.way.resume(now_ns));
                }
                Err(e) if now_ns - since_ns > SILENCE_MAX.as_nanos() as u64 => return Err(e.into()),
                Err(_) => {}
            }
        }
        if !self.run.leaders.are_missing() {
            self.missing_since_ns = None;
        } else if self.refresh.is_none() {
            self.refresh =
                Some(MetadataRefresh::send(&self.run.topics, &self.run.plan.access, &self.run.leaders)?);
        }
        Ok(())
    }

    /// Opens missing connections. In a cluster, a broker that refuses them is treated as having lost its partitions.
    pub(super) fn reconnect(&mut self) -> Result<(), LoadError> {
        self.wake_all();
        for node in 0..self.run.leaders.nodes() {
            match self.connect_leader(node) {
                Err(_) if self.run.leaders.are_several() => {
                    self.tally
                        .strays
                        .extend(self.run.leaders.led(node).iter().map(|partition| (*partition, node)));
                }
                connected => connected?,
            }
        }
        Ok(())
    }
}
