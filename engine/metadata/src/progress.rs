//! How much metadata the other brokers have reported as durable. If a broker restarts with less metadata than it
//! reported, its directory was rolled back, for example by restoring a backup.
//!
//! **File** `meta/progress`, replaced atomically. Losing the file only weakens rollback detection.
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | 4–11 | u64 index at which the local metadata was found to have diverged, or 0 |
//! | … | u32 count, {i32 broker, uuid incarnation, u64 index} |

use std::collections::BTreeMap;

use base::NodeId;
use base::io::{Disk, DiskError, FileName};
use uuid::Uuid;

use super::bytes::{Malformed, Reader, put_list};
use super::paths::dir;

const BROKERS_MAX: usize = 4096;
const PROGRESS_BYTES: usize = 28;
const FILE_BYTES_MAX: usize = 16 + BROKERS_MAX * PROGRESS_BYTES;

/// The committed metadata that one incarnation of a broker had on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MetadataProgress {
    /// The broker.
    pub node: NodeId,
    /// The broker's registered incarnation ID.
    pub incarnation: Uuid,
    /// The index of the last committed metadata entry that the broker had on disk.
    pub index: u64,
}

impl MetadataProgress {
    /// Appends the encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.node.0.to_be_bytes());
        out.extend_from_slice(self.incarnation.as_bytes());
        out.extend_from_slice(&self.index.to_be_bytes());
    }

    /// Reads the encoding that [`Self::encode`] writes.
    pub fn decode(r: &mut Reader<'_>) -> Result<MetadataProgress, Malformed> {
        Ok(MetadataProgress { node: NodeId(r.i32()?), incarnation: r.uuid()?, index: r.u64()? })
    }
}

/// The contents of the file `meta/progress`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ProgressFile {
    /// The latest metadata progress that each other broker has reported. The quorum's only voter also lists itself,
    /// after it has detected that its own directory was rolled back.
    pub brokers: BTreeMap<NodeId, MetadataProgress>,
    /// The local commit index at which this broker's metadata was found to diverge from the active controller's. The
    /// value is obsolete once the local commit index advances.
    pub diverged_at: Option<u64>,
}

impl ProgressFile {
    /// Reads the file; `None` if it is missing, unreadable or corrupt.
    pub async fn read<D: Disk>(disk: &D) -> Option<ProgressFile> {
        let bytes = disk.read_small(&file_name(), FILE_BYTES_MAX).await.ok()??;
        let mut r = Reader(&bytes);
        if r.u32().ok()? != crc32c::crc32c(r.0) {
            return None;
        }
        let diverged_at = Some(r.u64().ok()?).filter(|index| *index > 0);
        let reports = r.list(PROGRESS_BYTES, MetadataProgress::decode).ok()?;
        let brokers = reports.into_iter().map(|report| (report.node, report)).collect();
        Some(ProgressFile { brokers, diverged_at })
    }

    /// Replaces the file durably.
    pub async fn write<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        let reports: Vec<_> = self.brokers.values().take(BROKERS_MAX).collect();
        let mut body = self.diverged_at.unwrap_or(0).to_be_bytes().to_vec();
        put_list(&mut body, &reports, |out, report| report.encode(out));
        disk.replace(&file_name(), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
    }
}

fn file_name() -> FileName {
    dir().join("progress")
}
