//! The subscription and assignment formats that consumers embed in the classic group protocol.
//!
//! ```text
//! subscription  version i16 · topics [string] · user data bytes
//!               from 1: owned [topic string, partitions [i32]] · from 2: generation i32 · from 3: rack string
//! assignment    version i16 · [topic string, partitions [i32]] · user data bytes
//! ```
//!
//! The encoding is non-flexible. Newer versions only append fields, so the decoder reads the known fields and ignores
//! the rest.

use crate::codec::{DecodeError, Field, Reader, Shape, Writer};

const SHAPE: Shape = Shape { version: 0, flexible: false };

/// Partitions of a topic.
pub type TopicPartitions<'a> = (&'a str, Vec<i32>);

/// A consumer's subscription.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription<'a> {
    /// The consumer protocol version that the member uses.
    pub version: i16,
    /// The subscribed topic names.
    pub topics: Vec<&'a str>,
    /// The partitions that the member owns.
    pub owned: Vec<TopicPartitions<'a>>,
    /// The generation in which the member owns those partitions, or -1 if unknown.
    pub generation: i32,
    /// The member's rack.
    pub rack: Option<&'a str>,
}

impl<'a> Subscription<'a> {
    /// Decodes a subscription.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Subscription<'a>, DecodeError> {
        let mut r = Reader::new(bytes);
        let version = r.i16()?;
        if version < 0 {
            return Err(DecodeError::StoredVersion { version });
        }
        let topics = Vec::read(&mut r, SHAPE)?;
        r.bytes(SHAPE)?;
        let owned = if version >= 1 { topic_partitions(&mut r)? } else { Vec::new() };
        let generation = if version >= 2 { r.i32()? } else { -1 };
        let rack = if version >= 3 { r.string(SHAPE)? } else { None };
        Ok(Subscription { version, topics, owned, generation, rack })
    }
}

/// Encodes a version 0 subscription to `topics`.
#[must_use]
pub fn subscription_bytes(topics: &[&str]) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(0);
    w.count(Some(topics.len()), SHAPE);
    topics.iter().for_each(|topic| w.string(Some(topic), SHAPE));
    w.bytes_length(None, SHAPE);
    w.into_head()
}

/// A consumer's assignment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Assignment<'a> {
    /// The assigned partitions, by topic.
    pub topics: Vec<TopicPartitions<'a>>,
    /// Opaque data that the group leader's assignor passes to this member's assignor. Kafka's built-in assignors
    /// leave it empty.
    pub user_data: &'a [u8],
}

impl<'a> Assignment<'a> {
    /// Decodes an assignment. Empty input is an empty assignment.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Assignment<'a>, DecodeError> {
        if bytes.is_empty() {
            return Ok(Assignment::default());
        }
        let mut r = Reader::new(bytes);
        let version = r.i16()?;
        if version < 0 {
            return Err(DecodeError::StoredVersion { version });
        }
        let topics = topic_partitions(&mut r)?;
        // Some clients omit the user data field if they have none.
        let user_data = if r.remaining() == 0 { None } else { r.bytes(SHAPE)? };
        Ok(Assignment { topics, user_data: user_data.unwrap_or_default() })
    }
}

/// Decodes the partitions of an assignment. Empty input is an empty assignment.
///
/// # Errors
/// [`DecodeError`] if the bytes are malformed.
pub fn assignment(bytes: &[u8]) -> Result<Vec<TopicPartitions<'_>>, DecodeError> {
    Assignment::from_bytes(bytes).map(|assignment| assignment.topics)
}

/// Encodes an assignment without user data, in the member's protocol `version`.
#[must_use]
pub fn assignment_bytes(version: i16, topics: &[TopicPartitions<'_>]) -> Vec<u8> {
    let mut w = Writer::new();
    w.i16(version);
    w.count(Some(topics.len()), SHAPE);
    for (topic, partitions) in topics {
        w.string(Some(topic), SHAPE);
        partitions.write(&mut w, SHAPE);
    }
    w.bytes_length(None, SHAPE);
    w.into_head()
}

fn topic_partitions<'a>(r: &mut Reader<'a>) -> Result<Vec<TopicPartitions<'a>>, DecodeError> {
    // Each element has at least a name length and a partition count.
    const SIZE_MIN: usize = 6;
    let count = r.count(SIZE_MIN, SHAPE)?.unwrap_or(0);
    let mut list = Vec::with_capacity(count as usize);
    for _ in 0..count {
        list.push((<&str>::read(r, SHAPE)?, Vec::read(r, SHAPE)?));
    }
    Ok(list)
}
