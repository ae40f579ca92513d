//! Several brokers are one cluster: core 0 of each speaks for it in the metadata quorum.
//!
//! | file | decides |
//! |---|---|
//! | `founding` | which brokers a new quorum consists of |
//! | `word` | what core 0 of one broker says to that of another, and its bytes |
//! | `voice` | gives the voter time and messages, and tells every core what is committed |
//! | `hearing` | what other voters say waits for this one, and nothing else with it |
//! | `observe` | a broker without a vote follows what is committed |
//! | `reconnects` | a voter fetches committed metadata once over each new connection |
//! | `metadata_repair`, `metadata_copy` | corrupt metadata files are replaced by a copy from the active controller |
//! | `rollback`, `rollback_evidence` | peers prove that a directory was rolled back; a broker with diverged metadata keeps its data |
//! | `sole_voter` | the only voter checks that no other broker has later metadata before it leads |
//! | `news` | what such a broker is told, once for all that ask |
//! | `voters` | who votes: the quorum's leader gives votes to brokers that are there, and takes them from those that are gone |
//! | `describe` | how far everybody in the quorum is |
//! | `propose` | a change reaches the log, whichever broker leads the quorum |
//! | `changed` | each change of a leader or of in-sync replicas is logged with its cause |
//! | `presence` | this broker is registered; the quorum's leader sees who is out of reach |
//! | `elections` | when leaderless partitions get a leader |
//! | `log_query`, `log_report` | how replicas report their logs for an election |
//! | `upgrade` | when the metadata version rises |
//! | `unclean` | a replica that is not in sync leads where nobody else can, if that is allowed or asked for |
//! | `unflushed` | when a topic that was relaxed counts as durable on this broker |
//! | `reachability` | a broker notices that the voters cannot connect to it |
//! | `ailing` | a broker that cannot write says so |
//!
//! A broker that is alone is a quorum of one, and goes through the same files but for the jobs.

mod ailing;
pub(in crate::node) mod changed;
mod describe;
mod elections;
pub(crate) mod founding;
pub(in crate::node) mod hearing;
mod log_query;
pub(in crate::node) mod log_report;
mod metadata_copy;
mod metadata_repair;
pub(in crate::node) mod news;
mod observe;
pub(crate) mod presence;
pub(crate) mod propose;
mod reachability;
mod reconnects;
mod rollback;
pub(in crate::node) mod rollback_evidence;
mod sole_voter;
mod unclean;
mod unflushed;
mod upgrade;
pub(crate) mod voice;
mod voters;
pub(crate) mod word;
