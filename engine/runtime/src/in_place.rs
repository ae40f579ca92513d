//! Determines how much of a file can be overwritten in place. Such writes change only already flushed data blocks and
//! no metadata, so a flush of any other file on the device makes them durable.
//!
//! On ext4, the extents at the start of a file that are marked as written qualify. Nothing qualifies if ext4 journals
//! data, or encrypts data without direct I/O, because those writes go through the page cache. Kernels before 6.1 do
//! not report whether that is the case, so nothing qualifies on them either.
//!
//! XFS never qualifies, because a reflink copy (`cp --reflink`) can be made at any time and redirects later writes.
//! btrfs and other file systems do not qualify either.

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{AtFlags, StatxFlags, fstat, fstatfs, statx};
use rustix::ioctl::{Opcode, Updater, ioctl};

const EXT4: i64 = 0xEF53;

/// `FS_IOC_FIEMAP`.
const MAP: Opcode = 0xC020_660B;

/// The number of extents requested per call.
const EXTENTS: usize = 32;

/// The only flags that a written extent may have: `FIEMAP_EXTENT_LAST` and `FIEMAP_EXTENT_MERGED`.
const PLAIN: u32 = 0x1 | 0x1000;

/// The kernel's `struct fiemap`, followed by space for the returned extents.
#[repr(C)]
#[derive(Default)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    room: u32,
    reserved: u32,
    extents: [Extent; EXTENTS],
}

/// `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved: [u64; 2],
    flags: u32,
    reserved_too: [u32; 3],
}

/// Returns how many bytes from the start of `file` can be overwritten in place. `root` is any file or directory on
/// the device that will be flushed. Returns 0 if the kernel does not report the file's layout.
///
/// # Errors
/// If flushing the file fails.
pub(crate) fn bytes(root: impl AsFd, file: impl AsFd) -> io::Result<u64> {
    if !reports_layout(&root, &file).unwrap_or(false) {
        return Ok(0);
    }
    // Flush first, because ext4 can report an extent as written before that state is durable.
    rustix::fs::fdatasync(&file)?;
    Ok(written(&file).unwrap_or(0))
}

fn reports_layout(root: impl AsFd, file: impl AsFd) -> io::Result<bool> {
    let direct = StatxFlags::from_bits_retain(libc::STATX_DIOALIGN);
    Ok(fstat(&root)?.st_dev == fstat(&file)?.st_dev
        && fstatfs(&file)?.f_type as i64 == EXT4
        && statx(&file, c"", AtFlags::EMPTY_PATH, direct)?.stx_dio_offset_align > 0)
}

/// Returns the number of bytes before the first hole or unwritten block.
fn written(file: impl AsFd) -> io::Result<u64> {
    let len = u64::try_from(fstat(&file)?.st_size).unwrap_or(0);
    let mut end = 0;
    while end < len {
        let mut map = Fiemap { start: end, length: len - end, room: EXTENTS as u32, ..Fiemap::default() };
        // SAFETY: `Fiemap` has the layout that this ioctl expects, with space for the `room` extents that it
        // declares.
        unsafe { ioctl(&file, Updater::<MAP, Fiemap>::new(&mut map)) }?;
        for extent in &map.extents[..(map.mapped as usize).min(EXTENTS)] {
            if extent.logical > end || extent.flags & !PLAIN != 0 {
                return Ok(end.min(len));
            }
            end = extent.logical + extent.length;
        }
        if map.mapped == 0 {
            break;
        }
    }
    Ok(end.min(len))
}
