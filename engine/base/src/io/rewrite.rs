//! Making durable what a start has read.

use super::{BLOCK, Disk, DiskResult, IO_BYTES_MAX};

/// Writes the bytes that were read at a block position there again, zeros up to the next block behind them, and flushes them.
///
/// A flush alone does not do. Where an earlier process had one that failed, reads may show what the disk has let go of, and no later flush
/// brings it back. A power cut in between does no harm: each sector holds the same bytes before and after.
///
/// # Errors
/// The disk's.
pub async fn write_again<D: Disk>(disk: &D, file: &D::File, at: u64, bytes: &[u8]) -> DiskResult<()> {
    for (part, at) in bytes.chunks(IO_BYTES_MAX).zip((at..).step_by(IO_BYTES_MAX)) {
        let padded = part.len().next_multiple_of(BLOCK);
        let mut buffer = disk.take(padded).unwrap_or_else(|| disk.take_beside(padded));
        buffer[..part.len()].copy_from_slice(part);
        buffer[part.len()..padded].fill(0);
        disk.write(file, at, disk.seal(buffer, padded)).await?;
    }
    disk.flush(file).await
}
