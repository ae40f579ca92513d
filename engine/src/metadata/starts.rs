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
//! | … | u32 count, {uuid incarnation}, oldest first |

use uuid::Uuid;

use super::bytes::{Reader, put_list};
use super::log::dir;
use crate::io::{BLOCK, Disk, DiskError, FileName};

const INCARNATIONS_MAX: usize = 64;

/// The recent starts of a broker on this directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartHistory {
    /// The cluster that they belonged to.
    pub cluster: Uuid,
    /// Their incarnations, oldest first.
    pub incarnations: Vec<Uuid>,
}

impl StartHistory {
    /// Reads the file; `None` if it is missing, unreadable or corrupt.
    pub async fn read<D: Disk>(disk: &D) -> Option<StartHistory> {
        let bytes = disk.read_small(&file_name(), BLOCK).await.ok()??;
        let mut r = Reader(&bytes);
        if r.u32().ok()? != crc32c::crc32c(r.0) {
            return None;
        }
        let cluster = r.uuid().ok()?;
        Some(StartHistory { cluster, incarnations: r.list(size_of::<Uuid>(), |r| r.uuid()).ok()? })
    }

    /// Adds a start. The `registered` incarnation is kept however many failed starts follow it.
    pub fn push(&mut self, incarnation: Uuid, registered: Option<Uuid>) {
        self.incarnations.push(incarnation);
        if self.incarnations.len() > INCARNATIONS_MAX {
            self.incarnations.remove(usize::from(Some(self.incarnations[0]) == registered));
        }
    }

    /// Replaces the file durably.
    ///
    /// # Errors
    /// The disk's.
    pub async fn write<D: Disk>(&self, disk: &D) -> Result<(), DiskError> {
        let mut body = self.cluster.as_bytes().to_vec();
        put_list(&mut body, &self.incarnations, |out, id| out.extend_from_slice(id.as_bytes()));
        disk.replace(&file_name(), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
    }
}

fn file_name() -> FileName {
    dir().join("starts")
}
