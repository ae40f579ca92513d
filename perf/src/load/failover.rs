//! When partitions lose their leader under load: the load goes on where it can, and follows them.

use std::time::Duration;

use super::LoadError;
use super::event_loop::EventLoop;
use super::leaders::MetadataRefresh;
use super::outcome::Failover;

/// How long no broker at all may answer before the run ends.
const SILENCE_MAX: Duration = Duration::from_secs(30);

impl EventLoop<'_> {
    /// Takes note of leaders that are gone, and of new ones as soon as they are known.
    pub(super) fn find_leaders(&mut self, now_ns: u64) -> Result<(), LoadError> {
        for (partition, node) in self.tally.strays.drain(..) {
            self.run.leaders.lose(partition, node);
        }
        let since_ns = *self.missing_since_ns.get_or_insert(now_ns);
        if let Some(found) = self.scout.as_ref().and_then(MetadataRefresh::back) {
            self.scout = None;
            match found {
                Ok(view) => {
                    self.run.leaders.learn(&view, now_ns);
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
        } else if self.scout.is_none() {
            self.scout =
                Some(MetadataRefresh::send(&self.run.plan.topic, &self.run.plan.access, &self.run.leaders)?);
        }
        Ok(())
    }

    /// Connects clients to leaders that are new to them. With several brokers one that takes no connection leads no more.
    pub(super) fn reconnect(&mut self) -> Result<(), LoadError> {
        let connected = self.connect_leaders();
        if connected.is_ok() || !self.run.leaders.are_several() {
            return connected;
        }
        for node in 0..self.run.leaders.nodes() {
            let reached = self.producers.iter().all(|producer| producer.way.is_connected(node))
                && self.consumers.iter().all(|consumer| consumer.is_connected(node));
            if !reached {
                self.tally
                    .strays
                    .extend(self.run.leaders.led(node).iter().map(|partition| (*partition, node)));
            }
        }
        Ok(())
    }

    /// What came of it; `None` if every partition kept its leader. `lost` is what the last reading of everything missed.
    pub(super) fn failover(&self, lost: Option<u64>) -> Option<Failover> {
        let partitions = self.run.leaders.changed();
        let longest = self.tally.waits.values().max().copied().unwrap_or(0);
        (partitions > 0).then(|| Failover { partitions, pause: Duration::from_nanos(longest), lost })
    }
}
