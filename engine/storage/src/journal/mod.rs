//! The journal: a per-core write-ahead log that stores records before they are acknowledged.
//!
//! A commit combines the appends of all partitions of a core into one frame, which needs one aligned write and one
//! flush. A frame is durable once a completed flush covers that frame and all earlier frames of its lane. The full
//! blocks of a large batch may be written directly to its segment as an extent. The frame is then durable only once the
//! extent is.
//!
//! Frames have consecutive sequence numbers. A file gets a new incarnation number each time it is reused, so stale
//! frames are never mistaken for current data.
//!
//! This module contains the formats and the logic. The I/O is in `shard::journal` and `shard::recovery`.
//!
//! | File | Contents |
//! |---|---|
//! | `layout` | file, frame and entry headers |
//! | `lane` | the durable and the relaxed [`Lane`] |
//! | `builder` | [`FrameBuilder`], which fills a frame |
//! | `extent` | large batches that are written directly to segments |
//! | `log_ends` | entries that identify the partitions affected by a corrupt frame |
//! | `high_watermark` | entries that persist high watermarks |
//! | `residue` | the bytes of each file that may hold deleted records |
//! | `ring` | [`JournalRing`], which assigns frames to files and recycles the files |
//! | `reframe` | re-encoding a frame for another file |
//! | `scan` | verifying frames, and distinguishing a torn write from corruption |

mod builder;
mod extent;
mod high_watermark;
mod lane;
mod layout;
mod log_ends;
mod reframe;
mod residue;
mod ring;
mod scan;

pub use builder::{BatchStorage, FrameBuilder, FrameEntry, NoMemory, SealedFrame};
pub use extent::{BlockSplit, Extent, ExtentView};
pub use high_watermark::HighWatermarkEntry;
pub use lane::{Lane, LanePosition, PerLane};
pub(crate) use layout::OBSOLETE_MARKER_NAME;
pub use layout::{
    BatchPlacement, ENTRY_BYTES, EntryHeader, EntryKind, FILE_HEADER_BYTES, FRAME_BYTES_MAX,
    FRAME_HEADER_BYTES, FileHeader, FrameHeader, file_name, file_number, files_between, may_belong_to_core,
    next_incarnation,
};
pub use log_ends::LogEnd;
pub use reframe::reframe;
pub use ring::{JournalFile, JournalLocation, JournalRing};
pub use scan::{
    FrameError, FrameView, JournalEntries, JournalEntry, ScanEnd, ScanVerdict, classify_scan_end,
};
