//! Computes lag in seconds, which is the age of the oldest record that a group has not consumed or a replica lacks.
//!
//! The record at that offset is fetched for its timestamp, which is exact and works with any broker. A partition that
//! is caught up has a lag of 0 s. The lag is unknown if the record is unreadable or has no timestamp.

use std::collections::HashMap;

use base::record::{BatchHeader, Records, payload};
use client::ClientError;
use client::metadata::{NamedPartition, TopicInfo, by_leader};
use wire::{ErrorCode, List, fetch};

use super::cluster::Cluster;

/// The maximum number of partitions per fetch.
const PARTITIONS_PER_FETCH: usize = 64;

/// The fetch size per partition, which is enough for the first batch of most partitions.
const PARTITION_BYTES: i32 = 64 << 10;

/// The maximum size of a fetch response, unless its first batch is larger.
const FETCH_BYTES: i32 = 4 << 20;

/// The maximum decompressed size of a batch.
const INFLATED_BYTES_MAX: usize = 64 << 20;

/// Returns the timestamp of the first record at or after each offset, in milliseconds since the Unix epoch.
pub(super) fn written_at(
    cluster: &mut Cluster,
    topics: &[TopicInfo],
    from: &HashMap<NamedPartition, i64>,
) -> Result<HashMap<NamedPartition, i64>, ClientError> {
    let places: Vec<NamedPartition> = from.keys().cloned().collect();
    let mut found = HashMap::new();
    let mut skipped: HashMap<NamedPartition, Result<i64, ErrorCode>> = HashMap::new();
    for (leader, mut waiting) in by_leader(topics, &places, &mut skipped) {
        waiting.sort_unstable();
        while !waiting.is_empty() {
            let asked = &waiting[..waiting.len().min(PARTITIONS_PER_FETCH)];
            let read = fetch_first(cluster, leader, topics, asked, from)?;
            let first = waiting[0].clone();
            // A broker returns the first partition's batch regardless of its size, so every iteration completes at
            // least one partition.
            waiting.retain(|place| *place != first && !read.contains_key(place));
            found.extend(read.into_iter().filter_map(|(place, time)| Some((place, time?))));
        }
    }
    Ok(found)
}

/// Sends one fetch. Returns the partitions that need no further fetch, each with its timestamp if that was readable.
fn fetch_first(
    cluster: &mut Cluster,
    leader: i32,
    topics: &[TopicInfo],
    places: &[NamedPartition],
    from: &HashMap<NamedPartition, i64>,
) -> Result<HashMap<NamedPartition, Option<i64>>, ClientError> {
    let mut by_topic: Vec<(&TopicInfo, Vec<fetch::Partition>)> = Vec::new();
    for place in places {
        let Some(topic) = topics.iter().find(|t| t.name == place.0) else { continue };
        if by_topic.last().is_none_or(|(last, _)| last.name != topic.name) {
            by_topic.push((topic, Vec::new()));
        }
        by_topic.last_mut().expect("just pushed").1.push(fetch::Partition {
            partition: place.1,
            fetch_offset: from[place],
            partition_max_bytes: PARTITION_BYTES,
            ..fetch::Partition::default()
        });
    }
    let asked: Vec<fetch::Topic<'_>> = by_topic
        .iter()
        .map(|(t, partitions)| fetch::Topic {
            topic: &t.name,
            topic_id: t.id,
            partitions: List::of(partitions),
        })
        .collect();
    let request = fetch::Request {
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: FETCH_BYTES,
        topics: List::of(&asked),
        ..fetch::Request::default()
    };
    let answer: fetch::Response<'_> = cluster.node(leader)?.call(&request)?;
    let mut found = HashMap::new();
    for topic in answer.responses.iter() {
        let named = topics.iter().find(|t| {
            if t.id.is_nil() {
                t.name == topic.topic
            } else {
                t.id == topic.topic_id || t.name == topic.topic
            }
        });
        let Some(named) = named else { continue };
        for data in topic.partitions {
            let place = (named.name.clone(), data.partition_index);
            let Some(offset) = from.get(&place) else { continue };
            let bytes = data.records.as_bytes().unwrap_or_default();
            if data.error_code.is_err() || !bytes.is_empty() {
                found.insert(place, timestamp_at(bytes, *offset));
            }
        }
    }
    Ok(found)
}

/// Returns the timestamp of the first record at or after `offset` in these batches.
fn timestamp_at(mut bytes: &[u8], offset: i64) -> Option<i64> {
    while let Some((header, total)) = BatchHeader::peek(bytes).and_then(|h| Some((h, h.total_bytes()?))) {
        let batch = bytes.get(..total)?;
        bytes = &bytes[total..];
        if header.last_offset().0 < offset || header.attributes().is_control() {
            continue;
        }
        let records = payload(batch, INFLATED_BYTES_MAX).ok()?;
        let record = Records::of(header, &records).map_while(Result::ok).find(|r| r.offset.0 >= offset);
        if let Some(record) = record {
            return Some(record.timestamp).filter(|ms| *ms >= 0);
        }
    }
    None
}
