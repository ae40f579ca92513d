//! Clusters of whole simulated brokers, a script each. They run by name only: `cargo test --workspace --test clusters`.

#[path = "../it/allocator.rs"]
mod allocator;
mod clients;
mod cluster;
mod cluster_acls;
mod compaction;
mod corruption;
mod dead_letters;
mod directory_failures;
mod directory_moves;
mod failure_detection;
mod follower_reads;
mod identity;
mod join;
mod lanes;
mod metadata_faults;
mod monitoring;
mod planted_bugs;
mod reassign;
mod relaxed_transactions;
mod replication;
mod roles;
mod shard_costs;
mod shard_requests;
mod share_admin;
mod share_client;
mod share_fetch;
mod short_logs;
mod stale_coordinator;
mod streams_groups;
mod transactions;
mod txn_client;
mod unclean;
mod voters;
