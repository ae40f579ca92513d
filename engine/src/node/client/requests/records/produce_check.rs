//! Validates a produced batch and recompresses it if the topic's `compression.type` requires that.
//!
//! These cases are cheap enough to run inline on the connection's core:
//!
//! - An uncompressed batch that stays uncompressed. Scanning its records costs little more than the checksum.
//! - A compressed batch that decompresses to at most [`INLINE_DECOMPRESS_BYTES_MAX`].
//! - Recompressing a batch whose uncompressed size is at most [`INLINE_COMPRESS_BYTES_MAX`].
//!
//! All other batches are offloaded to a background thread, and only their own connection waits.

use std::borrow::Cow;
use std::cell::RefCell;

use base::io::Runtime;
use base::record::{
    BatchError, BatchHeader, BatchSummary, BatchValidator, Codec, Compression, InflateError, Limits, Patch,
};
use metadata::config::TopicSettings;

use crate::node::core::Core;

/// The most record bytes that are decompressed on the core's thread. This takes 30 to 45 µs, or 120 µs with gzip. A
/// round trip to another thread takes as long and uses more CPU.
const INLINE_DECOMPRESS_BYTES_MAX: usize = 64 * 1024;

/// The most record bytes that are compressed on the core's thread. Compression is up to ten times slower than
/// decompression.
const INLINE_COMPRESS_BYTES_MAX: usize = 4 * 1024;

/// The bytes copied between opportunities to yield to other tasks.
const COPY_CHUNK_BYTES: usize = 1024 * 1024;

/// A validated batch that is ready to append.
#[derive(Debug)]
pub(crate) struct ValidatedBatch<'a> {
    /// The batch, borrowed from the request unless it was patched or recompressed.
    pub(crate) batch: Cow<'a, [u8]>,
    /// The log append time in milliseconds, or -1 if the topic uses `CreateTime`.
    pub(crate) append_time: i64,
}

impl<'a> ValidatedBatch<'a> {
    fn new(batch: Cow<'a, [u8]>, patch: Option<Patch>) -> ValidatedBatch<'a> {
        let append_time = if let Some(Patch::AppendTime(at)) = patch { at.0 } else { -1 };
        ValidatedBatch { batch, append_time }
    }
}

/// Indicates that a batch is too expensive to process on the core's thread.
pub(crate) struct NeedsOffload {
    /// Set if the batch is already validated and only needs recompression.
    summary: Option<BatchSummary>,
}

/// Returns the compression to convert to, or `None` if a batch in `codec` can be stored unchanged.
fn target_compression(compression: Option<Compression>, codec: Codec) -> Option<Compression> {
    compression.filter(|to| to.codec != codec)
}

/// Validates and recompresses a batch on the core's thread. Returns [`NeedsOffload`] if that would take too long.
pub(crate) fn validate_inline<'a>(
    inspector: &RefCell<BatchValidator>,
    settings: &TopicSettings,
    limits: &Limits,
    batch: &'a [u8],
) -> Result<Result<ValidatedBatch<'a>, BatchError>, NeedsOffload> {
    let is_compressed = BatchHeader::peek(batch).is_some_and(|h| h.attributes().codec() != Some(Codec::None));
    if is_compressed && batch.len() > INLINE_DECOMPRESS_BYTES_MAX {
        return Err(NeedsOffload { summary: None });
    }
    let mut inspector = inspector.borrow_mut();
    let inline_limits =
        Limits { inflate_bytes_max: limits.inflate_bytes_max.min(INLINE_DECOMPRESS_BYTES_MAX), ..*limits };
    let summary = match inspector.validate(batch, &inline_limits) {
        Ok(summary) => summary,
        Err(BatchError::Inflate(InflateError::TooLarge { max })) if max < limits.inflate_bytes_max => {
            return Err(NeedsOffload { summary: None });
        }
        Err(error) => return Ok(Err(error)),
    };
    let batch = match target_compression(settings.compression, summary.codec) {
        Some(_) if summary.plain_bytes > INLINE_COMPRESS_BYTES_MAX => {
            return Err(NeedsOffload { summary: Some(summary) });
        }
        Some(to) => inspector.recompress(batch, &summary, to, limits.max_bytes).map(Cow::Owned),
        None => Ok(match summary.patch {
            Some(patch) => Cow::Owned(patched(batch.to_vec(), patch)),
            None => Cow::Borrowed(batch),
        }),
    };
    Ok(batch.map(|batch| ValidatedBatch::new(batch, summary.patch)))
}

/// Validates and recompresses a batch on a background thread.
pub(crate) async fn validate_offloaded<'a, R: Runtime>(
    core: &Core<R>,
    settings: &TopicSettings,
    limits: &Limits,
    batch: &'a [u8],
    NeedsOffload { summary }: NeedsOffload,
) -> Result<ValidatedBatch<'a>, BatchError> {
    thread_local! {
        static INSPECTOR: RefCell<BatchValidator> = RefCell::default();
    }
    let reservation = core.offload.acquire(batch.len()).await;
    let mut copy = Vec::with_capacity(batch.len());
    for part in batch.chunks(COPY_CHUNK_BYTES) {
        let work = core.begin_work();
        copy.extend_from_slice(part);
        core.end_work(work).await;
    }
    // Read the clock again, because batches with later timestamps may have been appended during the wait.
    let limits = Limits { now: core.now().wall, ..*limits };
    let compression = settings.compression;
    let work = move || {
        INSPECTOR.with_borrow_mut(|inspector| {
            let summary = match summary {
                Some(summary) => summary,
                None => inspector.validate(&copy, &limits)?,
            };
            let changed = match (target_compression(compression, summary.codec), summary.patch) {
                (Some(to), _) => Some(inspector.recompress(&copy, &summary, to, limits.max_bytes)?),
                (None, patch) => patch.map(|patch| patched(copy, patch)),
            };
            Ok::<_, BatchError>((changed, summary.patch))
        })
    };
    let (changed, patch) = core.runtime.run_offloaded(work).await?;
    drop(reservation);
    Ok(ValidatedBatch::new(changed.map_or(Cow::Borrowed(batch), Cow::Owned), patch))
}

fn patched(mut batch: Vec<u8>, patch: Patch) -> Vec<u8> {
    patch.apply(&mut batch);
    batch
}
