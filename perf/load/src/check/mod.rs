//! The data check: every acknowledged record is in the log exactly once, in order and intact.
//!
//! A *stream* is the records of one producer in one partition, numbered from 0 by their stamps. A record may be produced
//! and consumed on different threads or hosts, so no thread can judge alone. Each collects [`Evidence`], and the verdict
//! is computed from the merged evidence.
//!
//! | File | Purpose |
//! |---|---|
//! | `sequence_set` | A set of sequence numbers, stored as ranges |
//! | `ledger` | The sequences that producers sent |
//! | `span` | The sequences that a consumer found in a contiguous range of offsets |
//! | `checker` | Collects spans while consumers read |
//! | `evidence` | The serialisable, mergeable result of one thread |
//! | `verdict` | Compares a partition's spans with its ledgers |
//! | `retention` | The deletions that a topic's settings explain |
//! | `backlog` | An upper bound for a consumer's lag in offsets |
//! | `queue` | The evidence and verdict for share groups |
//!
//! Memory grows with the number of streams, rebalances and gaps, but not with the number of records or commits. Share
//! consumers on different threads that read the same partition leave gaps in each other's evidence.

mod backlog;
mod checker;
mod evidence;
mod ledger;
mod queue;
mod retention;
#[cfg(test)]
mod retention_tests;
mod sequence_set;
mod span;
#[cfg(test)]
mod tests;
mod verdict;

pub use checker::{Checker, QueueId, SessionId};
pub use evidence::{Evidence, ReaderGroup, Verdict};
pub use ledger::{Ledgers, SentSequences};
pub use queue::Acceptance;
pub use retention::{Retention, TopicRetention};
pub use sequence_set::SequenceSet;
pub use verdict::{DataCheckCounts, ReadEnd};
