//! Writes one salvaged segment and its indexes. A file that already has the right contents is not copied.

use base::Offset;
use base::io::{Disk, DiskResult, FileName};
use base::record::BatchHeader;

use super::files::{FileReader, FileWriter, SalvageEntries};
use crate::log::IndexTail;
use crate::log::names::SegmentFile;

/// Kafka's default `index.interval.bytes`. Indexes are only hints, so the topic's own setting is not needed.
const INDEX_INTERVAL_BYTES: u32 = 4096;

pub(super) struct SegmentOutput<'a, D: Disk> {
    disk: &'a D,
    dir: FileName,
    pub(super) index: IndexTail,
    original: FileReader<D>,
    /// The replacement file. `None` until the output first differs from the original.
    rewritten: Option<FileWriter<D>>,
}

impl<'a, D: Disk> SegmentOutput<'a, D> {
    pub(super) async fn open(disk: &'a D, dir: FileName, base: Offset) -> DiskResult<Self> {
        let original = FileReader::open(disk, &dir.join(SegmentFile::Log.name(base))).await?;
        Ok(SegmentOutput { disk, dir, index: IndexTail::new(base), original, rewritten: None })
    }

    /// Whether the batches so far are exactly the original file.
    pub(super) fn is_unchanged(&self) -> bool {
        self.rewritten.is_none() && self.original.size() == Some(self.index.end().into())
    }

    /// Appends a batch. `original_position` is its position in the original file, if that file contains it.
    pub(super) async fn append(
        &mut self,
        header: &BatchHeader,
        bytes: &[u8],
        original_position: Option<u64>,
    ) -> DiskResult<()> {
        if self.rewritten.is_some() || original_position != Some(self.index.end().into()) {
            let writer = self.take_writer().await?;
            self.rewritten.insert(writer).append(bytes).await?;
        }
        assert!(
            self.index.on_batch(header, self.index.end(), INDEX_INTERVAL_BYTES),
            "the batch fits its segment"
        );
        Ok(())
    }

    /// Returns the name of the temporary file. The name has a suffix that the broker cleans up, in case an
    /// interrupted salvage leaves the file behind.
    fn temporary_name(&self) -> FileName {
        self.dir.join(SegmentFile::Log.copied_name(self.index.base(), 0))
    }

    async fn take_writer(&mut self) -> DiskResult<FileWriter<D>> {
        if let Some(writer) = self.rewritten.take() {
            return Ok(writer);
        }
        self.disk.make_dir(&self.dir).await?;
        let mut writer = FileWriter::create(self.disk, &self.temporary_name()).await?;
        writer.append_from(&mut self.original, self.index.end().into()).await?;
        Ok(writer)
    }

    /// Installs the files. If the segment differs from the original, the original is first copied to `set_aside`.
    pub(super) async fn finish(mut self, set_aside: Option<&SalvageEntries>) -> DiskResult<IndexTail> {
        let (disk, base) = (self.disk, self.index.base());
        if !self.is_unchanged() {
            self.take_writer().await?.finish().await?;
            let name = self.dir.join(SegmentFile::Log.name(base));
            if let Some(set_aside) = set_aside {
                set_aside.copy_file(disk, &name).await?;
            }
            disk.rename(&self.temporary_name(), &name).await?;
            disk.sync_dir(&self.dir).await?;
        }
        self.index.finish();
        for (kind, (_, bytes)) in [
            (SegmentFile::Index, self.index.offsets.unwritten()),
            (SegmentFile::TimeIndex, self.index.times.unwritten()),
            (SegmentFile::TxnIndex, self.index.aborted.unwritten()),
        ] {
            let name = self.dir.join(kind.name(base));
            match kind == SegmentFile::TxnIndex && bytes.is_empty() {
                true => disk.remove(&name).await?,
                false => disk.replace(&name, bytes.to_vec()).await?,
            }
        }
        Ok(self.index)
    }
}
