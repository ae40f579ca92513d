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
        let (mut batches, mut is_complete) = (None::<(BatchHeader, BatchHeader)>, false);
        let visit = async |header: BatchHeader| {
            let first =
                batches.map(|(first, _)| first).filter(|first| first.leader_epoch() == header.leader_epoch());
            batches = Some((first.unwrap_or(header), header));
            is_complete = header.next_offset() == end;
            !is_complete
        };
        self.visit_batches(entry, end.plus(-1), visit).await?;
        Ok(batches.filter(|_| is_complete))
    }

    /// Passes an entry's batch headers to `visit`, from the start of the segment that holds `from`. Stops when `visit`
    /// returns false, or at a corrupt header.
    pub async fn visit_batches(
        &self,
        entry: &FileName,
        from: Offset,
        mut visit: impl AsyncFnMut(BatchHeader) -> bool,
    ) -> DiskResult<()> {
        let disk = &self.env.disk;
        let files = disk.list(entry).await?;
        let segments = files.iter().filter_map(|file| match SegmentFile::parse(file.name.base()) {
            Some((base, SegmentFile::Log)) => Some((base, file)),
            _ => None,
        });
        let mut segments: Vec<_> = segments.collect();
        segments.sort_by_key(|(base, _)| *base);
        let first = segments.partition_point(|(base, _)| *base <= from).saturating_sub(1);
        'segments: for (at, (_, segment)) in segments.iter().enumerate().skip(first) {
            let file = disk.open(&segment.name, Open::Existing).await?;
            let mut position = 0_u64;
            while position < segment.len {
                let (previous, start) = (position, position - position % BLOCK as u64);
                let bytes = disk.read(&file, start, READ_BYTES).await?.to_vec();
                while position < segment.len
                    && let Some(&header) =
                        bytes.get((position - start) as usize..).and_then(BatchHeader::peek)
                {
                    match header.total_bytes() {
                        Some(length) if visit(header).await => position += length as u64,
                        _ => return Ok(()),
                    }
                    // A reused file can have old data after its last batch.
                    if segments.get(at + 1).is_some_and(|(next, _)| header.next_offset() >= *next) {
                        continue 'segments;
                    }
                }
                if position == previous {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
