//! The broker incarnations that ran on this data directory.
//!
//! An incarnation is recorded here before it registers. If the cluster's metadata names one that is not, the directory was restored
//! from a copy made before that start, or an older release that does not write this file ran on it. The two look the same, because a
//! restored directory also receives the later registration from the quorum.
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

/// The log end of the latest incarnation, which only the next start can determine.
const OPEN_END: u64 = u64::MAX;

/// The recent starts of a broker on this directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartHistory {
    /// The cluster that they belonged to.
    pub cluster: Uuid,
    /// Their incarnations, oldest first, each with the last metadata index that it left in this directory.
    incarnations: Vec<(Uuid, u64)>,
}

impl StartHistory {
    /// The history of a directory without the file, which is trusted to be that of the `registered` incarnation.
    #[must_use]
    pub fn assumed(cluster: Uuid, registered: Option<Uuid>) -> StartHistory {
        StartHistory { cluster, incarnations: registered.map(|id| (id, OPEN_END)).into_iter().collect() }
    }

    /// The last metadata index that an incarnation left here; `None` if it did not run on this directory.
    #[must_use]
    pub fn log_end(&self, incarnation: Uuid) -> Option<u64> {
        self.incarnations.iter().find(|(id, _)| *id == incarnation).map(|(_, end)| *end)
    }

    /// Whether the latest start is the only one.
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

    /// Adds a start that found metadata through `log_end`. The `registered` incarnation is kept however many failed starts follow it.
    pub fn push(&mut self, incarnation: Uuid, registered: Option<Uuid>, log_end: u64) {
        if let Some((_, end)) = self.incarnations.last_mut() {
            *end = log_end;
        }
        self.incarnations.push((incarnation, OPEN_END));
        if self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.remove(usize::from(Some(self.incarnations[0].0) == registered));
        }
    }

    /// Removes the file durably, which works on a full disk.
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
