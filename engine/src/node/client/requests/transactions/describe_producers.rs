//! DescribeProducers (61): returns the idempotent and transactional producer state of partitions, from any replica.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use metadata::Operation;
use storage::shard::ProducerView;
use wire::ErrorCode;
use wire::describe_producers::{PartitionResult, ProducerState, Request, Response, TopicResult};

use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::incremental_response::IncrementalResponse;
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::catalog::Catalog;
use crate::node::core::Core;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let core = call.core.clone();
    let (catalog, permit) = (core.catalog(), call.permit());

    let mut response = IncrementalResponse::begin::<Response<'_>>(&call, request.topics.len());
    for topic in &request.topics {
        let denied = permit.topic(Operation::Read, topic.name).err();
        let result = TopicResult { name: Cow::Borrowed(topic.name), partitions: Vec::new() };
        response.open(&result, topic.partition_indexes.len());

        for &index in &topic.partition_indexes {
            let result = match denied {
                Some(error_code) => {
                    PartitionResult { partition_index: index, error_code, ..PartitionResult::default() }
                }
                None => describe(&core, &catalog, topic.name, index, &mut response).await,
            };
            response.push(&result).await;
        }
        response.close();
    }
    response.finish();
    Ok(())
}

async fn describe<R: Runtime>(
    core: &Rc<Core<R>>,
    catalog: &Catalog,
    topic: &str,
    index: i32,
    response: &mut IncrementalResponse<'_, R>,
) -> PartitionResult<'static> {
    let mut result = PartitionResult { partition_index: index, ..PartitionResult::default() };
    match partition_lookup::find(catalog, topic, index) {
        Err(code) => result.error_code = code,
        Ok((_, state)) if !state.replicas.contains(&core.node.id) => {
            result.error_code = ErrorCode::NotLeaderOrFollower
        }
        Ok(_) if response.is_full() => {
            result.error_code = ErrorCode::InvalidRequest;
            result.error_message =
                Some("too many producers for one response; request fewer partitions".into());
        }
        Ok((key, state)) => loop {
            // A long list stays on its core until the response has its turn, so that waiting requests hold little.
            let count_max = response.spare_bytes() / size_of::<ProducerState>();
            let lookup = move |core: Rc<Core<R>>| async move {
                core.shard.reader().producers(key).map(|all| (all.len() <= count_max).then_some(all))
            };

            match core.call(core.node.core_of(state), lookup).await {
                Ok(Some(producers)) => {
                    break result.active_producers = producers.iter().map(state_of).collect();
                }
                Ok(None) => response.wait_for_turn().await,
                Err(error) => break result.error_code = errors::from_fetch_error(&error),
            }
        },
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
