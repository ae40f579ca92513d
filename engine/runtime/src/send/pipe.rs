//! Splices pieces into a socket, through a pipe that the connections of one core share.
//!
//! The pipe refers to the pages of [`FrozenBytes`]. Other bytes, such as response headers, are copied into pages of
//! the kernel's own.

use std::fs::File;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::LazyLock;

use base::io::{FrozenBytes, Piece};
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use smallvec::SmallVec;

use super::SpliceUnavailable;

/// Without privileges, all pipes of a user share 64 MiB, of which 96 shards take three eighths.
const PIPE_BYTES: usize = 256 * 1024;

/// Takes the bytes that a socket has refused.
static NULL: LazyLock<io::Result<File>> = LazyLock::new(|| File::options().write(true).open("/dev/null"));

/// An empty pipe. Sending consumes it and returns it only if it is empty again, because any bytes that are left would
/// go to the next connection.
pub(super) struct Pipe {
    reader: OwnedFd,
    writer: OwnedFd,
    null: BorrowedFd<'static>,
}

/// The pieces that are not in the pipe yet.
struct Unsent<'a> {
    pieces: &'a [Piece<'a>],
    /// The position within the first piece.
    offset: usize,
}

impl Pipe {
    pub(super) fn open() -> Result<Pipe, SpliceUnavailable> {
        let no_pipe = |error: rustix::io::Errno| SpliceUnavailable::NoPipe(error.into());
        let null = NULL.as_ref().map_err(|error| SpliceUnavailable::NoPipe(error.kind().into()))?.as_fd();
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).map_err(no_pipe)?;
        fcntl_setpipe_size(&writer, PIPE_BYTES).map_err(no_pipe)?;

        let pipe = Pipe { reader, writer, null };
        match pipe.refers_to_pages() {
            Ok(true) => Ok(pipe),
            Ok(false) => Err(SpliceUnavailable::Copies),
            Err(error) => Err(SpliceUnavailable::Denied(error)),
        }
    }

    /// Returns whether a byte that changes after `vmsplice` also changes in the pipe. Leaves the pipe empty.
    fn refers_to_pages(&self) -> io::Result<bool> {
        let mut probe = [0_u8; 2];
        let bytes = self.vmsplice(&[IoSlice::new(&probe)])?;
        // SAFETY: the pointer comes from a reference. The write is volatile because only the kernel reads it.
        unsafe { std::ptr::from_mut(&mut probe[0]).write_volatile(1) };

        let mut seen = [0];
        let read = rustix::io::read(&self.reader, &mut seen)?;
        self.discard(bytes - read)?;
        Ok(seen == [1])
    }

    /// Sends `pieces` until the non-blocking socket is full or fails. Returns the pipe and the number of bytes sent.
    pub(super) fn send(self, socket: BorrowedFd<'_>, pieces: &[Piece<'_>]) -> (Option<Pipe>, usize) {
        let mut unsent = Unsent { pieces, offset: 0 };
        let mut sent = 0;

        loop {
            let filled = self.fill(&mut unsent);
            if filled == 0 {
                return (Some(self), sent);
            }

            // With `MORE`, the socket keeps a partial packet until the next send or acknowledgement. Another send always
            // follows, because the caller copies whatever is left.
            let more = if unsent.pieces.is_empty() { SpliceFlags::empty() } else { SpliceFlags::MORE };
            let accepted =
                splice(&self.reader, None, socket, None, filled, SpliceFlags::NONBLOCK | more).unwrap_or(0);
            sent += accepted;
            if accepted < filled {
                return (self.discard(filled - accepted).is_ok().then_some(self), sent);
            }
        }
    }

    /// Moves bytes from `unsent` to the pipe until it is full, and returns their number.
    fn fill(&self, unsent: &mut Unsent<'_>) -> usize {
        let mut filled = 0;
        loop {
            unsent.advance(0);
            let Some(first) = unsent.iter().next() else { return filled };

            let (offered, result) = match FrozenBytes::freeze(first) {
                Some(_) => self.push_frozen(unsent.iter().map_while(FrozenBytes::freeze)),
                None => (first.len(), rustix::io::write(&self.writer, &first).map_err(io::Error::from)),
            };

            let bytes = result.unwrap_or(0);
            unsent.advance(bytes);
            filled += bytes;
            if bytes < offered {
                return filled;
            }
        }
    }

    /// Returns the number of bytes offered to the pipe, and the number that it took.
    fn push_frozen<'a>(&self, run: impl Iterator<Item = FrozenBytes<'a>>) -> (usize, io::Result<usize>) {
        const SLICES_MAX: usize = 64;
        let slices: SmallVec<[IoSlice<'_>; SLICES_MAX]> =
            run.take(SLICES_MAX).map(|frozen| IoSlice::new(frozen.bytes())).collect();
        (slices.iter().map(|slice| slice.len()).sum(), self.vmsplice(&slices))
    }

    fn vmsplice(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let pipe = self.writer.as_raw_fd();
        // SAFETY: `IoSlice` has the layout of `iovec`, and the kernel only reads the pages, to which it keeps references.
        let bytes =
            unsafe { libc::vmsplice(pipe, slices.as_ptr().cast(), slices.len(), libc::SPLICE_F_NONBLOCK) };
        usize::try_from(bytes).map_err(|_| io::Error::last_os_error())
    }

    fn discard(&self, mut bytes: usize) -> io::Result<()> {
        while bytes > 0 {
            bytes -= splice(&self.reader, None, self.null, None, bytes, SpliceFlags::NONBLOCK)?;
        }
        Ok(())
    }
}

impl<'a> Unsent<'a> {
    fn iter(&self) -> impl Iterator<Item = Piece<'a>> {
        let first = self.pieces.first().map(|piece| piece.slice(self.offset..piece.len()));
        first.into_iter().chain(self.pieces.iter().skip(1).copied())
    }

    /// Skips `bytes` bytes, and any empty pieces after them.
    fn advance(&mut self, bytes: usize) {
        self.offset += bytes;
        while let [first, rest @ ..] = self.pieces
            && self.offset >= first.len()
        {
            self.offset -= first.len();
            self.pieces = rest;
        }
    }
}
