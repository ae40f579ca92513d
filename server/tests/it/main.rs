//! Integration tests with an in-process broker and a minimal Kafka client. They form one binary, with one module per
//! subject.

mod administration;
mod cluster_operations;
mod compaction;
mod compression;
mod configs;
mod connection_migration;
mod connections;
mod consumer_groups;
mod core_direct;
mod corrupt_segments;
mod fetch_fairness;
mod fetch_sessions;
#[path = "../harness/mod.rs"]
mod harness;
mod hostile_batches;
mod hostile_frames;
mod metrics_reference;
mod own_certificates;
mod pages;
mod peers;
mod produce_fetch;
mod security_settings;
mod segment_roll;
mod semantics;
mod settings_files;
mod slow_readers;
mod sockets;
mod start_stop;
mod telemetry;
mod tiering;
mod timestamps;
mod topic_administration;
mod transactions;
mod zero_copy;
