//! Reads one journal file in large chunks, working around unreadable blocks.

use base::CoreId;
use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskResult, FileName, IO_BYTES_MAX};

use super::error::{LossPolicy, RecoveryError};
use crate::journal::{
    FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, FrameHeader, FrameView, Lane, may_belong_to_core,
};

/// With more unreadable blocks than this in one file, the disk is considered broken.
pub(super) const UNREADABLE_BLOCKS_MAX: usize = 64;

/// An open journal file that has been written to.
#[derive(Clone)]
pub(crate) struct ReplayFile<D: Disk> {
    pub(crate) name: FileName,
    pub(crate) handle: D::File,
    pub(crate) header: FileHeader,
    pub(crate) bytes: u64,
}

/// A journal file with unreadable blocks, and the reason why recovery does not need them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SkippedBlocks {
    pub(crate) file: FileName,
    pub(crate) why: &'static str,
}

/// The state of a journal file, determined from its header and first frame.
pub(crate) enum JournalHeaderState {
    /// The header is valid and current.
    Valid(FileHeader),
    /// The header is corrupt. Its incarnation and first sequence number were taken from the first frame.
    Corrupt(FileHeader),
    /// The header is all zeros, as in an unused file, and was reconstructed from the first frame.
    Zeroed(FileHeader),
    /// The header is unreadable and was reconstructed from the first frame.
    Unreadable(FileHeader),
    /// The header is valid, but the first frame has a later incarnation. Either the file was reused and its new
    /// header was lost, or the frame is a misdirected write that belongs to another file.
    OlderThanFrame { header: FileHeader, frame: FileHeader },
    /// The header is all zeros and the first frame is invalid, but something was written to the file.
    Unidentified,
    /// The file was preallocated but never used.
    Unused,
    /// The header is unreadable, but no frame was ever written to the file.
    UnreadableUnused,
}

/// Holds the most recently read chunk of a journal file. The chunk is copied out of the buffer pool, because several
/// readers are open at once and a large frame may need the whole pool.
#[derive(Default)]
pub(crate) struct JournalReadWindow {
    chunk: Vec<u8>,
    /// The chunk's position in the file.
    start: u64,
    /// Whether any read of this file hit an unreadable block.
    pub(crate) saw_unreadable: bool,
}

impl JournalReadWindow {
    /// Copies the frame at `position` into `scratch`, or just one block if no frame of the file's incarnation starts
    /// there. If a block is unreadable, returns `Ok(Some(error))` and leaves at most the first block in `scratch`.
    ///
    /// # Errors
    /// A disk error other than an unreadable block.
    pub(crate) async fn load<D: Disk>(
        &mut self,
        disk: &D,
        file: &ReplayFile<D>,
        position: u64,
        scratch: &mut Vec<u8>,
    ) -> DiskResult<Option<DiskError>> {
        scratch.clear();
        if let Some(unreadable) = self.fill(disk, file, position, BLOCK, scratch).await? {
            return Ok(Some(unreadable));
        }
        let header = FrameHeader::peek(scratch).filter(|h| h.incarnation() == file.header.incarnation());
        let Some(bytes) = header.map(|h| h.disk_bytes()) else { return Ok(None) };
        if position + bytes as u64 > file.bytes {
            return Ok(None);
        }
        let unreadable = self.fill(disk, file, position, bytes, scratch).await?;
        if unreadable.is_some() {
            scratch.truncate(BLOCK);
        }
        Ok(unreadable)
    }

    /// Extends `scratch`, which starts at `position`, to `bytes` bytes or the end of the file. Returns
    /// `Ok(Some(error))` at an unreadable block.
    async fn fill<D: Disk>(
        &mut self,
        disk: &D,
        file: &ReplayFile<D>,
        position: u64,
        bytes: usize,
        scratch: &mut Vec<u8>,
    ) -> DiskResult<Option<DiskError>> {
        while scratch.len() < bytes {
            let at = position + scratch.len() as u64;
            if let Some(buffered) = self.buffered_from(at) {
                scratch.extend_from_slice(&buffered[..buffered.len().min(bytes - scratch.len())]);
                continue;
            }
            if at >= file.bytes {
                break;
            }
            let chunk = match read_narrowing(disk, &file.handle, at).await? {
                ChunkRead::Full(chunk) | ChunkRead::Partial(chunk) if chunk.is_empty() => break,
                ChunkRead::Full(chunk) => chunk,
                ChunkRead::Partial(chunk) => {
                    self.saw_unreadable = true;
                    chunk
                }
                ChunkRead::Unreadable(error) => {
                    self.saw_unreadable = true;
                    return Ok(Some(error));
                }
            };
            chunk[..].clone_into(&mut self.chunk);
            self.start = at;
        }
        Ok(None)
    }

    /// Returns the buffered bytes from file position `at` onward.
    fn buffered_from(&self, at: u64) -> Option<&[u8]> {
        let skip = usize::try_from(at.checked_sub(self.start)?).ok()?;
        self.chunk.get(skip..).filter(|buffered| !buffered.is_empty())
    }
}

/// The result of `read_narrowing`.
enum ChunkRead<C> {
    /// The full-size read succeeded.
    Full(C),
    /// Only a smaller read succeeded, because the full range contains an unreadable block.
    Partial(C),
    /// Not even the first block can be read.
    Unreadable(DiskError),
}

/// Reads a chunk at `at`, halving its size after each I/O error so that a bad block does not hide the valid blocks
/// before it.
async fn read_narrowing<D: Disk>(disk: &D, file: &D::File, at: u64) -> DiskResult<ChunkRead<D::Chunk>> {
    let mut want = IO_BYTES_MAX;
    loop {
        match disk.read(file, at, want).await {
            Ok(chunk) if want == IO_BYTES_MAX => return Ok(ChunkRead::Full(chunk)),
            Ok(chunk) => return Ok(ChunkRead::Partial(chunk)),
            Err(error) if error.fault != DiskFault::Io => return Err(error),
            Err(error) if want == BLOCK => return Ok(ChunkRead::Unreadable(error)),
            Err(_) => want /= 2,
        }
    }
}

/// Reads a journal file's header. A frame is only written after its file's header, and carries the incarnation and
/// sequence number under its own checksum. The first frame can therefore replace a header that is corrupt, unreadable,
/// lost, or left from an earlier incarnation (provided that no other file has the frame's incarnation).
///
/// This is also safe if the file's latest incarnation wrote no frame. Nothing was flushed in it then, and the file
/// starts with zeros or with an old frame that a checkpoint covers.
///
/// # Errors
/// See [`RecoveryError`].
pub(crate) async fn open_journal<D: Disk>(
    disk: &D,
    core: CoreId,
    lane: Lane,
    name: &FileName,
    handle: &D::File,
    policy: LossPolicy,
) -> Result<JournalHeaderState, RecoveryError> {
    let is_own =
        |incarnation| may_belong_to_core(incarnation, core.0) && Lane::of_incarnation(incarnation) == lane;
    let is_corrupt = |block: &[u8]| policy != LossPolicy::Refuse && FileHeader::has_corrupt_version(block);
    let (header, zeros, unreadable) = match disk.read(handle, 0, BLOCK).await {
        Ok(block) if FileHeader::is_newer(&block) && !is_corrupt(&block) => {
            return Err(RecoveryError::NewerFormat(name.clone()));
        }
        Ok(block) => {
            // A header of another core or lane is a misdirected write.
            let header = FileHeader::read(&block).filter(|header| {
                header.core() == core.0 && Lane::of_incarnation(header.incarnation()) == lane
            });
            (header, block.iter().all(|b| *b == 0), None)
        }
        Err(error) if error.fault == DiskFault::Io => (None, false, Some(error)),
        Err(error) => return Err(error.into()),
    };
    if let Some(header) = header
        && !starts_with_later_incarnation(disk, handle, header, is_own).await?
    {
        return Ok(JournalHeaderState::Valid(header));
    }
    let bytes = match first_frame(disk, handle).await? {
        FirstFrame::Bytes(bytes) => bytes,
        FirstFrame::Unreadable(error) => return header.map(JournalHeaderState::Valid).ok_or(error.into()),
    };
    let claimed = FrameHeader::peek(&bytes).filter(|h| is_own(h.incarnation()));
    let frame = claimed.and_then(|h| FrameView::verify(&bytes, h.incarnation(), h.sequence()).ok());
    let no_frame = bytes.len() >= BLOCK && bytes[..BLOCK].iter().all(|b| *b == 0);
    match (header, frame, unreadable) {
        (Some(header), None, _) => Ok(JournalHeaderState::Valid(header)),
        (Some(header), Some(frame), _) if frame.header.incarnation() <= header.incarnation() => {
            Ok(JournalHeaderState::Valid(header))
        }
        (header, Some(frame), unreadable) => {
            let frame = frame.header;
            let mark = frame.flush_mark().min(frame.sequence().saturating_sub(1));
            let frame = FileHeader::new(core.0, frame.incarnation(), frame.sequence().max(1), mark);
            if let Some(header) = header {
                return Ok(JournalHeaderState::OlderThanFrame { header, frame });
            }
            if unreadable.is_some() {
                return Ok(JournalHeaderState::Unreadable(frame));
            }
            Ok(if zeros { JournalHeaderState::Zeroed(frame) } else { JournalHeaderState::Corrupt(frame) })
        }
        (None, None, None) if zeros && looks_blank(&bytes) => Ok(JournalHeaderState::Unused),
        (None, None, None) if zeros => Ok(JournalHeaderState::Unidentified),
        (None, None, None) => Err(RecoveryError::JournalHeader(name.clone())),
        (None, None, Some(_)) if no_frame => Ok(JournalHeaderState::UnreadableUnused),
        (None, None, Some(error)) => Err(error.into()),
    }
}

/// Whether every block of `bytes` has zeros where a frame header would be. Checking only the chunk that was read for
/// the first frame keeps startup from scanning unused files.
fn looks_blank(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK).all(|block| block.iter().take(FRAME_HEADER_BYTES).all(|byte| *byte == 0))
}

/// Whether the block after `header` looks like the start of a frame with a later incarnation. Only that block is
/// read, so that the cost of skipping a file does not depend on its frame sizes.
async fn starts_with_later_incarnation<D: Disk>(
    disk: &D,
    handle: &D::File,
    header: FileHeader,
    is_own: impl Fn(u64) -> bool,
) -> DiskResult<bool> {
    let is_later = |f: FrameHeader| f.incarnation() > header.incarnation() && is_own(f.incarnation());
    match disk.read(handle, FILE_HEADER_BYTES, BLOCK).await {
        Ok(block) => Ok(FrameHeader::peek(&block).is_some_and(is_later)),
        Err(error) if error.fault == DiskFault::Io => Ok(false),
        Err(error) => Err(error),
    }
}

/// The data that follows the file header.
enum FirstFrame {
    /// The whole frame, or at least the first block if no frame starts there.
    Bytes(Vec<u8>),
    Unreadable(DiskError),
}

async fn first_frame<D: Disk>(disk: &D, handle: &D::File) -> DiskResult<FirstFrame> {
    let (mut bytes, mut wanted) = (Vec::new(), BLOCK);
    while bytes.len() < wanted {
        let at = FILE_HEADER_BYTES + bytes.len() as u64;
        let chunk = match read_narrowing(disk, handle, at).await? {
            ChunkRead::Full(chunk) | ChunkRead::Partial(chunk) => chunk,
            ChunkRead::Unreadable(error) => return Ok(FirstFrame::Unreadable(error)),
        };
        bytes.extend_from_slice(&chunk);
        if chunk.is_empty() || !chunk.len().is_multiple_of(BLOCK) {
            break;
        }

        wanted = FrameHeader::peek(&bytes).map_or(0, |header| header.disk_bytes());
    }
    Ok(FirstFrame::Bytes(bytes))
}
