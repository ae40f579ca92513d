//! One partition as its core has it: where its log begins and ends, what is in memory of it, and what is written of it next.
//!
//! State and plans only. What needs the disk is done with them by [`crate::shard`].
//!
//! | file | decides |
//! |---|---|
//! | `assignment` | to which core a partition belongs, and under which settings |
//! | `ends` | the order of its ends, from log start to log end |
//! | `hosted` | what an append, a commit and a flush change |
//! | `stored` | what outlives the broker of it, beside its records |
//! | `shown` | up to where readers saw it before a start |
//! | `share` | how many bytes it usually has in a commit |
//! | `tail` | its newest records in memory, and when they may go |
//! | `in_flight` | those on their way to the disk, for replicas on other brokers |
//! | `segment_file` | the names of a segment's files, and what holds them open |
//! | `segment_writer` | its active segment as far as it is written |
//! | `next_write` | what is written next, and what that changes |
//! | `copied` | what has come of a closed segment of its leader |
//! | `tombstones` | which tombstones and transaction markers other replicas still need |
//! | `cursors` | where readers in sequence stopped, how fast they are, and who comes behind another |
//! | `probes` | how often a disk that fails is asked again |

pub(crate) mod assignment;
pub(crate) mod copied;
pub(crate) mod cursors;
pub(crate) mod ends;
pub(crate) mod hosted;
pub(crate) mod in_flight;
pub(crate) mod next_write;
pub(crate) mod probes;
pub(crate) mod segment_file;
pub(crate) mod segment_writer;
pub(crate) mod share;
pub(crate) mod shown;
pub(crate) mod stored;
pub(crate) mod tail;
pub(crate) mod tombstones;

pub use assignment::{HostedPartition, Role};
pub use stored::PartitionState;
