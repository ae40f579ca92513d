//! Measurements of share groups.

use serde::{Deserialize, Serialize};

/// Delivery counts of all share consumers over the whole run, including the warm-up and the time after the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ShareStats {
    /// Deliveries, including repeated ones.
    pub delivered: u64,
    /// Deliveries with a delivery count above 1.
    pub redelivered: u64,
    /// Deliveries that a consumer released on purpose.
    pub released: u64,
    /// Deliveries whose acceptance the broker confirmed within the lock duration.
    pub accepted: u64,
    /// Deliveries whose acceptance failed, got no response or came after the lock duration.
    pub unconfirmed: u64,
    /// The highest delivery count.
    pub delivery_count_max: i16,
}

impl ShareStats {
    /// Adds the counts of another thread or worker.
    pub fn add(&mut self, other: &ShareStats) {
        self.delivered += other.delivered;
        self.redelivered += other.redelivered;
        self.released += other.released;
        self.accepted += other.accepted;
        self.unconfirmed += other.unconfirmed;
        self.delivery_count_max = self.delivery_count_max.max(other.delivery_count_max);
    }

    pub(crate) fn count_delivery(&mut self, delivery_count: i16) {
        self.delivered += 1;
        self.redelivered += u64::from(delivery_count > 1);
        self.delivery_count_max = self.delivery_count_max.max(delivery_count);
    }
}
