//! Writes bytes that are not in an I/O buffer, for code that is off the data path.

use super::{BLOCK, Disk, DiskResult, FileName, IO_BYTES_MAX, Open};

/// Rewrites `bytes`, which were read from the block-aligned position `at`, and flushes them. The last block is padded
/// with zeros.
///
/// A flush alone is not enough. If a flush failed in an earlier process, reads can return data that never reached the
/// disk, and no later flush writes it. A power loss during the rewrite is harmless, because each sector holds the
/// same bytes before and after.
///
/// # Errors
/// If the write or the flush fails.
pub async fn rewrite_and_flush<D: Disk>(disk: &D, file: &D::File, at: u64, bytes: &[u8]) -> DiskResult<()> {
    write_padded(disk, file, at, bytes).await?;
    disk.flush(file).await
}

/// Creates or overwrites a file with exactly `bytes`, and returns it unflushed.
///
/// # Errors
/// Returns any disk error.
pub async fn write_whole_file<D: Disk>(disk: &D, name: &FileName, bytes: &[u8]) -> DiskResult<D::File> {
    let file = disk.open(name, Open::OrCreate).await?;
    write_padded(disk, &file, 0, bytes).await?;
    disk.truncate(&file, bytes.len() as u64).await?;
    Ok(file)
}

async fn write_padded<D: Disk>(disk: &D, file: &D::File, at: u64, bytes: &[u8]) -> DiskResult<()> {
    for (part, at) in bytes.chunks(IO_BYTES_MAX).zip((at..).step_by(IO_BYTES_MAX)) {
        let padded = part.len().next_multiple_of(BLOCK);
        let mut buffer = disk.take(padded).unwrap_or_else(|| disk.take_outside_pool(padded));
        buffer[..part.len()].copy_from_slice(part);
        buffer[part.len()..padded].fill(0);
        disk.write(file, at, disk.seal(buffer, padded)).await?;
    }
    Ok(())
}
