//! The record values of KIP-848 consumer groups in `__consumer_offsets`.
//!
//! | key version | key | value |
//! |---|---|---|
//! | 3 | group | [`EpochValue`]: the group epoch |
//! | 4 | group | written by Kafka up to 4.0, and ignored here |
//! | 5 | group, member | [`MemberValue`]: a member's metadata |
//! | 6 | group | [`TargetEpochValue`]: the group epoch of the target assignment |
//! | 7 | group, member | [`TargetValue`]: a member's target assignment |
//! | 8 | group, member | [`CurrentValue`]: a member's current assignment |
//! | 16 | group, regex | [`RegexValue`]: the topics that a regex matched |
//!
//! All values have version 0, which is flexible. A tombstone deletes the entry.

use uuid::Uuid;

use crate::codec::{DecodeError, Field, Reader, Shape, Writer};

/// The version and encoding of all consumer group record values.
const SHAPE: Shape = Shape { version: 0, flexible: true };

message! {
    /// The epoch of a group.
    pub struct EpochValue {
        /// The group epoch, which increases with each change of members, subscriptions or topics.
        0.. => epoch: i32;
    }
    tags {
        /// The hash of the subscribed topics' metadata at this epoch (KIP-1101).
        0, 0.. => metadata_hash: i64;
    }
}

message! {
    /// The metadata of a group member.
    pub struct MemberValue<'a> {
        /// The instance ID of a static member, or null for a dynamic member.
        0.. => instance_id: Option<&'a str>;
        /// The member's rack.
        0.. => rack_id: Option<&'a str>;
        /// The member's client ID.
        0.. => client_id: &'a str;
        /// The client's address.
        0.. => client_host: &'a str;
        /// The subscribed topic names.
        0.. => subscribed_topic_names: Vec<&'a str>;
        /// The subscribed topic regex.
        0.. => subscribed_topic_regex: Option<&'a str>;
        /// The time that the member may take to revoke partitions, in ms.
        0.. => rebalance_timeout_ms: i32 = -1;
        /// The member's preferred server-side assignor.
        0.. => server_assignor: Option<&'a str>;
    }
    tags {
        /// The classic-protocol metadata, present only if the member uses the classic protocol.
        0, 0.. => classic: Option<ClassicValue<'a>>;
        /// The principal whose ACLs authorize the topics that the member's regex subscription matches. This field is
        /// a Ringlog extension, so its tag is far above Kafka's tags.
        1000, 0.. => principal: Option<&'a str>;
    }
}

message! {
    /// The additional metadata of a member that uses the classic protocol.
    pub struct ClassicValue<'a> {
        /// The session timeout, in ms.
        0.. => session_timeout_ms: i32;
        /// The assignors that the member supports.
        0.. => supported_protocols: Vec<ClassicProtocolValue<'a>>;
    }
}

nullable!(ClassicValue<'a>);

message! {
    /// An assignor that a classic member supports.
    pub struct ClassicProtocolValue<'a> {
        /// The protocol name.
        0.. => name: &'a str;
        /// The member's opaque subscription for this assignor.
        0.. => metadata: &'a [u8];
    }
}

message! {
    /// The group epoch for which the target assignment was computed.
    pub struct TargetEpochValue {
        /// The group epoch.
        0.. => assignment_epoch: i32;
    }
}

message! {
    /// A member's target assignment.
    pub struct TargetValue {
        /// The partitions that the member should own, by topic.
        0.. => topic_partitions: Vec<TopicPartitions>;
    }
}

message! {
    /// A member's current assignment and reconciliation state.
    pub struct CurrentValue {
        /// The member epoch.
        0.. => member_epoch: i32;
        /// The previous member epoch, which the member may still send if a response was lost.
        0.. => previous_member_epoch: i32;
        /// The state: 0 for stable, 1 for revoking partitions, 2 for waiting until other members release partitions.
        0.. => state: i8;
        /// The partitions that the member owns.
        0.. => assigned_partitions: Vec<TopicPartitions>;
        /// The partitions that the member must revoke.
        0.. => partitions_pending_revocation: Vec<TopicPartitions>;
    }
}

message! {
    /// Partitions of a topic.
    pub struct TopicPartitions {
        /// The topic ID.
        0.. => topic_id: Uuid;
        /// The topic's partitions.
        0.. => partitions: Vec<i32>;
    }
    tags {
        /// In a [`CurrentValue`], the member epoch at which each partition was assigned (KIP-1251).
        0, 0.. => assignment_epochs: Option<Vec<i32>>;
    }
}

message! {
    /// The topics that a regex subscription matched.
    pub struct RegexValue<'a> {
        /// The names of the matching topics.
        0.. => topics: Vec<&'a str>;
        /// The version of the metadata against which the regex was resolved.
        0.. => version: i64;
        /// The time at which the regex was resolved, in Unix milliseconds.
        0.. => timestamp: i64;
    }
}

/// Encodes a value with its version prefix.
#[must_use]
pub fn to_bytes<'a>(value: &impl Field<'a>) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(SHAPE.version);
    value.write(&mut w, SHAPE);
    w.into_head()
}

/// Decodes a value.
///
/// # Errors
/// [`DecodeError`] if the bytes are malformed or have an unsupported version.
pub fn from_bytes<'a, V: Field<'a>>(bytes: &'a [u8]) -> Result<V, DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?;
    if version != SHAPE.version {
        return Err(DecodeError::StoredVersion { version });
    }
    V::read(&mut r, SHAPE)
}
