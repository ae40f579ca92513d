//! Responds with MESSAGE_TOO_LARGE to a Produce request that exceeds `socket.request.max.bytes`. Kafka closes the
//! connection instead, which makes the client resend the request until it times out.
//!
//! Only a prefix of the request is available. That is enough for a request with a single batch, which is how clients
//! send requests of this size.

use std::borrow::Cow;

use base::io::Runtime;
use uuid::Uuid;
use wire::produce::{PartitionResponse, ResponseEnd, ResponseWriter};
use wire::{ApiKey, ErrorCode, Reader, RequestHeader, ResponseHeader};

use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;

/// The bytes that may follow the batch: the empty tagged fields of the partition, the topic and the request.
const TRAILING_BYTES_MAX: usize = 3;

/// Builds the error response to a request of `len` bytes that begins with `start`. Returns `None` unless it is a
/// single-batch Produce request that expects a response.
pub(crate) fn error_response<R: Runtime>(
    start: &[u8],
    len: usize,
    out: &Outbox<RecordBytes<R>>,
) -> Option<Reply<RecordBytes<R>>> {
    let mut r = Reader::for_request(start);
    let header = RequestHeader::decode(&mut r).ok()?;
    let version = header.api_version;
    if header.api_key != ApiKey::Produce {
        return None;
    }
    let shape = ApiKey::Produce.shape(version).ok()?;
    r.string(shape).ok()?;
    let acks = r.i16().ok()?;
    r.i32().ok()?;
    let expect_one = |count: Result<Option<u32>, _>| (count.ok()? == Some(1)).then_some(());
    expect_one(r.count(1, shape))?;
    let (name, id) = match version {
        13.. => ("", r.uuid().ok()?),
        _ => (r.string(shape).ok()??, Uuid::nil()),
    };
    expect_one(r.count(1, shape))?;
    let index = r.i32().ok()?;
    let bytes =
        if shape.flexible { r.uvarint().ok()?.checked_sub(1)? as usize } else { r.i32().ok()? as usize };
    let trailing = len.checked_sub(r.position())?.checked_sub(bytes)?;
    // With acks=0 the error is signalled like any other, by closing the connection.
    if trailing > TRAILING_BYTES_MAX || acks == 0 {
        return None;
    }
    let mut writer = out.buffers().writer();
    let frame = writer.begin_frame();
    ResponseHeader { correlation_id: header.correlation_id }.encode(ApiKey::Produce, version, &mut writer);
    let mut results = ResponseWriter::new(version, 1, &mut writer);
    results.topic(name, id, 1);
    results.partition(&PartitionResponse {
        index,
        error_code: ErrorCode::MessageTooLarge,
        base_offset: -1,
        error_message: Some(Cow::Owned(format!("request of {len} bytes exceeds socket.request.max.bytes"))),
        ..PartitionResponse::default()
    });
    results.finish(&ResponseEnd::default());
    writer.end_frame(frame);
    Some(Reply::new(writer))
}
