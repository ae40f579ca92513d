//! What the cluster consists of: an immutable image, the records that change it, and the log that
//! keeps them.
//!
//! | file | what it knows |
//! |---|---|
//! | `image` | topics, partitions, brokers, settings, producer ids, at one moment |
//! | `topics` | its topics: what a change leaves shared, and where there is something to do |
//! | `broker` | a broker as the cluster knows it |
//! | `access` | who may do what, who can log in, how much each may take |
//! | `delegation` | tokens that stand for a user |
//! | `voters` | who votes on all of this, once that has changed |
//! | `record` | one change, and its bytes |
//! | `bytes` | numbers, strings and lists in those bytes |
//! | `entry` | changes that become valid together |
//! | `storage` | frames of the log file and the snapshot file |
//! | `ballot` | what a voter must not forget beside them |
//! | `log` | these files on a disk: what is written |
//! | `offline` | verifies and replaces these files before a broker boots |
//! | `starts` | the incarnations that ran on this directory |
//! | `progress` | how much metadata the other brokers have reported as durable |
//! | `unflushed` | the topics that may have unflushed records in this directory |
//! | `founding` | to which quorum a directory belongs |
//!
//! Invariants: an image changes only by [`Image::apply`], so that whoever applies the same records
//! in the same order has the same image; a record that does not fit the image is refused and changes
//! nothing; entries carry (term, index) and are what the [quorum](crate::quorum) replicates and commits, a single node being a
//! quorum of one.

mod access;
mod ballot;
mod broker;
pub(crate) mod bytes;
mod delegation;
mod entry;
mod founding;
mod image;
mod log;
mod offline;
mod progress;
mod record;
mod starts;
pub mod storage;
#[cfg(test)]
mod tests;
mod topics;
mod unflushed;
mod voters;

pub use access::{
    Acl, Amount, CLUSTER_NAME, CredentialKey, Credentials, Operation, PatternType, QuotaEntity, Quotas,
    Quoted, ResourceType, WILDCARD,
};
pub use ballot::{Ballot, decode_ballot, encode_ballot};
pub use broker::{Broker, BrokerSession, Endpoint};
pub use bytes::Malformed;
pub use delegation::{DelegationToken, DelegationTokens};
pub use entry::{EncodedEntry, Entry, encode_records};
pub use founding::{Belongs, belongs, bind, cluster_of, is_offered, offer};
pub use image::{ApplyError, GroupConfigs, Image, Position, TRANSACTION_VERSION, TRANSACTION_VERSION_MAX};
pub use log::{AppendError, Found, LOG_BYTES_MAX, MetadataLog, OpenError, SNAPSHOT_BYTES_MAX};
pub(crate) use log::{ballot_name, deleted_topics};
pub use offline::{StoredMetadata, has_journals, replace_metadata};
pub use progress::{MetadataProgress, ProgressFile};
pub use record::{ConfigResource, ELR_LEVEL, METADATA_VERSION, MetadataRecord, PartitionState, Reassignment};
pub use starts::StartHistory;
pub use topics::{Partition, Share, Topic, folded};
pub(crate) use unflushed::{read_unflushed, write_unflushed};
pub use voters::{ReplicaKey, VOTERS_MAX, VoterSet};
