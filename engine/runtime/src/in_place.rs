//! How much of a file can be overwritten in place: writes that change nothing but blocks which hold flushed bytes already. A flush of
//! any other file on the device makes them durable, for there is nothing else to flush.
//!
//! | file system | |
//! |---|---|
//! | ext4 | as far as its extents say that they are written. Not where it keeps data in its journal, or encrypts it without direct transfers: such writes go through the page cache, and a kernel that does not say whether this is so (before 6.1) counts as one where it is |
//! | XFS | nothing: a copy that shares blocks (`cp --reflink`) may be made at any time, and then writes go elsewhere |
//! | btrfs and all others | nothing |

use std::io;
use std::os::fd::AsFd;

use rustix::fs::{AtFlags, StatxFlags, fstat, fstatfs, statx};
use rustix::ioctl::{Opcode, Updater, ioctl};

const EXT4: i64 = 0xEF53;

/// `FS_IOC_FIEMAP`.
const MAP: Opcode = 0xC020_660B;

/// Extents asked for at a time.
const EXTENTS: usize = 32;

/// The only things that may be said of an extent: that it is the last one, and that it was put together from blocks.
const PLAIN: u32 = 0x1 | 0x1000;

/// `struct fiemap` of the kernel, and room for its answer.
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

/// Bytes from the file's start that can be overwritten in place. `root` is a file or directory on the device whose flush counts.
///
/// # Errors
/// The flush failed. What a kernel does not tell is no error: nothing is overwritten in place then.
pub(crate) fn bytes(root: impl AsFd, file: impl AsFd) -> io::Result<u64> {
    if !is_told(&root, &file).unwrap_or(false) {
        return Ok(0);
    }
    // An extent may say that it is written before the disk knows it.
    rustix::fs::fdatasync(&file)?;
    Ok(written(&file).unwrap_or(0))
}

fn is_told(root: impl AsFd, file: impl AsFd) -> io::Result<bool> {
    let direct = StatxFlags::from_bits_retain(libc::STATX_DIOALIGN);
    Ok(fstat(&root)?.st_dev == fstat(&file)?.st_dev
        && fstatfs(&file)?.f_type as i64 == EXT4
        && statx(&file, c"", AtFlags::EMPTY_PATH, direct)?.stx_dio_offset_align > 0)
}

/// Bytes up to the first block that is missing or was not written.
fn written(file: impl AsFd) -> io::Result<u64> {
    let len = u64::try_from(fstat(&file)?.st_size).unwrap_or(0);
    let mut end = 0;
    while end < len {
        let mut map = Fiemap { start: end, length: len - end, room: EXTENTS as u32, ..Fiemap::default() };
        // SAFETY: this is the structure of that call, with room for as many extents as it says.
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
