//! The effective settings of a run's topics, as the brokers describe them.

use serde::{Deserialize, Serialize};

use crate::run::data::{Acks, DurabilityMode};

/// The topic settings that determine the durability of an acknowledgement. If topics differ, each field has the least
/// durable value. A field is `None` if the broker did not report it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDurability {
    /// The number of replicas of a partition.
    pub replication_factor: Option<i64>,
    /// `min.insync.replicas`.
    pub min_insync_replicas: Option<i64>,
    /// `flush.messages`.
    pub flush_messages: Option<i64>,
    /// `flush.ms`.
    pub flush_ms: Option<i64>,
    /// Redpanda's `write.caching`.
    pub write_caching: Option<bool>,
}

impl TopicDurability {
    /// Derives the durability mode from the topic settings. Without `flush.messages` or `write.caching` it is unknown,
    /// because brokers that lack those settings have their own flush rules.
    pub fn mode(&self, acks: Acks, is_ringlog: bool) -> DurabilityMode {
        let flush_ms = self.flush_ms.unwrap_or(i64::MAX);
        if let Some(is_caching) = self.write_caching {
            // Redpanda never flushes by count, and waits for a flush only with `acks=all`.
            return if !is_caching && acks == Acks::All {
                DurabilityMode::Flushed { acks }
            } else {
                DurabilityMode::Relaxed { acks, flush_messages: i64::MAX, flush_ms }
            };
        }

        // `flush.ms=0` means a flush before the acknowledgement only in Ringlog. Kafka applies `flush.ms` in a
        // background task.
        match self.flush_messages {
            Some(1) => DurabilityMode::Flushed { acks },
            Some(_) if is_ringlog && flush_ms == 0 => DurabilityMode::Flushed { acks },
            Some(flush_messages @ 2..) => DurabilityMode::Relaxed { acks, flush_messages, flush_ms },
            _ => DurabilityMode::Unknown { acks },
        }
    }

    /// The name and displayed value of each setting.
    pub fn rows(&self) -> [(&'static str, String); 4] {
        let text = |value| match value {
            None => "unknown".to_string(),
            Some(i64::MAX) => "never".to_string(),
            Some(number) => number.to_string(),
        };
        let flush_rule = match self.write_caching {
            Some(is_caching) => ("write.caching", is_caching.to_string()),
            None => ("flush.messages", text(self.flush_messages)),
        };
        [
            ("replication factor", text(self.replication_factor)),
            ("min.insync.replicas", text(self.min_insync_replicas)),
            flush_rule,
            ("flush.ms", text(self.flush_ms)),
        ]
    }
}
