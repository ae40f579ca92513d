//! Writes audit events to partition 0 of `ringlog.audit.topic`, forwarding them to its leader if necessary.
//!
//! Delivery is best effort and never delays a request. While the partition has no leader, events wait in a bounded
//! queue. Events in flight are lost if the broker or the connection fails, so only the broker's log output is complete.

use std::rc::Rc;
use std::time::Duration;

use base::CoreId;
use base::io::Runtime;
use base::record::{BatchBuilder, Codec};
use metadata::security::AuditEvent;

use super::requests::common::internal_topics::create_if_missing;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::core::Core;

/// How often queued events are sent.
const SEND_INTERVAL: Duration = Duration::from_millis(200);

impl<R: Runtime> Core<R> {
    /// Sends this core's audit events to the audit topic until the task is stopped.
    pub(in crate::node) async fn run_audit_writer(self: Rc<Self>, topic: String) {
        loop {
            self.runtime.sleep_until_tick(SEND_INTERVAL).await;
            let (events, dropped) = self.audit.take();
            self.counters.audit_events_dropped.add(dropped);
            while !events.is_empty() && !self.send_audit(&topic, &events).await {
                if let Some(suppressed) = self.context.log_limiter.admit(self.monotonic()) {
                    tracing::warn!(
                        suppressed,
                        topic,
                        "failed to create or write ringlog.audit.topic; queueing audit events and retrying"
                    );
                }
                self.runtime.sleep(SEND_INTERVAL).await;
            }
        }
    }

    async fn send_audit(self: &Rc<Self>, topic: &str, events: &[AuditEvent]) -> bool {
        if create_if_missing(self, topic).await.is_err() {
            return false;
        }
        let leader = self.catalog().topic(topic).and_then(|entry| entry.topic.partitions.first()?.leader);
        let Some(leader) = leader else { return false };
        if leader == self.node.id {
            return self.append_audit(events).await;
        }
        let message = RpcMessage::Audit(events.to_vec()).encode();
        self.call(
            CoreId(0),
            move |core| async move { core.peers.send_to((leader, CoreId(0)), message).is_ok() },
        )
        .await
    }

    /// Appends audit events forwarded by another broker. The two brokers may disagree about the leader, so events that
    /// cannot be appended here join this core's own queue.
    pub(in crate::node) async fn handle_audit_events(self: Rc<Self>, events: Vec<AuditEvent>) {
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
