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
mod iso_duration;
mod layers;
mod listener;
mod liveness;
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
pub mod topic;
mod topic_defs;
mod transaction;

pub use alter::AlterOp;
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
pub use topic::{Cleanup, TopicSettings};
pub use transaction::TransactionSettings;

/// The largest batch that can be appended, in bytes. `max.message.bytes` may say more, as in Kafka, and then counts as
/// this: one frame of the journal must hold a batch, and each core's memory a few.
pub const BATCH_BYTES_MAX: u32 = 128 * 1024 * 1024;

/// A batch of a compacted topic inflates to at most this, in bytes: its keys are read when it comes and
/// again whenever it is compacted, and each time all of it is in memory.
pub const INFLATED_BYTES_MAX: usize = BATCH_BYTES_MAX as usize;

/// Any other batch inflates to at most this, in bytes. It passes through a window when it is looked into, so that memory
/// is no reason for a limit; time is, and that clients inflate a batch in one piece: some take 2 GiB, none more.
pub const PLAIN_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The longest value of a setting, in bytes. Longer ones would make metadata records unbounded.
pub const VALUE_BYTES_MAX: usize = 16 * 1024;
