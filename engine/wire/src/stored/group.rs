//! The record formats of `__consumer_offsets`.
//!
//! | key version | key | value |
//! |---|---|---|
//! | 0, 1 | group, topic, partition | [`OffsetValue`]: a committed offset |
//! | 2 | group | [`GroupValue`]: the members and assignments of a classic group |
//! | 3–8, 16 | see [`consumer_group`](super::consumer_group) | KIP-848 consumer groups |
//!
//! A tombstone deletes the offset or group. Keys and written values (version 3) use the non-flexible encoding.
//! Flexible values of version 4 can also be read.

use crate::codec::{DecodeError, Field, Reader, Shape, Writer};

/// Key version of a committed offset.
pub const OFFSET_KEY: i16 = 1;
/// Key version of a classic group.
pub const GROUP_KEY: i16 = 2;
/// Key version of a consumer group's epoch.
pub const EPOCH_KEY: i16 = 3;
/// Key version of a group's partition metadata, which Kafka wrote up to 4.0.
pub const PARTITIONS_KEY: i16 = 4;
/// Key version of a consumer group's member.
pub const MEMBER_KEY: i16 = 5;
/// Key version of the epoch of a target assignment.
pub const TARGET_EPOCH_KEY: i16 = 6;
/// Key version of a member's target assignment.
pub const TARGET_KEY: i16 = 7;
/// Key version of a member's current assignment.
pub const CURRENT_KEY: i16 = 8;
/// Key version of a resolved regex subscription.
pub const REGEX_KEY: i16 = 16;
/// The value version to write. Kafka 2.3 and later can read it.
const VALUE: i16 = 3;
/// The value version for an offset with an explicit expiry time.
const VALUE_THAT_EXPIRES: i16 = 1;
/// The highest value version that can be read.
const VALUE_MAX: i16 = 4;

message! {
    /// The key of a committed offset.
    pub struct OffsetKey<'a> {
        /// The group ID.
        0.. => group: &'a str;
        /// The topic name.
        0.. => topic: &'a str;
        /// The partition.
        0.. => partition: i32;
    }
}

message! {
    /// A committed offset.
    pub struct OffsetValue<'a> {
        /// The offset of the next record to read.
        0.. => offset: i64;
        /// The leader epoch of the last consumed record, or -1 if unknown.
        3.. => leader_epoch: i32 = -1;
        /// The client's metadata string to store with the offset.
        0.. => metadata: &'a str;
        /// The commit time, in Unix milliseconds.
        0.. => commit_timestamp: i64;
        /// The expiry time, in Unix milliseconds.
        1 => expire_timestamp: i64 = -1;
    }
}

message! {
    /// The key of a group's record.
    pub struct GroupKey<'a> {
        /// The group ID.
        0.. => group: &'a str;
    }
}

message! {
    /// The key of a record about one group member.
    pub struct MemberKey<'a> {
        /// The group ID.
        0.. => group: &'a str;
        /// The member ID.
        0.. => member: &'a str;
    }
}

message! {
    /// The key of a group's resolved regex subscription.
    pub struct RegexKey<'a> {
        /// The group ID.
        0.. => group: &'a str;
        /// The regular expression.
        0.. => pattern: &'a str;
    }
}

message! {
    /// The state of a classic group after its last completed rebalance.
    pub struct GroupValue<'a> {
        /// The protocol type, which is `consumer` for consumers.
        0.. => protocol_type: &'a str;
        /// The generation.
        0.. => generation: i32;
        /// The name of the selected assignor, or null for an empty group.
        0.. => protocol: Option<&'a str>;
        /// The member ID of the group leader, or null for an empty group.
        0.. => leader: Option<&'a str>;
        /// The time of the group's last state change in Unix milliseconds, or -1 if unknown.
        2.. => current_state_timestamp: i64 = -1;
        /// The members.
        0.. => members: Vec<MemberValue<'a>>;
    }
}

message! {
    /// A member of a classic group.
    pub struct MemberValue<'a> {
        /// The member ID.
        0.. => member_id: &'a str;
        /// The instance ID of a static member, or null for a dynamic member.
        3.. => group_instance_id: Option<&'a str>;
        /// The member's client ID.
        0.. => client_id: &'a str;
        /// The client's address.
        0.. => client_host: &'a str;
        /// The rebalance timeout, in ms.
        1.. => rebalance_timeout: i32;
        /// The session timeout, in ms.
        0.. => session_timeout: i32;
        /// The member's subscription, as opaque bytes.
        0.. => subscription: &'a [u8];
        /// The member's assignment, as opaque bytes.
        0.. => assignment: &'a [u8];
    }
}

/// A record key in `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq)]
pub enum Key<'a> {
    /// A committed offset.
    Offset(OffsetKey<'a>),
    /// A classic group.
    Group(GroupKey<'a>),
    /// The epoch of a consumer group.
    Epoch(GroupKey<'a>),
    /// A group's partition metadata, which Kafka wrote up to 4.0.
    Partitions(GroupKey<'a>),
    /// A member of a consumer group.
    Member(MemberKey<'a>),
    /// The epoch of a consumer group's target assignment.
    TargetEpoch(GroupKey<'a>),
    /// A member's target assignment.
    Target(MemberKey<'a>),
    /// A member's current assignment.
    Current(MemberKey<'a>),
    /// A resolved regex subscription.
    Regex(RegexKey<'a>),
    /// A key of an unknown version, written by a newer broker.
    Unknown(i16),
}

impl<'a> Key<'a> {
    /// Decodes a key.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed.
    pub fn read(bytes: &'a [u8]) -> Result<Key<'a>, DecodeError> {
        let mut r = Reader::new(bytes);
        let version = r.i16()?;
        let shape = Shape { version, flexible: false };
        Ok(match version {
            0 | OFFSET_KEY => Key::Offset(OffsetKey::read(&mut r, shape)?),
            GROUP_KEY => Key::Group(GroupKey::read(&mut r, shape)?),
            EPOCH_KEY => Key::Epoch(GroupKey::read(&mut r, shape)?),
            PARTITIONS_KEY => Key::Partitions(GroupKey::read(&mut r, shape)?),
            MEMBER_KEY => Key::Member(MemberKey::read(&mut r, shape)?),
            TARGET_EPOCH_KEY => Key::TargetEpoch(GroupKey::read(&mut r, shape)?),
            TARGET_KEY => Key::Target(MemberKey::read(&mut r, shape)?),
            CURRENT_KEY => Key::Current(MemberKey::read(&mut r, shape)?),
            REGEX_KEY => Key::Regex(RegexKey::read(&mut r, shape)?),
            other => Key::Unknown(other),
        })
    }

    /// Encodes the key.
    ///
    /// # Panics
    /// If the key is [`Key::Unknown`].
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut w = Writer::new();
        match self {
            Key::Offset(key) => put(&mut w, OFFSET_KEY, key),
            Key::Group(key) => put(&mut w, GROUP_KEY, key),
            Key::Epoch(key) => put(&mut w, EPOCH_KEY, key),
            Key::Partitions(key) => put(&mut w, PARTITIONS_KEY, key),
            Key::Member(key) => put(&mut w, MEMBER_KEY, key),
            Key::TargetEpoch(key) => put(&mut w, TARGET_EPOCH_KEY, key),
            Key::Target(key) => put(&mut w, TARGET_KEY, key),
            Key::Current(key) => put(&mut w, CURRENT_KEY, key),
            Key::Regex(key) => put(&mut w, REGEX_KEY, key),
            Key::Unknown(version) => panic!("a key of unknown version {version} is never written"),
        }
        w.into_head()
    }
}

impl<'a> OffsetValue<'a> {
    /// Decodes a value.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed or have an unsupported version.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        value(bytes)
    }

    /// Encodes the value.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut w = Writer::new();
        put(&mut w, if self.expire_timestamp >= 0 { VALUE_THAT_EXPIRES } else { VALUE }, self);
        w.into_head()
    }
}

impl<'a> GroupValue<'a> {
    /// Decodes a value.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed or have an unsupported version.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        value(bytes)
    }

    /// Encodes the value.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut w = Writer::new();
        put(&mut w, VALUE, self);
        w.into_head()
    }
}

fn put<'a>(w: &mut Writer, version: i16, fields: &impl Field<'a>) {
    w.i16(version);
    fields.write(w, Shape { version, flexible: false });
}

fn value<'a, V: Field<'a>>(bytes: &'a [u8]) -> Result<V, DecodeError> {
    let mut r = Reader::new(bytes);
    let version = r.i16()?;
    if !(0..=VALUE_MAX).contains(&version) {
        return Err(DecodeError::StoredVersion { version });
    }
    V::read(&mut r, Shape { version, flexible: version > VALUE })
}

/// Reads a non-flexible array of strings, such as the topics of a consumer's subscription.
///
/// # Errors
/// [`DecodeError`] if the bytes are malformed.
pub fn texts<'a>(r: &mut Reader<'a>) -> Result<Vec<&'a str>, DecodeError> {
    Vec::read(r, Shape { version: 0, flexible: false })
}
