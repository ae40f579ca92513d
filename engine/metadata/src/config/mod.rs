//! Broker, topic and group settings, under Kafka's names.
//!
//! A [`Def`] holds a setting's name, type, range, default and description. Parsing, DescribeConfigs,
//! validation of changes, `--list-settings` and the reference page all use the same tables ([`topic::DEFS`],
//! [`broker::defs`], [`group_overrides::DEFS`]), so they cannot disagree.
//!
//! - [`topic`] resolves topic overrides into [`TopicSettings`].
//! - [`broker`] resolves the broker's configuration into [`BrokerSettings`].
//! - [`group_overrides`] resolves consumer group overrides into [`GroupOverrides`].
//! - [`client_metrics`] parses client metrics subscriptions.
//!
//! Invariants:
//! - An unknown name is rejected with a suggestion, except where newer clients and tools may legitimately send
//!   one (see [`broker::BrokerSettings::alter`]).
//! - An unsupported setting that would be unsafe to ignore, such as a policy plug-in, is rejected with the
//!   reason.
//! - Every stored value has been validated against its definition.

mod alter;
mod backlog;
pub mod broker;
mod broker_defs;
mod cleaner;
pub mod client_metrics;
mod connection_limits;
mod def;
mod describe;
pub mod docs;
pub mod exposure;
mod group;
mod group_defs;
pub mod group_overrides;
mod ignored_defs;
mod inherit;
mod interbroker_security;
pub mod iso_duration;
mod layers;
mod listener;
mod liveness;
mod misspelling;
mod peers;
mod plugin_defs;
mod ringlog_defs;
mod roles;
mod security;
mod security_defs;
mod security_values;
mod share;
mod share_defs;
mod store_reload;
mod streams;
mod suggest;
mod tables;
#[cfg(test)]
mod tests;
mod tiered_topic;
mod tiering;
mod tiering_defs;
pub mod topic;
mod topic_defs;
mod transaction;
mod volatile;

pub use alter::AlterOp;
pub use backlog::BacklogLimit;
pub use broker::BrokerSettings;
pub use cleaner::CleanerSettings;
pub use connection_limits::ListenerConnectionLimits;
pub use def::{ConfigError, Def, Kind, Support, ValueType};
pub use describe::{DescribedSetting, DescribedSynonym, Source};
pub use group::GroupOverrides;
pub use group::{Assignor, ConsumerGroupSettings, GroupSettings, Migration};
pub use layers::{Layer, Origin};
pub use listener::Listener;
pub use liveness::LivenessSettings;
pub use peers::{PeerSettings, address};
pub use roles::{MAINTENANCE, ProcessRoles};
pub use security::{
    DelegationSettings, KeySource, ListenerSecurity, Protocol, RedactedString, SecuritySettings, StoreSource,
    TlsSettings, TokenSettings,
};
pub use security_values::listener_protocol;
pub use share::{ShareGroupConfig, ShareOffsetReset, ShareSettings};
pub use streams::{StreamsGroupConfig, StreamsSettings};
pub use tiered_topic::TieredSettings;
pub use tiering::TieringSettings;
pub use topic::{Cleanup, TopicSettings};
pub use transaction::TransactionSettings;

/// The hard limit on a batch's size, in bytes. A larger `max.message.bytes` is accepted, as in Kafka, but is capped
/// at this value. A batch must fit in one journal frame, and each core's memory must hold several.
pub const BATCH_BYTES_MAX: u32 = 128 * 1024 * 1024;

/// The maximum decompressed size of a batch in a compacted topic, in bytes. Compaction holds the whole decompressed
/// batch in memory.
pub const INFLATED_BYTES_MAX: usize = BATCH_BYTES_MAX as usize;

/// The maximum decompressed size of a batch in any other topic, in bytes.
///
/// Validation streams the batch, so the broker's memory is not the constraint. The limit bounds CPU time, and
/// protects clients, which decompress a batch in one piece and cannot handle more than 2 GiB.
pub const PLAIN_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The maximum length of a setting's value, in bytes. It keeps metadata records bounded.
pub const VALUE_BYTES_MAX: usize = 16 * 1024;
