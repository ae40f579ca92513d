//! The leader epochs that a clean shutdown ended without a metadata quorum, while other replicas lacked records that
//! were acknowledged with `acks=1`.
//!
//! The other brokers cannot tell such a shutdown from a crash, and may elect one of those replicas. This broker then sets
//! the records aside instead of truncating them. An entry applies only to its own and earlier epochs, so it can stay.
//!
//! **File** `meta/undrained`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | … | u32 count, {uuid topic, i32 partition, i32 leader epoch} |

use std::collections::BTreeMap;

use base::io::{Disk, DiskResult, FileName};
use base::{LeaderEpoch, NodeId, PartitionKey};
use cluster::replica::{put_key, take_key};
use metadata::Image;
use metadata::bytes::{Reader, put_list};

const FILE: &str = "meta/undrained";
const ENTRY_BYTES: usize = 24;

/// The latest undrained leader epoch of each partition.
pub(in crate::node) type UndrainedEpochs = BTreeMap<PartitionKey, LeaderEpoch>;

/// Reads the file. If it is corrupt or unreadable, every replica of this broker counts as undrained up to its epoch in
/// `stored`, which costs at most some copies that were not needed.
pub(in crate::node) async fn read_undrained<D: Disk>(
    disk: &D,
    stored: &Image,
    node: NodeId,
) -> UndrainedEpochs {
    let epochs = match disk.read_small(&FileName::new(FILE), isize::MAX as usize).await {
        Ok(None) => Some(UndrainedEpochs::new()),
        Ok(Some(bytes)) => decode(&bytes),
        Err(_) => None,
    };

    epochs.unwrap_or_else(|| {
        tracing::warn!("{FILE} is corrupt or unreadable, so records are set aside instead of truncated");
        let partitions = stored.topics().flat_map(|topic| topic.keyed());
        let hosted = partitions.filter(|(_, state)| state.replicas.contains(&node));
        hosted.map(|(key, state)| (key, state.leader_epoch)).collect()
    })
}

fn decode(bytes: &[u8]) -> Option<UndrainedEpochs> {
    let mut reader = Reader(bytes);
    if reader.u32().ok()? != crc32c::crc32c(reader.0) {
        return None;
    }

    let entries = reader.list(ENTRY_BYTES, |entry| Ok((take_key(entry)?, LeaderEpoch(entry.i32()?))));
    Some(entries.ok()?.into_iter().collect())
}

/// Replaces the file durably.
pub(super) async fn write_undrained<D: Disk>(disk: &D, epochs: UndrainedEpochs) -> DiskResult<()> {
    let mut body = Vec::new();
    put_list(&mut body, &Vec::from_iter(epochs), |out, (key, epoch)| {
        put_key(out, *key);
        out.extend_from_slice(&epoch.0.to_be_bytes());
    });

    disk.replace(&FileName::new(FILE), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
}
