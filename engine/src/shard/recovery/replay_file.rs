//! One journal file as recovery reads it: in large chunks, and around blocks that the disk cannot read.

use super::error::{LossPolicy, RecoveryError};
use crate::base::CoreId;
use crate::io::{BLOCK, Disk, DiskError, DiskFault, DiskResult, FileName, IO_BYTES_MAX};
use crate::journal::{FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView, may_be_of};

/// A journal file that was used.
#[derive(Clone)]
pub(crate) struct File<D: Disk> {
    pub(crate) name: FileName,
    pub(crate) handle: D::File,
    pub(crate) header: FileHeader,
    pub(crate) bytes: u64,
}

/// A journal file with something in it that the disk cannot read, and why nothing of that counts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PassedOver {
    pub(crate) file: FileName,
    pub(crate) why: &'static str,
}

/// What the first blocks of a journal file say.
pub(crate) enum Opened {
    /// It holds frames of this use.
    Used(FileHeader),
    /// Its header does not verify: its first frame names incarnation and number too.
    FrameForHeader(FileHeader),
    /// The same where the header is zeros, as before the file's first use.
    FrameBehindZeros(FileHeader),
    /// The same where the disk cannot read the header.
    FirstFrame(FileHeader),
    /// It holds frames of this use, and its first one is of a later use: the header of that one was lost, or the
    /// frame belongs to another file.
    FrameOfLater { header: FileHeader, frame: FileHeader },
    /// It was prepared and never used.
    Unused,
    /// The same, though the disk cannot read its header: no frame was ever written to it.
    NoFrame,
}

/// The chunk of a file that was read last. No more of them: a frame may be larger than the memory that readers
/// may have.
pub(crate) struct Window<D: Disk> {
    chunk: Option<D::Chunk>,
    /// Its position in the file.
    start: u64,
    /// Something of the file could not be read.
    pub(crate) met_unreadable: bool,
}

impl<D: Disk> Window<D> {
    pub(crate) fn new() -> Window<D> {
        Window { chunk: None, start: 0, met_unreadable: false }
    }

    /// Puts the frame at `position` (its first block, if no frame of the file's use is there) into `scratch`. Where
    /// the disk cannot read all of it this is its error, and `scratch` has the first block if that could be read.
    ///
    /// # Errors
    /// The disk's, where it is none of reading a block.
    pub(crate) async fn load(
        &mut self,
        disk: &D,
        file: &File<D>,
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
        // What is replayed of a large frame may need all the memory that there is.
        if bytes > IO_BYTES_MAX {
            self.chunk = None;
        }
        Ok(unreadable)
    }

    /// Fills `scratch`, which begins at `position`, up to so many bytes, as far as the file goes; or says why not.
    async fn fill(
        &mut self,
        disk: &D,
        file: &File<D>,
        position: u64,
        bytes: usize,
        scratch: &mut Vec<u8>,
    ) -> DiskResult<Option<DiskError>> {
        while scratch.len() < bytes {
            let at = position + scratch.len() as u64;
            if let Some(held) = self.from(at) {
                scratch.extend_from_slice(&held[..held.len().min(bytes - scratch.len())]);
                continue;
            }
            if at >= file.bytes {
                break;
            }
            // Its memory may be what the next read waits for.
            self.chunk = None;
            let chunk = match read_narrowing(disk, &file.handle, at).await? {
                Read::All(chunk) | Read::Part(chunk) if chunk.is_empty() => break,
                Read::All(chunk) => chunk,
                Read::Part(chunk) => {
                    self.met_unreadable = true;
                    chunk
                }
                Read::Nothing(error) => {
                    self.met_unreadable = true;
                    return Ok(Some(error));
                }
            };
            (self.chunk, self.start) = (Some(chunk), at);
        }
        Ok(None)
    }

    /// What is held from a position on.
    fn from(&self, at: u64) -> Option<&[u8]> {
        let skip = usize::try_from(at.checked_sub(self.start)?).ok()?;
        self.chunk.as_deref()?.get(skip..).filter(|held| !held.is_empty())
    }
}

/// What a read from a position on gave.
enum Read<C> {
    /// A large chunk.
    All(C),
    /// A smaller one: in the large one is something that the disk cannot read.
    Part(C),
    /// Not even the first block can be read.
    Nothing(DiskError),
}

/// Reads as much from a position on as the disk can, in powers of two of blocks: one bad block must not take
/// its sound neighbours with it.
async fn read_narrowing<D: Disk>(disk: &D, file: &D::File, at: u64) -> DiskResult<Read<D::Chunk>> {
    let mut want = IO_BYTES_MAX;
    loop {
        match disk.read(file, at, want).await {
            Ok(chunk) if want == IO_BYTES_MAX => return Ok(Read::All(chunk)),
            Ok(chunk) => return Ok(Read::Part(chunk)),
            Err(error) if error.fault != DiskFault::Io => return Err(error),
            Err(error) if want == BLOCK => return Ok(Read::Nothing(error)),
            Err(_) => want /= 2,
        }
    }
}

/// What opens a journal file. The first frame names incarnation and number under its own checksum: it stands in
/// for a header that does not verify, cannot be read, was lost, or is that of an earlier use (if no other file is
/// of that use), for a frame is written only behind its header.
///
/// That holds for a file whose latest use left no frame, too: nothing was flushed in it then, and what
/// stands in front is a frame of the use before, which a checkpoint covers, or zeros.
///
/// # Errors
/// See [`RecoveryError`].
pub(crate) async fn open_journal<D: Disk>(
    disk: &D,
    core: CoreId,
    name: &FileName,
    handle: &D::File,
    policy: LossPolicy,
) -> Result<Opened, RecoveryError> {
    let is_corrupt = |block: &[u8]| policy != LossPolicy::Refuse && FileHeader::has_corrupt_version(block);
    let (header, zeros, unreadable) = match disk.read(handle, 0, BLOCK).await {
        Ok(block) if FileHeader::is_newer(&block) && !is_corrupt(&block) => {
            return Err(RecoveryError::Newer(name.clone()));
        }
        Ok(block) => {
            // Another core's went astray.
            let header = FileHeader::read(&block).filter(|header| header.core() == core.0);
            (header, block.iter().all(|b| *b == 0), None)
        }
        Err(error) if error.fault == DiskFault::Io => (None, false, Some(error)),
        Err(error) => return Err(error.into()),
    };
    if let Some(header) = header
        && !is_of_later_use(disk, core, handle, header).await?
    {
        return Ok(Opened::Used(header));
    }
    let bytes = match first_frame(disk, handle).await? {
        FirstFrame::Bytes(bytes) => bytes,
        FirstFrame::Unreadable(error) => return header.map(Opened::Used).ok_or(error.into()),
    };
    let claimed = FrameHeader::peek(&bytes).filter(|h| may_be_of(h.incarnation(), core.0));
    let frame = claimed.and_then(|h| FrameView::verify(&bytes, h.incarnation(), h.sequence()).ok());
    let no_frame = bytes.len() >= BLOCK && bytes[..BLOCK].iter().all(|b| *b == 0);
    match (header, frame, unreadable) {
        (Some(header), None, _) => Ok(Opened::Used(header)),
        (Some(header), Some(frame), _) if frame.header.incarnation() <= header.incarnation() => {
            Ok(Opened::Used(header))
        }
        (header, Some(frame), unreadable) => {
            let frame = frame.header;
            let mark = frame.flush_mark().min(frame.sequence().saturating_sub(1));
            let frame = FileHeader::new(core.0, frame.incarnation(), frame.sequence().max(1), mark);
            if let Some(header) = header {
                return Ok(Opened::FrameOfLater { header, frame });
            }
            if unreadable.is_some() {
                return Ok(Opened::FirstFrame(frame));
            }
            Ok(if zeros { Opened::FrameBehindZeros(frame) } else { Opened::FrameForHeader(frame) })
        }
        (None, None, None) if zeros => Ok(Opened::Unused),
        (None, None, None) => Err(RecoveryError::JournalHeader(name.clone())),
        (None, None, Some(_)) if no_frame => Ok(Opened::NoFrame),
        (None, None, Some(error)) => Err(error.into()),
    }
}

/// Whether the first block behind `header` claims to begin a frame of a later use. It alone is read: what a start
/// reads of files that are passed over must not grow with their frames.
async fn is_of_later_use<D: Disk>(
    disk: &D,
    core: CoreId,
    handle: &D::File,
    header: FileHeader,
) -> DiskResult<bool> {
    let is_later =
        |f: FrameHeader| f.incarnation() > header.incarnation() && may_be_of(f.incarnation(), core.0);
    match disk.read(handle, FILE_HEADER_BYTES, BLOCK).await {
        Ok(block) => Ok(FrameHeader::peek(&block).is_some_and(is_later)),
        Err(error) if error.fault == DiskFault::Io => Ok(false),
        Err(error) => Err(error),
    }
}

/// What stands behind the header.
enum FirstFrame {
    /// A frame, or what else is there: its first block.
    Bytes(Vec<u8>),
    Unreadable(DiskError),
}

async fn first_frame<D: Disk>(disk: &D, handle: &D::File) -> DiskResult<FirstFrame> {
    let (mut bytes, mut wanted) = (Vec::new(), BLOCK);
    while bytes.len() < wanted {
        let at = FILE_HEADER_BYTES + bytes.len() as u64;
        let chunk = match read_narrowing(disk, handle, at).await? {
            Read::All(chunk) | Read::Part(chunk) => chunk,
            Read::Nothing(error) => return Ok(FirstFrame::Unreadable(error)),
        };
        if chunk.is_empty() {
            break;
        }
        bytes.extend_from_slice(&chunk);
        wanted = FrameHeader::peek(&bytes).map_or(0, |header| header.disk_bytes());
    }
    Ok(FirstFrame::Bytes(bytes))
}
