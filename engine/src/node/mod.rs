//! One broker: everything between its sockets and its disk.
//!
//! A [`Core`] owns the partitions, coordinators and connections of one thread. Cores communicate by message. A core
//! reaches tasks, clocks and threads through [`base::io::Runtime`], files through [`base::io::Disk`], and each client
//! through its [`Outbox`].
//!
//! # Modules
//!
//! | Module | Purpose |
//! |---|---|
//! | `context` | The state and services that all components use, including messages to other cores and brokers |
//! | `client` | Client connections and request handlers, including the Produce and Fetch paths |
//! | `replication` | Leading, following, repairing and moving the local replicas |
//! | `control` | The metadata quorum, the controller and the liveness of brokers |
//! | `coordination` | Consumer groups, share groups and transactions |
//! | `tiering` | Uploads to the bucket, and reads from it |
//! | `core`, `start` | Constructing the components; startup and shutdown |
//! | `dispatch` | Routes messages from other cores and brokers to the components |
//! | `commits`, `apply_image` | Notify the components of journal commits and of new metadata |
//! | `topic_logs` | Collects the log statistics of each topic from the components |
//!
//! Each component keeps its state private to its folder, and calls only those that `core` constructs before it. Two traits
//! carry events up to `Core`: `MetadataListener` for committed metadata, and `DirectConnectionHandler` for metadata copies.
//!
//! # A replicated produce
//!
//! 1. `client/requests/records/produce` validates the batch, and `ReplicaManager::append_produced` appends it to the shard.
//! 2. `ReplicaManager::acknowledge` delays the response in the `Purgatory`.
//! 3. While the journal writes the batch, `ReplicaManager::drive_replication` streams it out through `PeerRpc`.
//! 4. On each follower, `dispatch` passes it to `Follower::handle_replicate_request`, which appends it.
//! 5. After the follower's journal commit, `commits` calls `Follower::send_durable_responses`.
//! 6. `ReplicaManager::handle_replicate_response` raises the high watermark once the whole ISR has the batch.
//! 7. `commits` calls `Purgatory::complete_ready_produces`, which responds to the producer.
//!
//! # Invariants
//!
//! - Only a core's own thread accesses its state.
//! - Messages from one core to another are handled in the order sent, and appends keep their relative order.
//! - A lent buffer stays alive until the borrowing core releases it.
//! - An acknowledgement is sent only once its durability guarantee holds. See `client::purgatory`.

mod apply_image;
mod client;
mod commits;
mod context;
mod control;
mod coordination;
mod core;
mod dispatch;
mod replication;
mod start;
mod tiering;
mod topic_logs;

pub use ::tiering::{BucketStats, TieringSizes};
pub use client::connection::buffers::{Buffers, RECEIVE_BYTES_MIN};
pub use client::connection::client::{
    AuthenticatedClient, Client, FrameOutcome, MigratingConnection, Service,
};
pub use client::connection::copy_budget::CopyBudget;
pub use client::connection::copy_grant::CopyGrant;
pub use client::connection::inbox::{Inbox, InboxSocket};
pub use client::connection::leases::{LeaseBudget, LeaseGuard, ReadMemoryPressure, ResponseLeases};
pub use client::connection::memory_share::{Contention, ContentionProbe};
pub use client::connection::outbox::{Outbox, ResponseSlot};
pub use client::connection::piece::RecordBytes;
pub use client::connection::reply::Reply;
pub use client::connection::slots::ConnectionSlot;
pub use client::connection::socket::OutboxSocket;
pub use client::connection::timeouts::{
    ConnectionStatus, ConnectionTimeout, ConnectionWait, ConnectionWatchdog, TIMEOUT_CHECK_INTERVAL,
    TimeoutSettings, TransferProgress,
};
pub use client::purgatory::state::Purgatory;
pub use client::requests::handler::RequestHandler;
pub use context::catalog::{Catalog, OFFSETS_TOPIC, TopicEntry};
pub use context::client_security::ClientSecurity;
pub use context::core_context::CoreContext;
pub use context::directory_status::DirectoryStatus;
pub use context::heartbeats::{HungShardDetector, SHARD_HEARTBEAT_INTERVAL};
pub use context::last_write::LastWrite;
pub use context::limits;
pub use context::log_dirs::{LogDir, LogDirFailure, LogDirs};
pub use context::mailbox::message::CoreMessage;
pub use context::measure::counters::{CloseReason, Counter, Counters};
pub use context::measure::refusal::RefusalCause;
pub use context::measure::snapshot::{HistogramSnapshot, HistogramSnapshots};
pub use context::measure::stages::{Histograms, ResponseTiming, Stage, StageClocks};
pub use context::measure::topic_traffic::ClientTraffic;
pub use context::peers::queues::{PeerMessage, PeerRpc, PeerSetup};
pub use context::peers::rpc_message::RpcMessage;
pub use context::peers::startup_status::StartupStatus;
pub use context::process::{CoreDirect, Node};
pub use control::bootstrap::membership::MembershipError;
pub use control::bootstrap::quorum_recovery::request_quorum_recovery;
pub use control::bootstrap::voter_probe::{VoterProbe, VoterRunning};
pub use control::liveness::membership_fault::MembershipFault;
pub use control::quorum::client::QuorumClient;
pub use control::quorum::error::ControlError;
pub use control::status::StatusExchange;
pub use coordination::groups::lag::LagTimestampCache;
pub use coordination::groups::lag_report::{CommitLag, GroupLag, TopicLag};
pub use coordination::groups::members::GroupMember;
pub use coordination::groups::run::Groups;
pub use coordination::share_fetch_sessions::ShareFetchSessions;
pub use core::Core;
pub use replication::moves::state::PartitionMover;
pub use replication::replicas::counts::PartitionCounts;
pub use replication::replicas::state::ReplicaManager;
pub use start::boot::Booted;
pub use start::boot_error::BootError;
pub use start::core_args::{CoreArgs, CoreSeed};
pub use start::lifecycle::{CoreError, open_core};
pub use start::sequence::{ClusterArgs, StartupError, boot_broker, start_cores};
pub use start::setup::{CoreSizes, Setup, space_limits};
pub use tiering::log_manager::state::RemoteLogManager;
pub use tiering::log_manager::status::{TieringStatus, UploadLag};
pub use topic_logs::{TierStats, TopicLogs};
