//! What a report says about the brokers under test. Each file has the data of one section.

pub mod attribution;
pub mod backlog;
pub mod cluster;
pub mod container;
pub mod iops;
pub mod observed;
pub mod placement;
pub mod profile;
pub mod remote;
pub mod replicas;
pub mod sent_bytes;
pub mod shards;
pub mod stages;
pub mod topic;
pub mod warm_up;
