//! Settings of transactions.

use std::time::Duration;

/// The transaction coordinator's settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionSettings {
    /// `transaction.max.timeout.ms`, at least 1.
    pub timeout_ms_max: i32,
    /// `transactional.id.expiration.ms`: how long an unused transactional ID is retained.
    pub id_expiration: Duration,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`, at least 1.
    pub expiration_check_interval: Duration,
    /// `transaction.partition.verification.enable`.
    pub verifies_partitions: bool,
    /// `transaction.state.log.num.partitions`.
    pub state_partitions: i32,
    /// `transaction.state.log.replication.factor`, at least 1. It is not yet capped at the number of live brokers.
    pub state_replication: i16,
    /// `transaction.state.log.min.isr`, at least 1.
    pub state_min_isr: i16,
    /// `transaction.state.log.segment.bytes`.
    pub state_segment_bytes: i32,
}

impl Default for TransactionSettings {
    fn default() -> TransactionSettings {
        TransactionSettings {
            timeout_ms_max: 900_000,
            id_expiration: Duration::from_secs(7 * 24 * 3600),
            expiration_check_interval: Duration::from_secs(3600),
            verifies_partitions: true,
            state_partitions: 50,
            state_replication: 3,
            state_min_isr: 2,
            state_segment_bytes: 100 << 20,
        }
    }
}
