//! Kafka's API, one file per key: decode, route, await, encode.
//!
//! | file | decides |
//! |---|---|
//! | `handler`, `served` | which request goes to which file; what ApiVersions names |
//! | `call` | one request, where its answer goes, and why it may close its connection |
//! | `produce`, `produce_check`, `produce_remote`, `produce_told` | the hot path in; what a batch must pass; the part of it that other cores do; what the answer says of it |
//! | `produce_refused` | the answer to one that is too large to be received |
//! | `fetch`, `fetch_plan`, `fetch_session`, `fetch_footing`, `fetch_reader`, `fetch_answer` | the hot path out: whether it waits, what it reads, from which replica, what it is told |
//! | `errors` | the engine's refusals as Kafka's codes |
//! | `group`, `transaction` | what the group APIs share, and those of transactions |
//! | `internal_topics` | the topics that the broker writes itself, created on first need |
//! | `home` | the core that a reader belongs to |
//! | `named` | the partitions that a request names |
//! | `operations` | what there is to do with a topic, a group, the cluster |
//! | `gate`, `permit`, `throttle` | who is heard at all; what a client may do; how long it rests that took too much |
//! | `raft_voters` | what the APIs share that have others vote on the metadata |
//! | `acl`, `quota_entity`, `delegation` | what the APIs of ACLs share, those of quotas, and those of delegation tokens |
//! | `config_resource` | what the config APIs share |
//! | the rest | one file per API |
//!
//! Invariants: a handler asks `permit` before it looks at what a request names; Produce appends in arrival order before the next request is looked at; an answer to acks
//! 1 or all leaves after its tickets are durable; acks 0 is never answered, and closes on an error; a
//! Produce is never answered with UNKNOWN_SERVER_ERROR, which clients take for the loss of a sequence.

mod acl;
pub(crate) mod add_offsets_to_txn;
pub(crate) mod add_partitions_to_txn;
pub(crate) mod add_raft_voter;
pub(crate) mod alter_client_quotas;
pub(crate) mod alter_configs;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod alter_user_scram_credentials;
pub(crate) mod api_versions;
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
pub(crate) mod describe_topic_partitions;
pub(crate) mod describe_transactions;
pub(crate) mod describe_user_scram_credentials;
pub(crate) mod elect_leaders;
pub(crate) mod end_txn;
pub(crate) mod errors;
pub(crate) mod expire_delegation_token;
pub(crate) mod fetch;
pub(crate) mod fetch_answer;
pub(crate) mod fetch_footing;
pub(crate) mod fetch_plan;
pub(crate) mod fetch_reader;
pub(crate) mod fetch_session;
pub(crate) mod find_coordinator;
pub(crate) mod gate;
pub(crate) mod group;
pub(crate) mod handler;
pub(crate) mod heartbeat;
pub(crate) mod home;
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
pub(crate) mod named;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod operations;
pub(crate) mod permit;
pub(crate) mod produce;
pub(crate) mod produce_check;
pub(crate) mod produce_refused;
pub(crate) mod produce_remote;
pub(crate) mod produce_told;
mod quota_entity;
mod raft_voters;
pub(crate) mod remove_raft_voter;
pub(crate) mod renew_delegation_token;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
pub(crate) mod served;
pub(crate) mod sync_group;
pub(crate) mod throttle;
pub(crate) mod transaction;
pub(crate) mod txn_offset_commit;
pub(crate) mod unregister_broker;
pub(crate) mod update_features;
pub(crate) mod write_txn_markers;
