//! Brings the audit log to the first partition of `ringlog.audit.topic`, whichever broker leads it.
//!
//! No request waits for that. Events wait while the partition has no leader, as far as there is room; those on their way are lost with
//! the broker or the connection that has them. The log lines are the complete account.

use std::rc::Rc;
use std::time::Duration;

use super::cluster::word::Word;
use super::core::Core;
use super::requests::internal_topics::create_unless_there;
use crate::base::CoreId;
use crate::io::Runtime;
use crate::record::{BatchBuilder, Codec};
use crate::security::AuditEvent;

/// How often events leave.
const SENT_EVERY: Duration = Duration::from_millis(200);

impl<R: Runtime> Core<R> {
    /// Sends what this core's audit log says. It ends only with its job.
    pub(super) async fn feed_audit_topic(self: Rc<Self>, topic: String) {
        loop {
            self.runtime.beat(SENT_EVERY).await;
            let (events, dropped) = self.audit.take();
            self.counters.audit_events_dropped.add(dropped);
            while !events.is_empty() && !self.send_audit(&topic, &events).await {
                if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) {
                    tracing::warn!(
                        suppressed,
                        topic,
                        "events wait: ringlog.audit.topic cannot be created or written now"
                    );
                }
                self.runtime.sleep(SENT_EVERY).await;
            }
        }
    }

    async fn send_audit(self: &Rc<Self>, topic: &str, events: &[AuditEvent]) -> bool {
        if create_unless_there(self, topic).await.is_err() {
            return false;
        }
        let leader = self.catalog().topic(topic).and_then(|entry| entry.topic.partitions.first()?.leader);
        let Some(leader) = leader else { return false };
        if leader == self.node.id {
            return self.append_audit(events).await;
        }
        let word = Word::Audit(events.to_vec()).encode();
        self.call(CoreId(0), move |core| async move { core.peers.send(leader, word).is_ok() }).await
    }

    /// Takes the events of another broker. That one may know sooner that this one leads, or later that it does no more:
    /// then they go the way of this core's own.
    pub(super) async fn take_audit(self: Rc<Self>, events: Vec<AuditEvent>) {
        if !events.is_empty() && !self.append_audit(&events).await {
            events.into_iter().for_each(|event| self.audit.keep(event));
        }
    }

    async fn append_audit(self: &Rc<Self>, events: &[AuditEvent]) -> bool {
        let catalog = self.catalog();
        let entry = self.node.settings.security.audit_topic.as_ref().and_then(|topic| catalog.topic(topic));
        let first = entry.and_then(|entry| entry.topic.keyed().next());
        let Some((key, partition)) = first.filter(|(_, partition)| self.node.leads(partition)) else {
            return false;
        };
        let mut batch = BatchBuilder::new(Codec::None);
        events.iter().for_each(|event| batch.push(event.time_ms, None, Some(event.json.as_bytes()), &[]));
        let batch = batch.finish();
        let append =
            move |core: Rc<Core<R>>| async move { core.shard.append(core.now(), key, &batch).is_ok() };
        self.call(self.node.core_of(partition), append).await
    }
}
