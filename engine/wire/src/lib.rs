//! Encoding and decoding of the Kafka protocol, for both brokers and clients.
//!
//! | Module | Purpose |
//! |---|---|
//! | `codec` | primitive types, `Reader`, `Writer` and the `message!` macro |
//! | `api` | requests and responses, one file per API key |
//! | `error_code` | Kafka's error codes |
//! | `header` | request and response headers |
//! | `stored` | the record formats of internal topics |
//!
//! The crate is stateless, performs no I/O and treats record batches as opaque bytes.
//!
//! Invariants:
//! - A decoder never panics, and allocates at most a constant multiple of the remaining input.
//! - Produce and Fetch messages are lazy views of the frame, so decoding them allocates nothing.
//! - Record bytes are never copied. The encoder leaves a *splice*, a gap of known length, which the sender fills
//!   using `writev`.
//!
//! ```
//! use wire::{metadata, Message, Reader, Writer};
//!
//! let mut w = Writer::new();
//! metadata::Request { topics: None, ..Default::default() }.encode(12, &mut w);
//! let request = metadata::Request::decode(12, &mut Reader::new(w.head())).unwrap();
//! assert_eq!(request.topics, None);
//! ```

#[macro_use]
pub mod codec;
mod api;
mod error_code;
mod header;
#[cfg(feature = "sample")]
pub mod sample;
pub mod stored;

pub use api::{ApiKey, LeaderIdAndEpoch, NodeEndpoint, VersionRange};
pub use api::{
    add_offsets_to_txn, add_partitions_to_txn, add_raft_voter, alter_client_quotas, alter_configs,
    alter_partition_reassignments, alter_replica_log_dirs, alter_share_group_offsets,
    alter_user_scram_credentials, api_versions, consumer_group_describe, consumer_group_heartbeat,
    create_acls, create_delegation_token, create_partitions, create_topics, delete_acls, delete_groups,
    delete_records, delete_share_group_offsets, delete_topics, describe_acls, describe_client_quotas,
    describe_cluster, describe_configs, describe_delegation_token, describe_groups, describe_log_dirs,
    describe_producers, describe_quorum, describe_share_group_offsets, describe_topic_partitions,
    describe_transactions, describe_user_scram_credentials, elect_leaders, end_txn, expire_delegation_token,
    fetch, find_coordinator, get_telemetry_subscriptions, heartbeat, incremental_alter_configs,
    init_producer_id, join_group, leave_group, list_config_resources, list_groups, list_offsets,
    list_partition_reassignments, list_transactions, metadata, offset_commit, offset_delete, offset_fetch,
    offset_for_leader_epoch, produce, push_telemetry, remove_raft_voter, renew_delegation_token,
    sasl_authenticate, sasl_handshake, share_acknowledge, share_fetch, share_group_describe,
    share_group_heartbeat, streams_group_describe, streams_group_heartbeat, sync_group, txn_offset_commit,
    unregister_broker, unregister_controller, update_features, write_txn_markers,
};
pub use codec::{DecodeError, List, ListIter, Message, Reader, Records, Segment, Splice, Writer};
pub use error_code::ErrorCode;
pub use header::{RequestHeader, ResponseHeader};
