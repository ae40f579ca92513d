//! Unaligned reads, and moves to `set-aside/`.

use base::io::{BLOCK, Disk, DiskFault, DiskResult, FileName, IO_BYTES_MAX, Open, rewrite_and_flush};

/// Reads any range of a file. A missing file reads as empty.
pub(super) struct FileReader<D: Disk> {
    disk: D,
    file: Option<D::File>,
    len: u64,
    window: Vec<u8>,
    window_start: u64,
}

impl<D: Disk> FileReader<D> {
    pub(super) async fn open(disk: &D, name: &FileName) -> DiskResult<FileReader<D>> {
        let (len, file) = match disk.open(name, Open::Existing).await {
            Ok(file) => (disk.len(&file).await?, Some(file)),
            Err(error) if error.fault == DiskFault::NotFound => (0, None),
            Err(error) => return Err(error),
        };
        Ok(FileReader { disk: disk.clone(), file, len, window: Vec::new(), window_start: 0 })
    }

    /// The length, or `None` if the file is missing.
    pub(super) fn size(&self) -> Option<u64> {
        self.file.as_ref().map(|_| self.len)
    }

    /// Returns fewer than `len` bytes only at the end of the file.
    pub(super) async fn read(&mut self, position: u64, len: usize) -> DiskResult<Vec<u8>> {
        let (mut bytes, mut at, end) =
            (Vec::new(), position, position.saturating_add(len as u64).min(self.len));
        while let Some(file) = self.file.as_ref().filter(|_| at < end) {
            if !(self.window_start..self.window_start + self.window.len() as u64).contains(&at) {
                let start = at - at % BLOCK as u64;
                self.disk.read(file, start, IO_BYTES_MAX).await?[..].clone_into(&mut self.window);
                self.window_start = start;
            }
            let rest = self.window.get((at - self.window_start) as usize..).unwrap_or_default();
            if rest.is_empty() {
                break;
            }
            bytes.extend_from_slice(&rest[..rest.len().min((end - at) as usize)]);
            at = position + bytes.len() as u64;
        }
        Ok(bytes)
    }
}

/// The entries in `set-aside/` that one salvage creates.
pub(super) struct SalvageEntries {
    prefix: String,
}

impl SalvageEntries {
    pub(super) async fn unused<D: Disk>(disk: &D) -> DiskResult<SalvageEntries> {
        let dir = FileName::new("set-aside");
        let number = |name: &str| name.strip_prefix("salvage-")?.split('-').next()?.parse::<u32>().ok();
        let last = disk.list(&dir).await?.iter().filter_map(|entry| number(entry.name.base())).max();
        Ok(SalvageEntries { prefix: format!("{dir}/salvage-{}", u64::from(last.unwrap_or(0)) + 1) })
    }

    /// Creates the entry for the directory of `file`, and returns the path of the file in it.
    async fn destination<D: Disk>(&self, disk: &D, file: &FileName) -> DiskResult<FileName> {
        let source = file.parent().expect("salvaged files are in directories");
        let entry = FileName::new(format!("{}-{}", self.prefix, source.as_str().replace('/', "-")));
        disk.make_dir(&entry).await?;
        Ok(entry.join(file.base()))
    }

    pub(super) async fn move_file<D: Disk>(&self, disk: &D, file: &FileName) -> DiskResult<()> {
        let to = self.destination(disk, file).await?;
        disk.rename(file, &to).await?;
        disk.sync_all(&[]).await
    }

    /// Copies a file that is about to be replaced to `set-aside/`. The file is not moved, because a repeated salvage
    /// must still find it.
    pub(super) async fn copy_file<D: Disk>(&self, disk: &D, file: &FileName) -> DiskResult<()> {
        let mut source = FileReader::open(disk, file).await?;
        let Some(len) = source.size() else { return Ok(()) };
        let mut copy = FileWriter::create(disk, &self.destination(disk, file).await?).await?;
        copy.append_from(&mut source, len).await?;
        copy.finish().await?;
        disk.sync_all(&[]).await
    }
}

/// Writes a new file sequentially.
pub(super) struct FileWriter<D: Disk> {
    disk: D,
    file: D::File,
    written: u64,
    pending: Vec<u8>,
}

impl<D: Disk> FileWriter<D> {
    /// The size of each write. It is large because every write is flushed.
    const WRITE_BYTES: usize = 8 << 20;

    pub(super) async fn create(disk: &D, name: &FileName) -> DiskResult<FileWriter<D>> {
        let file = disk.open(name, Open::OrCreate).await?;
        Ok(FileWriter { disk: disk.clone(), file, written: 0, pending: Vec::new() })
    }

    pub(super) async fn append(&mut self, bytes: &[u8]) -> DiskResult<()> {
        self.pending.extend_from_slice(bytes);
        if self.pending.len() >= Self::WRITE_BYTES {
            let blocks = self.pending.len() / BLOCK * BLOCK;
            rewrite_and_flush(&self.disk, &self.file, self.written, &self.pending[..blocks]).await?;
            self.pending.drain(..blocks);
            self.written += blocks as u64;
        }
        Ok(())
    }

    /// Appends the first `len` bytes of another file.
    pub(super) async fn append_from(&mut self, source: &mut FileReader<D>, len: u64) -> DiskResult<()> {
        for at in (0..len).step_by(IO_BYTES_MAX) {
            self.append(&source.read(at, IO_BYTES_MAX.min((len - at) as usize)).await?).await?;
        }
        Ok(())
    }

    pub(super) async fn finish(self) -> DiskResult<()> {
        rewrite_and_flush(&self.disk, &self.file, self.written, &self.pending).await?;
        self.disk.truncate(&self.file, self.written + self.pending.len() as u64).await?;
        self.disk.flush(&self.file).await
    }
}
