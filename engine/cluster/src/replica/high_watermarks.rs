//! The message with which a leader announces high watermarks that no request carries soon enough. It has no response.
//!
//! It is a list of {topic uuid, list of {i32 partition, i32 leader epoch, i64 high watermark}}.

use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
use metadata::bytes::{Malformed, Reader, put_list};

use super::messages::take_offset;

const TOPIC_BYTES_MIN: usize = 16 + 4;
const PARTITION_BYTES: usize = 4 + 4 + 8;

/// Partitions, each with its leader epoch and high watermark. Neighbours of the same topic share its ID when encoded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HighWatermarkList(pub Vec<(PartitionKey, LeaderEpoch, Offset)>);

impl HighWatermarkList {
    /// Appends the encoded list to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let topics: Vec<_> = self.0.chunk_by(|a, b| a.0.topic == b.0.topic).collect();
        out.reserve(4 + topics.len() * TOPIC_BYTES_MIN + self.0.len() * PARTITION_BYTES);

        put_list(out, &topics, |out, partitions| {
            out.extend_from_slice(partitions[0].0.topic.0.as_bytes());
            put_list(out, partitions, |out, (key, epoch, high_watermark)| {
                out.extend_from_slice(&key.index.to_be_bytes());
                out.extend_from_slice(&epoch.0.to_be_bytes());
                out.extend_from_slice(&high_watermark.0.to_be_bytes());
            });
        });
    }

    /// Decodes a list.
    ///
    /// # Errors
    /// If the bytes are not a valid list.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut r = Reader(bytes);
        let topics = r.list(TOPIC_BYTES_MIN, |r| {
            let topic = TopicId(r.uuid()?);
            r.list(PARTITION_BYTES, |r| {
                Ok((PartitionKey { topic, index: r.i32()? }, LeaderEpoch(r.i32()?), take_offset(r)?))
            })
        })?;

        r.end()?;
        Ok(HighWatermarkList(topics.concat()))
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn partitions_of_one_topic_take_sixteen_bytes_each() {
        let entry = |index: i32| {
            let topic = TopicId(Uuid::from_u128(index as u128 / 40));
            (PartitionKey { topic, index }, LeaderEpoch(index + 1), Offset(i64::from(index) << 33))
        };
        let (list, mut bytes) = (HighWatermarkList((0..100).map(entry).collect()), Vec::new());
        list.encode(&mut bytes);

        assert_eq!(bytes.len(), 4 + 3 * 20 + 100 * 16);
        assert_eq!(HighWatermarkList::decode(&bytes), Ok(list));
        assert!((0..bytes.len()).all(|length| HighWatermarkList::decode(&bytes[..length]).is_err()));
    }
}
