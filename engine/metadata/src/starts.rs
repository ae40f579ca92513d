//! The broker incarnations that ran on this data directory.
//!
//! A broker records each incarnation here before it registers. If the cluster metadata names an incarnation that is
//! missing here, either the directory was restored from a copy made before that start, or that start used an older
//! release that does not write this file. The two cases are indistinguishable, because a restored directory also
//! receives the later registration from the quorum.
//!
//! **File** `meta/starts`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | 4–19 | uuid of the cluster |
//! | … | u32 count, {uuid incarnation, u64 last metadata index that the next start found}, oldest first |

use base::io::{BLOCK, Disk, DiskError, FileName};
use uuid::Uuid;

use super::bytes::{Reader, put_list};
use super::paths::dir;

const INCARNATIONS_MAX: usize = 64;
const INCARNATION_BYTES: usize = 24;

/// A placeholder for the last metadata index of the latest incarnation. Only the next start can determine the real
/// index.
const OPEN_END: u64 = u64::MAX;

/// The recent starts of a broker on this directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartHistory {
    /// The ID of the cluster that the recorded incarnations belonged to.
    pub cluster: Uuid,
    /// The incarnation IDs, oldest first, each with the last metadata index that the incarnation left in this
    /// directory.
    incarnations: Vec<(Uuid, u64)>,
}

impl StartHistory {
    /// Creates the history for a directory that has no `meta/starts` file, assuming that the `registered` incarnation
    /// ran on this directory.
    #[must_use]
    pub fn assumed(cluster: Uuid, registered: Option<Uuid>) -> StartHistory {
        StartHistory { cluster, incarnations: registered.map(|id| (id, OPEN_END)).into_iter().collect() }
    }

    /// Returns the last metadata index that `incarnation` left in this directory, or `None` if it did not run on this
    /// directory.
    #[must_use]
    pub fn log_end(&self, incarnation: Uuid) -> Option<u64> {
        self.incarnations.iter().find(|(id, _)| *id == incarnation).map(|(_, end)| *end)
    }

    /// Returns whether both incarnations ran on this directory, and `earlier` started before `later`.
    #[must_use]
    pub fn precedes(&self, earlier: Uuid, later: Uuid) -> bool {
        self.incarnations.iter().skip_while(|(id, _)| *id != earlier).skip(1).any(|(id, _)| *id == later)
    }

    /// Whether the history contains only one start, the latest.
    #[must_use]
    pub fn is_first_start(&self) -> bool {
        self.incarnations.len() == 1
    }

    /// Reads the file; `None` if it is missing, unreadable or corrupt.
    pub async fn read<D: Disk>(disk: &D) -> Option<StartHistory> {
        let bytes = disk.read_small(&file_name(), BLOCK).await.ok()??;
        let mut r = Reader(&bytes);
        if r.u32().ok()? != crc32c::crc32c(r.0) {
            return None;
        }
        let cluster = r.uuid().ok()?;
        Some(StartHistory {
            cluster,
            incarnations: r.list(INCARNATION_BYTES, |r| Ok((r.uuid()?, r.u64()?))).ok()?,
        })
    }

    /// Records the start of `incarnation`, which found metadata up to index `log_end`. A full history drops its
    /// oldest entry, but never the `registered` incarnation, however many failed starts follow that incarnation.
    pub fn push(&mut self, incarnation: Uuid, registered: Option<Uuid>, log_end: u64) {
        if let Some((_, end)) = self.incarnations.last_mut() {
            *end = log_end;
        }
        self.incarnations.push((incarnation, OPEN_END));
        if self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.remove(usize::from(Some(self.incarnations[0].0) == registered));
        }
    }

    /// Removes the file durably. Unlike replacing the file, this works on a full disk.
    pub async fn remove<D: Disk>(disk: &D) -> Result<(), DiskError> {
        disk.remove(&file_name()).await?;
        disk.sync_dir(&dir()).await
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn write<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        let mut body = self.cluster.as_bytes().to_vec();
        put_list(&mut body, &self.incarnations, |out, (id, end)| {
            out.extend_from_slice(id.as_bytes());
            out.extend_from_slice(&end.to_be_bytes());
        });
        disk.replace(&file_name(), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
    }
}

fn file_name() -> FileName {
    dir().join("starts")
}
