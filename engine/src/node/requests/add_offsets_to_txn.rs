//! AddOffsetsToTxn (25): adds a group's `__consumer_offsets` partition to the producer's transaction.

use wire::ErrorCode;
use wire::add_offsets_to_txn::{Request, Response};

use super::call::{Call, Refused};
use super::{group, internal_topics, transaction};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::OFFSETS_TOPIC;
use crate::txn::{Ask, Producer, What};

/// The first version that supports PRODUCER_FENCED.
const VERSION_WITH_FENCED: i16 = 2;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let permit = call.permit();
    let authorized = permit
        .transactional_id(Operation::Write, request.transactional_id)
        .and_then(|()| permit.group(Operation::Read, request.group_id));
    let added = match authorized {
        Ok(()) => add(&call, request.transactional_id, producer, request.group_id).await,
        Err(code) => Err(code),
    };
    let error_code = match added {
        Ok(()) => ErrorCode::None,
        Err(code) => transaction::known(code, version, VERSION_WITH_FENCED),
    };
    call.answer(&Response { error_code, ..Response::default() });
    Ok(())
}

async fn add<R: Runtime>(
    call: &Call<'_, R>,
    id: &str,
    producer: Producer,
    group_id: &str,
) -> Result<(), ErrorCode> {
    internal_topics::create_unless_there(call.core, OFFSETS_TOPIC).await?;
    let partition = group::partition_of_group(&call.core.catalog(), group_id).map_err(group::of_unready)?.0;
    let partitions = vec![(OFFSETS_TOPIC.to_owned(), partition)];
    let command =
        Ask { transactional_id: id.to_owned(), what: What::Add { producer, partitions, bumps: false } };
    call.core.transact(command).await.map(|_| ()).map_err(|refusal| transaction::of_refusal(&refusal))
}
