//! Partition replication logic without I/O: the leader's state machine and the messages between replicas.
//! `node/replicas` connects them to the log and the network.
//!
//! | file | responsibility |
//! |---|---|
//! | `leader_state` | the next request for each follower, and the high watermark |
//! | `isr` | which ISR the leader proposes |
//! | `leader_acks`, `ack_backlog` | the `acks=1` records that followers lack, and the limit on them |
//! | `high_watermarks` | the message that announces high watermarks between requests |
//! | `follower_state` | the leader's view of one follower |
//! | `messages` | the replication request and response, and their encoding |
//! | `continuity` | whether a follower can append the leader's batches, or must discard its log first |
//! | `request_builder` | builds a replication request, without copying batches where possible |
//! | `repair_messages` | the messages that fetch a corrupt range from another replica |
//! | `verification` | the messages that find an intact replica to rebuild from |
//! | `repair_tracker` | when repair in place has stalled, and which peers lack a corrupt range |
//!
//! Invariants: the high watermark never decreases, and never advances past the durable end of a replica that is in the
//! ISR or joining it. A replica joins the ISR only when it has every record below the high watermark.

mod ack_backlog;
mod continuity;
mod follower_state;
mod high_watermarks;
mod isr;
mod leader_acks;
mod leader_state;
mod messages;
mod repair_messages;
mod repair_tracker;
mod request_builder;
#[cfg(test)]
mod tests;
mod verification;

pub use ack_backlog::AckBacklogs;
pub use continuity::Continuity;
pub use high_watermarks::HighWatermarkList;
pub use isr::Fitness;
pub use leader_state::{LeaderState, MissingRecords, ReplicatePlan};
pub use messages::{
    ENTRY_HEADER_BYTES_MAX, LeaderProducers, ReplicateMode, ReplicatePartition, ReplicatePartitionResponse,
    ReplicateRequest, ReplicateResponse, ReplicateResult,
};
pub use messages::{OFFSET_MAX, put_key, take_key, take_offset};
pub use repair_messages::{RepairRequest, RepairResponse};
pub use repair_tracker::RepairTracker;
pub use request_builder::{LentBuffers, ReplicateRequestBuilder, ReplicatedBytes};
pub use verification::{LogCondition, VerifyLogRequest, VerifyLogResponse};
