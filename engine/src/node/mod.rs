//! One broker: everything between its sockets and its disk.
//!
//! A [`Core`] owns the partitions, coordinators and connections of one thread; cores talk by mail. It reaches tasks, clocks
//! and threads through [`crate::io::Runtime`], files through [`crate::io::Disk`], and a client through its [`Outbox`].
//!
//! | place | decides |
//! |---|---|
//! | `start` | how it starts, what it does by itself, how it ends |
//! | `requests` | one file per API key: decode, route, await, encode |
//! | `purgatory` | that a produce or a fetch waits, and for how long |
//! | `reads` | what a fetch is given, and from where |
//! | `coordinators` | where what is coordinated lives: decided by a machine, kept in a partition |
//! | `groups`, `transactions` | the two kinds of that |
//! | `clients` | what all cores share to know clients |
//! | `audit_topic` | brings the audit log to its topic |
//! | `control`, `changes`, `requested_change` | changes of the cluster: decided, made durable, told to every core, then answered |
//! | `core`, `process` | what one core has, and what all of them know |
//! | `cluster` | several brokers are one: founding, the quorum at work, who is there |
//! | `moves` | partitions that go to another core while the broker runs |
//! | `catalog`, `view` | topics with their settings resolved; the nodes that clients of a listener see |
//! | `replicas` | partitions that other brokers have too: copies that leave and come |
//! | `mailbox` | what cores send each other |
//! | `peers` | connections to the other brokers of the cluster |
//! | `connection` | replies in order, and the memory of connections |
//! | `sessions` | fetch sessions (KIP-227) |
//! | `turns`, `limits` | who goes first, and how much is too much |
//! | `measure`, `topic_logs`, `standing` | what the pages of the broker tell |
//!
//! Invariants: a core's state is touched by its own thread only; mail to a core is handled in the order in which it was sent,
//! appends among it in that order too; a lent slice is kept until its release came back; an acknowledgement leaves only
//! after what it promises holds: see `purgatory`.

mod audit_topic;
mod catalog;
mod changes;
mod clients;
mod cluster;
mod connection;
mod control;
mod coordinators;
mod core;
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
mod standing;
mod start;
mod topic_logs;
mod transactions;
mod turns;
mod view;

pub use catalog::{Catalog, OFFSETS_TOPIC, TopicEntry};
pub use clients::Clients;
pub use cluster::founding::{Membership, MembershipError, find_cluster};
pub use cluster::word::Word;
pub use connection::buffers::{Buffers, RECEIVE_BYTES_MIN, RECEIVE_BYTES_SMALL, ReceivePlace};
pub use connection::client::{Client, Handled, Known, Moving, Service};
pub use connection::leases::{Held, LeaseBudget, LeaseGuard, TightCores};
pub use connection::outbox::{Link, Outbox, Slot};
pub use connection::piece::Piece;
pub use connection::reply::Reply;
pub use control::{Control, ControlError};
pub use core::Core;
pub use groups::lag::{CommitLag, GroupLag, LagTimes};
pub use mailbox::mail::Mail;
pub use measure::counters::{Counter, Counters, Reason};
pub use measure::stages::{Histograms, Stage, StageClocks, Timed};
pub use peers::post::{PeerMessage, PeerSetup, Peers};
pub use process::{CoreDirect, Node};
pub use replicas::counts::PartitionCounts;
pub use requests::handler::Handler;
pub use standing::Standing;
pub use start::boot::{BootError, Booted, boot};
pub use start::core_up::{CoreError, open_core};
pub use start::given::Given;
pub use start::setup::{Setup, Sizes, space_limits};
pub use topic_logs::TopicLogs;
pub use turns::last_write::LastWrite;
