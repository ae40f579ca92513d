//! Translates between the generator's partition indexes, which run across all topics, and the topics and partitions
//! in Produce requests and responses.

use wire::{ErrorCode, List, Records, produce};

use super::LoadError;
use super::topics::Topics;

/// The broker's response for one batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct BatchResult {
    pub(super) partition: usize,
    pub(super) error: ErrorCode,
    pub(super) base_offset: i64,
}

/// Builds a request from batches in ascending partition order and passes it to `send`.
pub(super) fn with_request<'a, R>(
    topics: &Topics,
    acks: i16,
    timeout_ms: i32,
    transactional_id: Option<&str>,
    batches: impl Iterator<Item = (usize, Records<'a>)>,
    send: impl FnOnce(&produce::Request<'_>) -> R,
) -> R {
    let grouped = topics.group(batches, |index, records| produce::PartitionData { index, records });
    let data = grouped.iter().map(|(topic, partitions)| produce::TopicData {
        name: topics.name(*topic),
        topic_id: topics.id(*topic),
        partition_data: List::of(partitions),
    });
    let data: Vec<_> = data.collect();
    send(&produce::Request { acks, timeout_ms, topic_data: List::of(&data), transactional_id })
}

/// Returns one result for each of the `requested` partitions, which must be in ascending order. The response may list
/// them in any order.
pub(super) fn results(
    topics: &Topics,
    response: &produce::Response<'_>,
    requested: impl Iterator<Item = usize>,
) -> Result<Vec<BatchResult>, LoadError> {
    let mismatch =
        || LoadError::Unexpected { what: "a Produce response for different partitions than requested" };
    let mut results = Vec::new();
    for data in response.responses.iter() {
        let topic = topics.find(&data.name, data.topic_id).ok_or_else(mismatch)?;
        for result in data.partition_responses.iter() {
            let partition = topics.flat(topic, result.index).ok_or_else(mismatch)?;
            results.push(BatchResult {
                partition,
                error: result.error_code,
                base_offset: result.base_offset,
            });
        }
    }
    results.sort_unstable_by_key(|result| result.partition);
    if results.iter().map(|result| result.partition).eq(requested) { Ok(results) } else { Err(mismatch()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_matched_in_any_order_and_must_be_complete() {
        let topics = Topics::new(["a", "b"].map(|name| (name.to_owned(), Default::default())).to_vec(), 2);
        let partitions = [(1, 10), (0, 20)].map(|(index, base_offset)| produce::PartitionResponse {
            index,
            base_offset,
            ..Default::default()
        });
        let responses = ["b", "a"].map(|name| produce::TopicResponse {
            name: name.into(),
            partition_responses: List::of(&partitions),
            ..Default::default()
        });
        let response = produce::Response { responses: List::of(&responses), ..Default::default() };
        let matched = results(&topics, &response, 0..4).expect("all four partitions");
        assert_eq!(matched.iter().map(|result| result.base_offset).collect::<Vec<_>>(), [20, 10, 20, 10]);
        assert!(results(&topics, &response, 0..3).is_err() && results(&topics, &response, 0..5).is_err());
    }
}
