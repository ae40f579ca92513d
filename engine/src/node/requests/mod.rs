//! Kafka request handlers, one file per API key. A handler decodes its request, routes the work to the owning core,
//! awaits the result and encodes the response.
//!
//! | File | Responsibility |
//! |---|---|
//! | `handler`, `served` | dispatch by API key; the list of supported APIs |
//! | `call` | the request context, connection state, and errors that close a connection |
//! | `produce`, `produce_check` | the produce path; batch validation and recompression |
//! | `produce_remote` | appends on other cores; response timestamps and latency stages |
//! | `produce_oversized` | the response to a Produce request that is too large to receive |
//! | `fetch`, `fetch_resolve`, `fetch_response` | the fetch path; resolving its partitions; response encoding |
//! | `fetch_session` | fetch sessions |
//! | `fetch_reader` | rack-aware replica selection |
//! | `share_request`, `share_connection` | code shared by ShareFetch and ShareAcknowledge; their connection state |
//! | `affinity` | migrating a consumer's connection to the core that owns its partitions |
//! | `auth_gate`, `permit`, `throttle` | enforcing authentication, authorization and quotas |
//! | `internal_topics` | creating internal topics on first use |
//! | `partition_lookup` | resolving the partitions in a request |
//! | `operations` | the authorized-operations bit fields |
//! | `group`, `config_resource` | code shared by the group and config APIs |
//! | `acl`, `quota_entity`, `delegation`, `raft_voters` | code shared by the ACL, quota, token and voter APIs |
//! | all other files | one API each |
//!
//! Invariants:
//!
//! - A handler authorizes a resource through `permit` before accessing it.
//! - Produce appends batches in arrival order, before the connection's next request is processed.
//! - The response to acks=1 or acks=all is sent only after the request's journal tickets are durable.
//! - A Produce with acks=0 gets no response. If it fails, the connection is closed.
//! - Produce never returns UNKNOWN_SERVER_ERROR, which clients treat as a lost sequence number.

mod acl;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod add_raft_voter;
pub(crate) mod affinity;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_share_group_offsets;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
pub(crate) mod auth_gate;
pub(crate) mod call;
pub(crate) mod config_resource;
pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod create_acls;
pub(crate) mod create_delegation_token;
pub(crate) mod create_partitions;
pub(crate) mod create_topics;
mod delegation;
pub(crate) mod delete_acls;
pub(crate) mod delete_groups;
pub(crate) mod delete_records;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod delete_topics;
pub(crate) mod describe_acls;
pub(crate) mod describe_client_quotas;
pub(crate) mod describe_cluster;
pub(crate) mod describe_configs;
pub(crate) mod describe_delegation_token;
pub(crate) mod describe_groups;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_producers;
pub(crate) mod describe_quorum;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod end_txn;
pub(crate) mod expire_delegation_token;
pub(crate) mod fetch;
pub(crate) mod fetch_reader;
pub(crate) mod fetch_resolve;
pub(crate) mod fetch_response;
pub(crate) mod fetch_session;
pub(crate) mod find_coordinator;
pub(crate) mod group;
pub(crate) mod handler;
pub(crate) mod heartbeat;
pub(crate) mod incremental_alter_configs;
pub(crate) mod init_producer_id;
pub(crate) mod internal_topics;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_config_resources;
pub(crate) mod list_groups;
pub(crate) mod list_offsets;
pub(crate) mod list_partition_reassignments;
pub(crate) mod list_transactions;
pub(crate) mod metadata;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod operations;
pub(crate) mod partition_lookup;
pub(crate) mod permit;
pub(crate) mod produce;
pub(crate) mod produce_check;
pub(crate) mod produce_oversized;
pub(crate) mod produce_remote;
mod quota_entity;
mod raft_voters;
pub(crate) mod remove_raft_voter;
pub(crate) mod renew_delegation_token;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod served;
mod share_acknowledge;
mod share_connection;
mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
mod share_request;
mod streams_group_describe;
mod streams_group_heartbeat;
pub(crate) mod sync_group;
pub(crate) mod telemetry;
pub(crate) mod throttle;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
pub(crate) mod write_txn_markers;
