//! Keeps durable topics off a broker whose log directory cannot keep a flush.

use super::broker::BrokerSettings;
use super::def::ConfigError;
use super::topic::TopicSettings;

impl BrokerSettings {
    /// Returns whether this broker can flush a topic's records as the topic's settings promise.
    #[must_use]
    #[inline]
    pub fn can_honor_durability(&self, topic: &TopicSettings) -> bool {
        self.volatile_dir.is_none() || topic.is_relaxed()
    }

    /// Like [`BrokerSettings::can_honor_durability`], with an error that names the remedies.
    ///
    /// # Errors
    /// If the topic is durable, and a log directory cannot keep a flush.
    pub fn check_durability(&self, topic: &TopicSettings) -> Result<(), ConfigError> {
        let Some(dir) = self.volatile_dir.as_ref().filter(|_| !self.can_honor_durability(topic)) else {
            return Ok(());
        };

        let (name, value) = if topic.flush_ms == 0 { ("flush.ms", "0") } else { ("flush.messages", "1") };
        let reason = format!(
            "the log directory {dir} of broker {} cannot keep a flush; use a relaxed topic, move the directory to a \
             disk that can, or start the broker with disk.allow_volatile=true",
            self.node_id.0
        );
        Err(ConfigError::new(name, value, reason))
    }
}
