//! The drains that a clean shutdown could neither finish nor report, because there was no metadata quorum.
//!
//! The other brokers cannot tell such a shutdown from a crash, so this broker remembers the partitions and their leader
//! epochs for its next start.
//!
//! **Files** `meta/undrained` and `meta/lagging`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | … | u32 count, {uuid topic, i32 partition, i32 leader epoch} |

use std::collections::BTreeMap;

use base::io::{Disk, DiskResult, FileName};
use base::{LeaderEpoch, NodeId, PartitionKey};
use cluster::controller::may_have_unrecorded_elections;
use cluster::replica::{put_key, take_key};
use metadata::Image;
use metadata::bytes::{Reader, put_list};

const ENTRY_BYTES: usize = 24;

/// The latest undrained leader epoch of each partition.
pub(in crate::node) type UndrainedEpochs = BTreeMap<PartitionKey, LeaderEpoch>;

/// One list of undrained partitions.
#[derive(Clone, Copy)]
pub(super) enum UndrainedFile {
    /// Other replicas lacked this leader's `acks=1` records. If one of them is elected, this broker sets the records aside
    /// instead of truncating them. An entry applies only to its own and earlier epochs, so it can stay.
    Led,
    /// This follower lacked its leader's `acks=1` records, so it gives up its eligibility when it registers again.
    Followed,
}

impl UndrainedFile {
    fn name(self) -> FileName {
        FileName::new(match self {
            UndrainedFile::Led => "meta/undrained",
            UndrainedFile::Followed => "meta/lagging",
        })
    }

    /// Reads the list. If the file is corrupt or unreadable, it is replaced by all of `node`'s replicas in `stored`.
    pub(super) async fn read<D: Disk>(self, disk: &D, stored: &Image, node: NodeId) -> UndrainedEpochs {
        match disk
            .read_small(&self.name(), isize::MAX as usize)
            .await
            .map(|file| file.map(|bytes| decode(&bytes)))
        {
            Ok(None) => return UndrainedEpochs::new(),
            Ok(Some(Some(epochs))) => return epochs,
            Ok(Some(None)) | Err(_) => {}
        }

        tracing::warn!("{} is corrupt or unreadable; assuming that it listed every partition", self.name());
        let epochs = replicated_partitions(stored, node);

        // If this fails, the next start makes the same assumption.
        let _ = self.write(disk, epochs.clone()).await;
        epochs
    }

    /// Replaces the file durably.
    pub(super) async fn write<D: Disk>(self, disk: &D, epochs: UndrainedEpochs) -> DiskResult<()> {
        let mut body = Vec::new();
        put_list(&mut body, &Vec::from_iter(epochs), |out, (key, epoch)| {
            put_key(out, *key);
            out.extend_from_slice(&epoch.0.to_be_bytes());
        });

        disk.replace(&self.name(), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
    }

    pub(super) async fn remove<D: Disk>(self, disk: &D) -> DiskResult<()> {
        disk.remove(&self.name()).await
    }
}

/// Reads [`UndrainedFile::Led`] at startup. Metadata that does not record doubtful elections cannot tell which logs are the
/// last copy, so all of them are added before it is migrated.
pub(in crate::node) async fn load_undrained<D: Disk>(
    disk: &D,
    stored: &Image,
    node: NodeId,
    is_read_only: bool,
) -> DiskResult<UndrainedEpochs> {
    let mut epochs = UndrainedFile::Led.read(disk, stored, node).await;
    if may_have_unrecorded_elections(stored) && !is_read_only {
        let listed = epochs.clone();
        epochs.extend(replicated_partitions(stored, node));
        if epochs != listed {
            UndrainedFile::Led.write(disk, epochs.clone()).await?;
        }
    }
    Ok(epochs)
}

fn replicated_partitions(image: &Image, node: NodeId) -> UndrainedEpochs {
    let partitions = image.topics().flat_map(|topic| topic.keyed());
    let replicated =
        partitions.filter(|(_, state)| state.replicas.len() > 1 && state.replicas.contains(&node));
    replicated.map(|(key, state)| (key, state.leader_epoch)).collect()
}

fn decode(bytes: &[u8]) -> Option<UndrainedEpochs> {
    let mut reader = Reader(bytes);
    if reader.u32().ok()? != crc32c::crc32c(reader.0) {
        return None;
    }

    let entries = reader.list(ENTRY_BYTES, |entry| Ok((take_key(entry)?, LeaderEpoch(entry.i32()?))));
    Some(entries.ok()?.into_iter().collect())
}
