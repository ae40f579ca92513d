//! Names the broker incarnation that last closed the logs of a directory.
//!
//! An inventory that is restored together with the files that it describes reveals no loss. This file is next to it,
//! so it then names an earlier incarnation than the cluster metadata does.

use base::io::{Disk, DiskResult};
use uuid::Uuid;

use super::format::inventory_dir;
use crate::shard::components::Shard;

const FILE: &str = "closed-by";

impl<D: Disk> Shard<D> {
    /// Durably records that `incarnation` has closed this shard's directory.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn write_closed_by(&self, incarnation: Uuid) -> DiskResult<()> {
        self.inner.env.disk.replace(&inventory_dir().join(FILE), incarnation.as_bytes().to_vec()).await
    }

    /// Returns the incarnation that last closed this shard's directory, if it is known.
    pub async fn read_closed_by(&self) -> Option<Uuid> {
        let bytes =
            self.inner.env.disk.read_small(&inventory_dir().join(FILE), size_of::<Uuid>()).await.ok()??;
        Uuid::from_slice(&bytes).ok()
    }
}
