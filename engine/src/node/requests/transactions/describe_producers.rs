//! DescribeProducers (61): returns the idempotent and transactional producer state of partitions, from any replica.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use metadata::Operation;
use storage::shard::ProducerView;
use wire::ErrorCode;
use wire::describe_producers::{PartitionResult, ProducerState, Request, Response, TopicResult};

use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::errors;
use crate::node::limits::PRODUCERS_PER_RESPONSE_MAX;
use crate::node::requests::common::call::{ApiCall, RequestError};
use crate::node::requests::common::partition_lookup;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let core = call.core.clone();
    let (catalog, permit) = (core.catalog(), call.permit());
    let mut remaining = PRODUCERS_PER_RESPONSE_MAX;
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let denied = permit.topic(Operation::Read, topic.name).err();
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
        for &index in &topic.partition_indexes {
            partitions.push(match denied {
                Some(error_code) => {
                    PartitionResult { partition_index: index, error_code, ..PartitionResult::default() }
                }
                None => describe(&core, &catalog, topic.name, index, &mut remaining).await,
            });
        }
        topics.push(TopicResult { name: Cow::Borrowed(topic.name), partitions });
    }
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

async fn describe<R: Runtime>(
    core: &Rc<Core<R>>,
    catalog: &Catalog,
    topic: &str,
    index: i32,
    remaining: &mut usize,
) -> PartitionResult<'static> {
    let mut result = PartitionResult { partition_index: index, ..PartitionResult::default() };
    match partition_lookup::find(catalog, topic, index) {
        Err(code) => result.error_code = code,
        Ok((_, state)) if !state.replicas.contains(&core.node.id) => {
            result.error_code = ErrorCode::NotLeaderOrFollower
        }
        Ok(_) if *remaining == 0 => {
            result.error_code = ErrorCode::InvalidRequest;
            result.error_message =
                Some("too many producers for one response; request fewer partitions".into());
        }
        Ok((key, state)) => {
            let lookup = move |core: Rc<Core<R>>| async move { core.shard.reader().producers(key) };
            match core.call(core.node.core_of(state), lookup).await {
                Ok(producers) => {
                    *remaining = remaining.saturating_sub(producers.len());
                    result.active_producers = producers.iter().map(state_of).collect();
                }
                Err(error) => result.error_code = errors::from_fetch_error(&error),
            }
        }
    }
    result
}

fn state_of(producer: &ProducerView) -> ProducerState {
    ProducerState {
        producer_id: producer.id,
        producer_epoch: i32::from(producer.epoch),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.txn_first_offset.map_or(-1, |offset| offset.0),
    }
}
