//! One broker: everything between its sockets and its disk.
//!
//! A [`Core`] owns the partitions, coordinators and connections of one thread. Cores communicate by message. A core
//! reaches tasks, clocks and threads through [`base::io::Runtime`], files through [`base::io::Disk`], and each client
//! through its [`Outbox`].
//!
//! # Components
//!
//! `Core` constructs the components in this order. Each keeps its state private to its folder and calls only components
//! in earlier rows. Those marked * exist only on core 0.
//!
//! | module | component | responsibility |
//! |---|---|---|
//! | `context` | `CoreContext` | clocks, applied metadata, counters and cross-core calls |
//! | `peers` | `PeerRpc` | inter-broker connections, messages and request correlation |
//! | `status` | `StatusExchange` | status reports for the admin pages of other brokers |
//! | `quorum` | `MetadataQuorum`*, `QuorumClient` | Raft voter or observer; metadata changes |
//! | `admission` | `ProduceAdmission` | holding back produce requests while replication is congested |
//! | `purgatory` | `Purgatory` | delayed produce and fetch requests |
//! | `remote_reads` | `RemoteReads` | reading offsets below the local log start from the bucket |
//! | `repair` | `ReplicaRepair` | repairing and rebuilding replicas |
//! | `tiering` | `RemoteLogManager` | uploads, retention in both tiers, and deleting objects |
//! | `replicas` | `ReplicaManager` | replica roles, leader appends, replication streams and the ISR |
//! | `follower` | `Follower` | appending batches from leaders |
//! | `moves` | `PartitionMover` | moves between cores; removal of reassigned replicas |
//! | `fetch` | `FetchPlanner` | the byte budget and the reads of a fetch |
//! | `coordinators` | `CoordinatorRuntime` | coordinator state machines on internal topic partitions |
//! | `groups` | `Groups` | consumer groups |
//! | `share_state` | `ShareStateClient` | routing share state to group coordinators |
//! | `dead_letters` | `DeadLetterWriter` | the dead-letter topics of share groups |
//! | `share` | `ShareLeader` | record locks and acknowledgements of share groups |
//! | `transactions` | `MarkerWriter`, `Transactions` | transaction markers, routing and verification |
//! | `liveness` | `BrokerLiveness`* | registration, fencing, disk health and planned leader changes |
//! | `controller` | `ClusterController`* | leader elections, reassignments and the voter set |
//! | `start_counter` | `StartCounterWriter`* | advancing the counter that reveals stale log directories |
//!
//! The transactions' `CoordinatorRuntime` is created after the `MarkerWriter` that it calls. Two traits carry events up
//! to `Core`: `MetadataListener` for committed metadata, and `DirectConnectionHandler` for metadata copies.
//!
//! # Other modules
//!
//! | module | responsibility |
//! |---|---|
//! | `core`, `start`, `bootstrap` | construction, startup and shutdown; finding the cluster |
//! | `requests`, `errors` | one handler per API key; Kafka error codes |
//! | `dispatch` | routing messages from other cores and brokers to components |
//! | `commits`, `apply_image` | notifying components of journal commits and new metadata |
//! | `deleted_topics` | removing the files of deleted topics |
//! | `quarantine` | returning a quarantined replica and its coordinator to service |
//! | `replaced_leader` | giving up partitions before a slow disk has stored their leader change |
//! | `audit_topic`, `sessions` | writing audit events; fetch session ids (KIP-227) |
//! | `share_sessions` | the share sessions of the broker (KIP-932) |
//! | `partition_route` | the metadata that each batch needs, in compact form |
//! | `process`, `clients`, `last_write` | broker-wide state; authentication and quotas; idle detection |
//! | `set_aside_expiry` | counting set-aside records, and deleting those that are redundant |
//! | `log_dirs`, `keep_replicas` | the log directories and their cores; keeping replicas where their files are |
//! | `core_ownership` | keeping replicas on their cores until a move is ready |
//! | `catalog`, `view` | topics with effective settings; the nodes advertised on a listener |
//! | `last_heard` | when any core last heard from each broker |
//! | `successors` | the new leaders that this broker's metadata does not have yet |
//! | `held_partitions` | the partitions whose `acks=1` requests must wait |
//! | `mailbox`, `connection` | cross-core messages; response ordering and memory of client connections |
//! | `sync`, `limits` | locks and queues; fixed limits |
//! | `request_items` | bounding the working memory of request handlers |
//! | `measure`, `topic_logs`, `directory_status` | data for the metrics and admin pages |
//!
//! # A replicated produce
//!
//! 1. `requests/produce` validates the batch, and `ReplicaManager::append_produced` appends it to the shard.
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
//! - An acknowledgement is sent only once its durability guarantee holds. See `purgatory`.

mod admission;
mod apply_image;
mod audit_topic;
mod bootstrap;
mod catalog;
mod clients;
mod commits;
mod connection;
mod context;
mod controller;
mod coordinators;
mod core;
mod core_ownership;
mod dead_letters;
mod deleted_topics;
mod directory_status;
mod dispatch;
mod error_versions;
mod errors;
mod fetch;
mod follower;
mod groups;
mod held_partitions;
mod keep_replicas;
mod last_heard;
mod last_write;
pub mod limits;
mod liveness;
mod log_dirs;
mod mailbox;
mod measure;
mod moves;
mod partition_route;
mod peers;
mod process;
mod purgatory;
mod quarantine;
mod quorum;
mod remote_reads;
mod repair;
mod replaced_leader;
mod replicas;
mod request_items;
mod requests;
mod sessions;
mod set_aside_expiry;
mod share;
mod share_sessions;
mod share_state;
mod start;
mod start_counter;
mod status;
mod successors;
mod sync;
mod tiering;
mod topic_logs;
mod transactions;
mod view;

pub use ::tiering::{BucketStats, TieringSizes};
pub use bootstrap::membership::MembershipError;
pub use bootstrap::quorum_recovery::request_quorum_recovery;
pub use bootstrap::voter_probe::{VoterProbe, VoterRunning};
pub use catalog::{Catalog, OFFSETS_TOPIC, TopicEntry};
pub use clients::ClientSecurity;
pub use connection::buffers::{Buffers, RECEIVE_BYTES_MIN};
pub use connection::client::{AuthenticatedClient, Client, FrameOutcome, MigratingConnection, Service};
pub use connection::copy_budget::CopyBudget;
pub use connection::copy_grant::CopyGrant;
pub use connection::inbox::{Inbox, InboxSocket};
pub use connection::leases::{LeaseBudget, LeaseGuard, ReadMemoryPressure, ResponseLeases};
pub use connection::memory_share::{Contention, ContentionProbe};
pub use connection::outbox::{Outbox, ResponseSlot};
pub use connection::piece::RecordBytes;
pub use connection::reply::Reply;
pub use connection::slots::ConnectionSlot;
pub use connection::socket::OutboxSocket;
pub use connection::timeouts::{
    ConnectionStatus, ConnectionTimeout, ConnectionWait, ConnectionWatchdog, TIMEOUT_CHECK_INTERVAL,
    TimeoutSettings, TransferProgress,
};
pub use context::CoreContext;
pub use core::Core;
pub use directory_status::DirectoryStatus;
pub use groups::lag::LagTimestampCache;
pub use groups::lag_report::{CommitLag, GroupLag, TopicLag};
pub use groups::members::GroupMember;
pub use groups::run::Groups;
pub use last_write::LastWrite;
pub use liveness::membership_fault::MembershipFault;
pub use log_dirs::{LogDir, LogDirFailure, LogDirs};
pub use mailbox::message::CoreMessage;
pub use measure::counters::{CloseReason, Counter, Counters};
pub use measure::refusal::RefusalCause;
pub use measure::snapshot::{HistogramSnapshot, HistogramSnapshots};
pub use measure::stages::{Histograms, ResponseTiming, Stage, StageClocks};
pub use measure::topic_traffic::ClientTraffic;
pub use moves::state::PartitionMover;
pub use peers::queues::{PeerMessage, PeerRpc, PeerSetup};
pub use peers::rpc_message::RpcMessage;
pub use peers::startup_status::StartupStatus;
pub use process::{CoreDirect, Node};
pub use purgatory::state::Purgatory;
pub use quorum::client::QuorumClient;
pub use quorum::error::ControlError;
pub use replicas::counts::PartitionCounts;
pub use replicas::state::ReplicaManager;
pub use requests::handler::RequestHandler;
pub use share_sessions::ShareSessions;
pub use start::boot::Booted;
pub use start::boot_error::BootError;
pub use start::core_args::{CoreArgs, CoreSeed};
pub use start::lifecycle::{CoreError, open_core};
pub use start::sequence::{ClusterArgs, StartupError, boot_broker, start_cores};
pub use start::setup::{CoreSizes, Setup, space_limits};
pub use status::StatusExchange;
pub use tiering::state::RemoteLogManager;
pub use tiering::status::{TieringStatus, UploadLag};
pub use topic_logs::{TierStats, TopicLogs};
