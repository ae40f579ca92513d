//! Brokers, voters, features, elections, reassignments and log directories.
//!
//! `raft_voters` holds the code that the voter APIs share.

pub(crate) mod add_raft_voter;
pub(crate) mod alter_partition_reassignments;
pub(crate) mod alter_replica_log_dirs;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod describe_quorum;
pub(crate) mod elect_leaders;
pub(crate) mod list_partition_reassignments;
pub(crate) mod raft_voters;
pub(crate) mod remove_raft_voter;
pub(crate) mod unregister_broker;
pub(crate) mod unregister_controller;
pub(crate) mod update_features;
