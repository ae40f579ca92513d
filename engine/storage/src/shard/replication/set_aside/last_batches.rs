//! Reads the batch headers by which an entry of `set-aside/` is compared with the leader's log.

use base::Offset;
use base::io::{BLOCK, Disk, DiskResult, FileName, Open};
use base::record::BatchHeader;

use super::state::SetAside;
use crate::log::names::SegmentFile;

const READ_BYTES: usize = 16 * BLOCK;

impl<D: Disk> SetAside<D> {
    /// Returns the headers of the first and last batch that an entry's last leader epoch has in its last segment.
    /// Returns `None` if the batches of that segment do not end at `end`, the entry's end offset.
    pub async fn last_batches(
        &self,
        entry: &FileName,
        end: Offset,
    ) -> DiskResult<Option<(BatchHeader, BatchHeader)>> {
        let disk = &self.env.disk;
        let files = disk.list(entry).await?;
        let segments = files.iter().filter_map(|file| match SegmentFile::parse(file.name.base()) {
            Some((base, SegmentFile::Log)) if base < end => Some((base, file)),
            _ => None,
        });
        let Some((_, segment)) = segments.max_by_key(|(base, _)| *base) else { return Ok(None) };
        let file = disk.open(&segment.name, Open::Existing).await?;
        let mut epoch_start: Option<BatchHeader> = None;
        let mut position = 0_u64;
        while position < segment.len {
            let (previous, start) = (position, position - position % BLOCK as u64);
            let bytes = disk.read(&file, start, READ_BYTES).await?.to_vec();
            while let Some(&header) = bytes.get((position - start) as usize..).and_then(BatchHeader::peek) {
                let Some(length) = header.total_bytes() else { return Ok(None) };
                let first = epoch_start
                    .filter(|first| first.leader_epoch() == header.leader_epoch())
                    .unwrap_or(header);
                if header.next_offset() == end {
                    return Ok(Some((first, header)));
                }
                epoch_start = Some(first);
                position += length as u64;
            }
            if position == previous {
                break;
            }
        }
        Ok(None)
    }
}
