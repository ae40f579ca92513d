//! One broker: everything between its sockets and its disk.
//!
//! A [`Core`] owns the partitions, coordinators and connections of one thread. Cores communicate by message. A core
//! reaches tasks, clocks and threads through [`crate::io::Runtime`], files through [`crate::io::Disk`], and each client
//! through its [`Outbox`].
//!
//! | module | responsibility |
//! |---|---|
//! | `start` | startup, background tasks and shutdown |
//! | `requests` | one file per API key: decode, route, await, encode |
//! | `purgatory` | delayed produce and fetch requests |
//! | `reads` | reading records for fetches |
//! | `coordinators` | hosting coordinator state machines on internal topic partitions |
//! | `groups`, `transactions` | the group and transaction coordinators |
//! | `clients` | authentication and quota state shared by all cores |
//! | `audit_topic` | writing audit events to a topic |
//! | `control`, `changes`, `requested_change` | deciding, committing and applying metadata changes |
//! | `core`, `process` | per-core state and broker-wide state |
//! | `cluster` | bootstrap, the metadata quorum, broker liveness and leader elections |
//! | `moves` | moving partitions between cores and brokers |
//! | `catalog`, `view` | topics with effective settings; the nodes advertised on a listener |
//! | `replicas` | replication between leaders and followers |
//! | `mailbox` | cross-core messages |
//! | `peers` | inter-broker connections |
//! | `connection` | response ordering and memory of client connections |
//! | `sessions` | fetch sessions (KIP-227) |
//! | `turns`, `limits` | scheduling primitives and fixed limits |
//! | `measure`, `topic_logs`, `directory_status` | data for the metrics and admin pages |
//!
//! Invariants:
//! - Only a core's own thread accesses its state.
//! - Messages from one core to another are handled in the order sent, and appends keep their relative order.
//! - A lent buffer stays alive until the borrowing core releases it.
//! - An acknowledgement is sent only once its durability guarantee holds. See `purgatory`.

mod audit_topic;
mod catalog;
mod changes;
mod clients;
mod cluster;
mod connection;
mod control;
mod coordinators;
mod core;
mod directory_status;
mod groups;
pub mod limits;
mod mailbox;
mod measure;
mod moves;
mod peers;
mod process;
mod purgatory;
mod reads;
mod replicas;
mod requested_change;
mod requests;
mod sessions;
mod start;
mod topic_logs;
mod transactions;
mod turns;
mod view;

pub use catalog::{Catalog, OFFSETS_TOPIC, TopicEntry};
pub use clients::ClientSecurity;
pub use cluster::bootstrap::{Membership, MembershipError, find_cluster};
pub use cluster::rpc_message::RpcMessage;
pub use connection::buffers::{Buffers, RECEIVE_BYTES_MIN, RECEIVE_BYTES_SMALL, ReceiveWaiter};
pub use connection::client::{Client, ClientIdentity, FrameOutcome, MigratingConnection, Service};
pub use connection::leases::{LeaseBudget, LeaseGuard, ReadMemoryPressure, ResponseLeases};
pub use connection::outbox::{Outbox, OutboxSocket, ResponseSlot};
pub use connection::piece::RecordBytes;
pub use connection::reply::Reply;
pub use control::{ControlError, QuorumControl};
pub use core::Core;
pub use directory_status::DirectoryStatus;
pub use groups::lag::{CommitLag, GroupLag, LagTimestampCache};
pub use mailbox::message::CoreMessage;
pub use measure::counters::{CloseReason, Counter, Counters};
pub use measure::stages::{Histograms, ResponseTiming, Stage, StageClocks};
pub use peers::queues::{PeerMessage, PeerSetup, Peers};
pub use process::{CoreDirect, Node};
pub use replicas::counts::PartitionCounts;
pub use requests::handler::RequestHandler;
pub use start::boot::{BootError, Booted, boot};
pub use start::core_args::CoreArgs;
pub use start::lifecycle::{CoreError, open_core};
pub use start::setup::{CoreSizes, Setup, space_limits};
pub use topic_logs::TopicLogs;
pub use turns::last_write::LastWrite;
