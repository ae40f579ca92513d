//! Builds the record batches for a dead-letter topic (KIP-1191).

use std::ops::{ControlFlow, Range};

use base::record::{
    BatchBuilder, BatchHeader, Codec, HEADER_BYTES, Record, Records, TimestampType, payload,
    stamp_append_time,
};
use base::{Offset, ProducerEpoch, ProducerId, WallMs};
use metadata::config::{BATCH_BYTES_MAX, INFLATED_BYTES_MAX};

use super::snapshot::{DeadLetterCause, DeadLetterRange};

/// No more records are added to a batch once it reaches this size. This bounds the work and memory of one write.
const BATCH_BYTES: usize = 256 << 10;

/// Upper bounds on the encoding overhead, such as length fields, of one record and of one record header.
const RECORD_OVERHEAD: usize = 27;
const HEADER_OVERHEAD: usize = 10;

/// The values that are the same for all records in one batch for the dead-letter topic.
#[derive(Clone, Debug)]
pub struct DeadLetterContext {
    /// The share group.
    pub group: String,
    /// The source topic.
    pub topic: String,
    /// The source partition.
    pub partition: i32,
    /// The timestamp of the dead letters.
    pub now: WallMs,
    /// The dead-letter topic's `max.message.bytes`.
    pub message_bytes_max: usize,
    /// The dead-letter topic's `segment.bytes`.
    pub segment_bytes: usize,
}

/// Why the dead letter of the record at `offset` cannot be written with the current settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum DeadLetterBatchError {
    #[error("the record at offset {offset} is too large; raise the topic's max.message.bytes to {bytes}")]
    LargerThanLimit { offset: Offset, bytes: usize },
    #[error("the record at offset {offset} is too large; raise the topic's segment.bytes to {bytes}")]
    LargerThanSegment { offset: Offset, bytes: usize },
    #[error(
        "the record at offset {offset} cannot be copied, because its batch is malformed or exceeds 128 MiB without \
         compression; set the group's errors.deadletterqueue.copy.record.enable=false until it is written"
    )]
    NotCopyable { offset: Offset },
}

/// A batch for the dead-letter topic. It may cover only the lowest offsets of the records that are waiting to be
/// written there.
#[derive(Debug)]
pub struct DeadLetterBatch {
    /// The encoded record batch.
    pub bytes: Vec<u8>,
    /// The source offsets that the batch covers.
    pub offsets: Vec<Range<Offset>>,
    /// The number of records in the batch that have only headers, without a copy of the original key and value.
    pub without_copy: usize,
}

impl DeadLetterBatch {
    /// Builds a batch of dead letters for as many of the `pending` records as fit. `pending` must be in ascending
    /// offset order.
    ///
    /// `originals` holds the source batches, starting at the first pending offset. The result covers no offsets
    /// beyond those batches. If `originals` is empty, no record contents are copied. A record that is missing gets a
    /// dead letter with headers only.
    ///
    /// A dead letter that exceeds the topic's size limit gets a batch of its own, with the codec of its source batch.
    /// The limit then applies to the record as it was produced, without the added headers.
    ///
    /// # Errors
    /// If the first pending record cannot be copied.
    ///
    /// # Panics
    /// If `pending` is empty.
    pub fn build(
        context: &DeadLetterContext,
        pending: &[DeadLetterRange],
        originals: &[u8],
    ) -> Result<DeadLetterBatch, DeadLetterBatchError> {
        let first = pending[0].offsets.start;
        let mut pending = pending.iter().flat_map(|range| {
            (range.offsets.start.0..range.offsets.end.0).map(move |offset| (Offset(offset), range))
        });
        let mut builder = Builder {
            context,
            batch: BatchBuilder::new(Codec::None),
            offsets: Vec::new(),
            without_copy: 0,
            oversized: None,
        };

        // A full batch is not an error: the caller continues with the remaining records.
        let _ = match originals {
            [] => pending.try_for_each(|(offset, range)| builder.push(offset, range, None)),
            _ => builder.push_copies(pending, originals),
        };
        builder.finish(first)
    }
}

/// Rebuilds a batch of dead letters without those up to `last_sequence`, which the topic already has. Returns `None` if
/// no others remain.
///
/// A retry can have other boundaries than the original batch, because they depend on settings and on read sizes.
#[must_use]
pub fn dead_letters_after(batch: &[u8], last_sequence: i32) -> Option<Vec<u8>> {
    let header = BatchHeader::peek(batch)?;
    let (mut rest, next) = (BatchBuilder::new(Codec::None), last_sequence.checked_add(1)?);
    rest.set_producer(ProducerId(header.producer_id()), ProducerEpoch(header.producer_epoch()), next);
    let written = next.abs_diff(header.base_sequence()) as usize;

    // Only a batch with a single dead letter is compressed, and that one is skipped.
    for record in Records::of(header, &batch[HEADER_BYTES..]).map_while(Result::ok).skip(written) {
        let headers: Vec<_> = record.headers.map(|header| (header.key, header.value)).collect();
        rest.push(header.max_timestamp(), record.key, record.value, &headers);
    }
    let mut rest = (rest.count() > 0).then(|| rest.finish())?;
    if header.attributes().timestamp_type() == TimestampType::LogAppendTime {
        stamp_append_time(&mut rest, WallMs(header.max_timestamp()));
    }
    Some(rest)
}

struct Builder<'a> {
    context: &'a DeadLetterContext,
    batch: BatchBuilder,
    offsets: Vec<Range<Offset>>,
    without_copy: usize,
    /// Set if the batch consists of one dead letter that exceeds the topic's limits before compression.
    oversized: Option<OversizedDeadLetter>,
}

struct OversizedDeadLetter {
    /// An upper bound on the size of the headers that the broker added.
    added_bytes: usize,
    /// The size of the batch in which the record was produced, or 0 if the record is not copied.
    source_batch_bytes: usize,
}

/// A record of the source partition, and the properties of its batch.
#[derive(Clone, Copy)]
struct SourceRecord<'a> {
    record: &'a Record<'a>,
    codec: Codec,
    batch_bytes: usize,
}

impl Builder<'_> {
    fn push_copies<'a>(
        &mut self,
        pending: impl Iterator<Item = (Offset, &'a DeadLetterRange)>,
        mut originals: &[u8],
    ) -> ControlFlow<()> {
        let mut pending = pending.peekable();
        while let Some(header) = BatchHeader::peek(originals)
            && let Some((batch, rest)) =
                header.total_bytes().and_then(|size| originals.split_at_checked(size))
        {
            originals = rest;
            let end = header.next_offset();
            if pending.peek().is_none_or(|(offset, _)| *offset >= end) {
                continue;
            }

            let (Ok(payload), Some(codec)) =
                (payload(batch, INFLATED_BYTES_MAX), header.attributes().codec())
            else {
                return ControlFlow::Break(());
            };
            let mut records = Records::of(header, &payload).map_while(Result::ok).peekable();
            while let Some((offset, range)) = pending.next_if(|(offset, _)| *offset < end) {
                while records.next_if(|record| record.offset < offset).is_some() {}
                let record = records.peek().filter(|record| record.offset == offset);
                let original = record.map(|record| SourceRecord { record, codec, batch_bytes: batch.len() });
                self.push(offset, range, original)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Adds one dead letter to the batch. Returns `Break` if the batch is full.
    fn push(
        &mut self,
        offset: Offset,
        range: &DeadLetterRange,
        original: Option<SourceRecord<'_>>,
    ) -> ControlFlow<()> {
        let context = self.context;
        let (partition, position, count) =
            (context.partition.to_string(), offset.to_string(), range.delivery_count.to_string());
        // These messages are the same as Kafka's, because applications may match on them.
        let message = match range.cause {
            DeadLetterCause::Rejected => "Offset rejected by client.",
            DeadLetterCause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        };
        let added = [
            ("__dlq.errors.topic", context.topic.as_str()),
            ("__dlq.errors.partition", partition.as_str()),
            ("__dlq.errors.offset", position.as_str()),
            ("__dlq.errors.group", context.group.as_str()),
            ("__dlq.errors.delivery.count", count.as_str()),
            ("__dlq.errors.message", message),
        ];

        let copy = original.map(|original| original.record);
        let added_bytes: usize =
            added.iter().map(|(name, value)| HEADER_OVERHEAD + name.len() + value.len()).sum();
        let size = self.batch.bytes() + RECORD_OVERHEAD + added_bytes + copy.map_or(0, content_bytes);
        let is_oversized = size > context.message_bytes_max.min(context.segment_bytes);
        let is_full = is_oversized || self.oversized.is_some() || self.batch.bytes() >= BATCH_BYTES;
        if is_full && self.batch.count() > 0 {
            return ControlFlow::Break(());
        }

        if is_oversized {
            let source_batch_bytes = original.map_or(0, |original| original.batch_bytes);
            self.oversized = Some(OversizedDeadLetter { added_bytes, source_batch_bytes });
            self.batch = BatchBuilder::new(original.map_or(Codec::None, |original| original.codec));
        }

        let copied =
            copy.into_iter().flat_map(|record| record.headers).map(|header| (header.key, header.value));
        let headers: Vec<_> =
            copied.chain(added.map(|(name, value)| (name.as_bytes(), Some(value.as_bytes())))).collect();
        let (key, value) = copy.map_or((None, None), |record| (record.key, record.value));
        self.batch.push(context.now.0, key, value, &headers);

        self.without_copy += usize::from(copy.is_none());
        match self.offsets.last_mut() {
            Some(last) if last.end == offset => last.end = offset.plus(1),
            _ => self.offsets.push(offset..offset.plus(1)),
        }
        ControlFlow::Continue(())
    }

    /// Encodes the batch. `offset` is the first pending offset.
    fn finish(mut self, offset: Offset) -> Result<DeadLetterBatch, DeadLetterBatchError> {
        if self.batch.count() == 0 {
            return Err(DeadLetterBatchError::NotCopyable { offset });
        }

        let bytes = self.batch.finish();
        if bytes.len() > BATCH_BYTES_MAX as usize {
            return Err(DeadLetterBatchError::NotCopyable { offset });
        }
        if bytes.len() > self.context.segment_bytes {
            return Err(DeadLetterBatchError::LargerThanSegment { offset, bytes: bytes.len() });
        }
        if let Some(OversizedDeadLetter { added_bytes, source_batch_bytes }) = self.oversized {
            // The producer may have compressed the record better than the broker does.
            let produced_bytes = source_batch_bytes.min(bytes.len().saturating_sub(added_bytes));
            if produced_bytes > self.context.message_bytes_max {
                return Err(DeadLetterBatchError::LargerThanLimit { offset, bytes: produced_bytes });
            }
        }

        Ok(DeadLetterBatch { bytes, offsets: self.offsets, without_copy: self.without_copy })
    }
}

fn content_bytes(record: &Record<'_>) -> usize {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.map(|header| HEADER_OVERHEAD + header.key.len() + size(header.value));
    size(record.key) + size(record.value) + headers.sum::<usize>()
}
