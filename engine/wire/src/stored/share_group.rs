//! Records of share groups (KIP-932) in `__consumer_offsets`.
//!
//! | Key version | Key | Value |
//! |---|---|---|
//! | 10 | group, member | [`MemberValue`] |
//! | 11 | group | [`EpochValue`] |
//! | 12 | group | [`TargetEpochValue`](super::consumer_group::TargetEpochValue) |
//! | 13 | group, member | [`TargetValue`](super::consumer_group::TargetValue) |
//! | 14 | group, member | [`CurrentValue`] |
//! | 1000 | [`StateKey`] | [`StateValue`] |
//!
//! Values are encoded with [`to_bytes`](super::consumer_group::to_bytes).

use uuid::Uuid;

use super::consumer_group::TopicPartitions;
use crate::codec::{DecodeError, Field, Reader, Shape, Writer};

/// The key version of a member's metadata.
pub const MEMBER_KEY: i16 = 10;
/// The key version of a group's epoch.
pub const EPOCH_KEY: i16 = 11;
/// The key version of the target assignment's epoch.
pub const TARGET_EPOCH_KEY: i16 = 12;
/// The key version of a member's target assignment.
pub const TARGET_KEY: i16 = 13;
/// The key version of a member's current assignment.
pub const CURRENT_KEY: i16 = 14;
/// The key version of a partition's delivery state. A Ringlog extension, numbered far above Kafka's records.
pub const STATE_KEY: i16 = 1000;

message! {
    /// A member's metadata.
    pub struct MemberValue<'a> {
        /// The member's `client.rack`.
        0.. => rack_id: Option<&'a str>;
        /// The member's `client.id`.
        0.. => client_id: &'a str;
        /// The client's address.
        0.. => client_host: &'a str;
        /// The subscribed topic names.
        0.. => subscribed_topic_names: Vec<&'a str>;
    }
}

message! {
    /// A group's epoch.
    pub struct EpochValue {
        /// The group epoch, which increases when members, subscriptions or topics change.
        0.. => epoch: i32;
        /// The hash of the subscribed topics in this epoch.
        0.. => metadata_hash: i64;
    }
}

message! {
    /// A member's current assignment.
    pub struct CurrentValue {
        /// The member's epoch.
        0.. => member_epoch: i32;
        /// The previous epoch, which stays valid in case a response was lost.
        0.. => previous_member_epoch: i32;
        /// Always 0 (stable), because share groups have no revocation.
        0.. => state: i8;
        /// The assigned partitions.
        0.. => assigned_partitions: Vec<TopicPartitions>;
    }
}

message! {
    /// Identifies a group's delivery state in one partition.
    pub struct StateKey<'a> {
        /// The group ID.
        0.. => group: &'a str;
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The partition.
        0.. => partition: i32;
    }
}

message! {
    /// A group's whole delivery state in one partition.
    pub struct StateValue<'a> {
        /// The random ID that a partition leader chose when it last took ownership of this state. Writes with another
        /// ID are rejected. Nil after an offset reset.
        0.. => owner: Uuid;
        /// The leader epoch of the partition leader that last took ownership of this state.
        0.. => claim_epoch: i32;
        /// The sequence number of the latest write by the partition leader that owns this state.
        0.. => sequence: i64;
        /// An index in the metadata log at which the topic is known to have existed. It distinguishes a deleted topic
        /// from one that the broker's metadata does not include yet.
        0.. => metadata_index: i64;
        /// The leader epoch in which the delivery state snapshot was written or reset; -1 if unknown.
        0.. => snapshot_epoch: i32;
        /// The encoded snapshot of the delivery state; empty until the group's start offset has been chosen.
        0.. => snapshot: &'a [u8];
    }
    tags {
        /// The topic's partition count when the group first stored state for it; 0 if unknown.
        0, 0.. => initial_partitions: i32;
    }
}

/// Encodes a key with its version.
#[must_use]
pub fn key_bytes<'a>(version: i16, key: &impl Field<'a>) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(version);
    key.write(&mut w, Shape { version, flexible: false });
    w.into_head()
}

/// Decodes the fields of a key.
///
/// # Errors
/// [`DecodeError`] if the key is malformed.
pub fn read_key<'a, K: Field<'a>>(bytes: &'a [u8]) -> Result<K, DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?;
    K::read(&mut r, Shape { version, flexible: false })
}
