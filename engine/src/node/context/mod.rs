//! The state and services that all components of a core use.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `core_context` | `CoreContext` | Clocks, applied metadata, counters and cross-core calls |
//! | `mailbox` | | Messages between the cores of this broker |
//! | `peers` | `PeerRpc` | Inter-broker connections, messages and request correlation |
//! | `process` | `Node` | The state that all cores share |
//! | `catalog`, `partition_route` | | Topics with their effective settings; the metadata that each batch needs, in compact form |
//! | `view` | | The nodes that are advertised on a listener |
//! | `client_security` | | Token signing keys and quota meters |
//! | `log_dirs`, `directory_status` | | The log directories and their cores; their health |
//! | `core_ownership` | | Keeps replicas on their cores until a move is ready |
//! | `heartbeats` | | Detects hung shards |
//! | `held_partitions` | | The partitions whose `acks=1` requests must wait |
//! | `successors` | | The new leaders that this broker's metadata does not have yet |
//! | `last_heard`, `last_write` | | When any core last heard from each broker; when any core last wrote |
//! | `measure` | | Counters and histograms for the metrics and admin pages |
//! | `sync`, `limits` | | Locks and queues; fixed limits |

pub(super) mod catalog;
pub(super) mod client_security;
pub(super) mod core_context;
pub(super) mod core_ownership;
pub(super) mod directory_status;
pub(super) mod heartbeats;
pub(super) mod held_partitions;
pub(super) mod last_heard;
pub(super) mod last_write;
pub mod limits;
pub(super) mod log_dirs;
pub(super) mod mailbox;
pub(super) mod measure;
pub(super) mod partition_route;
pub(super) mod peers;
pub(super) mod process;
pub(super) mod successors;
pub(super) mod sync;
pub(super) mod view;
