//! The null broker's request handlers. They cover what producers need, and what consumers need if they do not use a
//! group.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use wire::{
    ApiKey, DecodeError, ErrorCode, List, Message, Reader, Records, RequestHeader, ResponseHeader, Writer,
    api_versions, create_topics, delete_topics, describe_configs, fetch, init_producer_id, list_offsets,
    metadata, produce,
};

use super::state::{Log, State, Topic};

const NODE_ID: i32 = 1;

/// Number of partitions of an automatically created topic.
const AUTO_PARTITIONS: i32 = 2;

/// The ListOffsets timestamp that requests the log end offset.
const LATEST: i64 = -1;

/// Maximum time that a fetch may wait, in milliseconds.
const WAIT_MS_MAX: i32 = 5_000;

/// The result of handling a request.
#[derive(Debug)]
pub(super) enum RequestOutcome {
    /// The response, if one is required, has been encoded. The sender must insert these record bytes into the gaps
    /// that the encoder left.
    Now(VecDeque<Vec<Bytes>>),
    /// No records are available for a fetch. The caller must retry the request when records arrive, or at this
    /// deadline.
    Later(Instant),
}

/// The APIs that the null broker supports.
const ANSWERED: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::Metadata,
    ApiKey::ApiVersions,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::InitProducerId,
    ApiKey::DescribeConfigs,
];

/// Handles one request and encodes its response into `out`. `waits_until` is the deadline of a fetch that is being
/// retried.
pub(super) fn answer(
    frame: &[u8],
    state: &mut State,
    waits_until: Option<Instant>,
    out: &mut Writer,
) -> Result<RequestOutcome, DecodeError> {
    let mut reader = Reader::new(frame);
    let header = RequestHeader::decode(&mut reader)?;
    let version = header.api_version;
    let reply = ResponseHeader { correlation_id: header.correlation_id };
    match header.api_key {
        ApiKey::ApiVersions if !header.is_served() => {
            reply.frame(0, &api_versions::Response::advertised(ErrorCode::UnsupportedVersion, ANSWERED), out);
        }
        ApiKey::ApiVersions => {
            reply.frame(version, &api_versions::Response::advertised(ErrorCode::None, ANSWERED), out)
        }
        ApiKey::Metadata => {
            let request = metadata::Request::decode(version, &mut reader)?;
            let asked = request.topics.as_deref().unwrap_or_default();
            for name in asked.iter().filter_map(|t| t.name) {
                if request.allow_auto_topic_creation && state.named(name).is_none() {
                    state.create(name, AUTO_PARTITIONS);
                }
            }
            reply.frame(version, &describe(state, asked), out);
        }
        ApiKey::CreateTopics => {
            let request = create_topics::Request::decode(version, &mut reader)?;
            let topics = request.topics.iter().map(|topic| create(state, topic)).collect();
            reply.frame(version, &create_topics::Response { topics, ..Default::default() }, out);
        }
        ApiKey::DeleteTopics => {
            let request = delete_topics::Request::decode(version, &mut reader)?;
            state.delete(|t| {
                request.topics.iter().any(|r| r.name == Some(&t.name))
                    || request.topic_names.contains(&t.name.as_str())
            });
            reply.frame(version, &delete_topics::Response::default(), out);
        }
        ApiKey::InitProducerId => {
            init_producer_id::Request::decode(version, &mut reader)?;
            state.producers += 1;
            let response = init_producer_id::Response { producer_id: state.producers, ..Default::default() };
            reply.frame(version, &response, out);
        }
        ApiKey::ListOffsets => {
            let request = list_offsets::Request::decode(version, &mut reader)?;
            let topics = request.topics.iter().map(|topic| locate(state, topic)).collect();
            reply.frame(version, &list_offsets::Response { topics, ..Default::default() }, out);
        }
        ApiKey::DescribeConfigs => {
            describe_configs::Request::decode(version, &mut reader)?;
            reply.frame(version, &describe_configs::Response::default(), out);
        }
        ApiKey::Produce => {
            let request = produce::Request::decode(version, &mut reader)?;
            append(&request, state, |response| {
                if request.acks != 0 {
                    reply.frame(version, response, out);
                }
            });
        }
        ApiKey::Fetch => {
            let request = fetch::Request::decode(version, &mut reader)?;
            let wait = Duration::from_millis(request.max_wait_ms.clamp(0, WAIT_MS_MAX) as u64);
            let now = Instant::now();
            let until = waits_until.unwrap_or(now + wait);
            return Ok(match read(&request, state, now >= until, |r| reply.frame(version, r, out)) {
                Some(records) => RequestOutcome::Now(records),
                None => RequestOutcome::Later(until),
            });
        }
        other => return Err(DecodeError::ApiKey(other.code())),
    }
    Ok(RequestOutcome::Now(VecDeque::new()))
}

fn create<'a>(state: &mut State, topic: &create_topics::Topic<'a>) -> create_topics::TopicResult<'a> {
    let mut result = create_topics::TopicResult { name: topic.name.into(), ..Default::default() };
    match state.named(topic.name) {
        Some(_) => result.error_code = ErrorCode::TopicAlreadyExists,
        None => result.topic_id = state.create(topic.name, topic.num_partitions),
    }
    result
}

/// Handles one topic of a ListOffsets request. `LATEST` gives the log end offset, and any other timestamp gives the
/// log start offset.
fn locate(state: &State, asked: &list_offsets::Topic<'_>) -> list_offsets::TopicResponse<'static> {
    let topic = state.named(asked.name);
    let partitions = asked.partitions.iter().map(|p| {
        let log = topic.and_then(|t| t.partitions.get(usize::try_from(p.partition_index).ok()?));
        list_offsets::PartitionResponse {
            partition_index: p.partition_index,
            error_code: if log.is_some() { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition },
            offset: log.map_or(-1, |log| if p.timestamp == LATEST { log.end } else { 0 }),
            ..Default::default()
        }
    });
    list_offsets::TopicResponse { name: asked.name.to_string().into(), partitions: partitions.collect() }
}

/// Builds a Metadata response for the requested topics, or for all topics.
fn describe<'a>(state: &'a State, asked: &[metadata::RequestTopic<'_>]) -> metadata::Response<'a> {
    let broker = metadata::Broker {
        node_id: NODE_ID,
        host: state.address.ip().to_string().into(),
        port: i32::from(state.address.port()),
        rack: None,
    };
    let wanted: Vec<&Topic> = match asked {
        [] => state.topics.iter().collect(),
        _ => asked.iter().filter_map(|topic| state.named(topic.name?)).collect(),
    };
    let missing = asked.iter().filter_map(|a| a.name).filter(|name| state.named(name).is_none());
    let missing = missing.map(|name| metadata::Topic {
        error_code: ErrorCode::UnknownTopicOrPartition,
        name: Some(name.to_string().into()),
        ..Default::default()
    });
    let topics = wanted.into_iter().map(|topic| metadata::Topic {
        name: Some(topic.name.as_str().into()),
        topic_id: topic.id,
        partitions: (0..topic.partitions.len() as i32)
            .map(|partition_index| metadata::Partition {
                partition_index,
                leader_id: NODE_ID,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    });
    metadata::Response {
        topics: topics.chain(missing).collect(),
        brokers: vec![broker],
        controller_id: NODE_ID,
        ..Default::default()
    }
}

fn append(request: &produce::Request<'_>, state: &mut State, reply: impl FnOnce(&produce::Response<'_>)) {
    let append_topic = |data: produce::TopicData<'_>| {
        let topic = state.find(data.name, data.topic_id);
        let results = data.partition_data.iter().map(|partition| {
            let batch = partition.records.as_bytes().unwrap_or_default();
            let (error_code, base_offset) = match topic.map(|at| state.append(at, partition.index, batch)) {
                Some(Some(base_offset)) => (ErrorCode::None, base_offset),
                Some(None) => (ErrorCode::CorruptMessage, -1),
                None => (ErrorCode::UnknownTopicOrPartition, -1),
            };
            produce::PartitionResponse {
                index: partition.index,
                base_offset,
                error_code,
                ..Default::default()
            }
        });
        results.collect()
    };
    let results: Vec<Vec<_>> = request.topic_data.iter().map(append_topic).collect();
    #[cfg(test)]
    state.request_widths.push(results.iter().map(Vec::len).sum());
    let topics = request.topic_data.iter().zip(&results).map(|(data, results)| produce::TopicResponse {
        name: data.name.into(),
        topic_id: data.topic_id,
        partition_responses: List::of(results),
    });
    let topics: Vec<_> = topics.collect();
    reply(&produce::Response { responses: List::of(&topics), ..Default::default() });
}

/// Responds to a fetch if records are available or its wait has expired (`due`). Returns the record bytes of each
/// partition that has any.
fn read(
    request: &fetch::Request<'_>,
    state: &State,
    due: bool,
    reply: impl FnOnce(&fetch::Response<'_>),
) -> Option<VecDeque<Vec<Bytes>>> {
    let mut budget = usize::try_from(request.max_bytes).unwrap_or(0);
    let mut records = VecDeque::new();
    let mut results: Vec<(&Topic, Vec<_>)> = Vec::new();
    for wanted in request.topics.iter() {
        let Some(topic) = state.find(wanted.topic, wanted.topic_id).map(|at| &state.topics[at]) else {
            reply(&fetch::Response { error_code: ErrorCode::UnknownTopicOrPartition, ..Default::default() });
            return Some(VecDeque::new());
        };
        let partitions = wanted.partitions.iter().filter_map(|wanted| {
            let log = topic.partitions.get(usize::try_from(wanted.partition).ok()?)?;
            Some(read_partition(log, &wanted, &mut budget, &mut records))
        });
        results.push((topic, partitions.collect()));
    }
    let failed = results.iter().flat_map(|(_, partitions)| partitions).any(|p| p.error_code.is_err());
    if records.is_empty() && !failed && !due {
        return None;
    }
    let topics = results.iter().map(|(topic, partitions)| fetch::TopicResponse {
        topic: topic.name.as_str().into(),
        topic_id: topic.id,
        partitions: List::of(partitions),
    });
    let topics: Vec<_> = topics.collect();
    reply(&fetch::Response { responses: List::of(&topics), ..Default::default() });
    Some(records)
}

/// Appends a partition's batches to `records` and subtracts their size from `budget`.
fn read_partition<'a>(
    log: &Log,
    wanted: &fetch::Partition,
    budget: &mut usize,
    records: &mut VecDeque<Vec<Bytes>>,
) -> fetch::PartitionData<'a> {
    // Only offsets below the log start offset are out of range. A fetch beyond the log end waits for records.
    let out_of_range = wanted.fetch_offset < log.start;
    let bytes_max = usize::try_from(wanted.partition_max_bytes).unwrap_or(0).min(*budget);
    let found: Vec<Bytes> = if out_of_range || *budget == 0 {
        Vec::new()
    } else {
        log.read(wanted.fetch_offset, bytes_max).cloned().collect()
    };
    let bytes = found.iter().map(Bytes::len).sum();
    *budget = budget.saturating_sub(bytes);
    if bytes > 0 {
        records.push_back(found);
    }
    fetch::PartitionData {
        partition_index: wanted.partition,
        error_code: if out_of_range { ErrorCode::OffsetOutOfRange } else { ErrorCode::None },
        high_watermark: log.end,
        log_start_offset: log.start,
        records: Records::Splice { bytes },
        ..Default::default()
    }
}
