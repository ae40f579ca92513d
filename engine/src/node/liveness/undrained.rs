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
use base::{LeaderEpoch, PartitionKey};
use cluster::replica::{put_key, take_key};
use metadata::bytes::{Reader, put_list};

const FILE: &str = "meta/undrained";
const ENTRY_BYTES: usize = 24;

/// The latest undrained leader epoch of each partition.
pub(in crate::node) type UndrainedEpochs = BTreeMap<PartitionKey, LeaderEpoch>;

/// Returns `None` if the file is missing, unreadable or corrupt.
pub(super) async fn read_undrained<D: Disk>(disk: &D) -> Option<UndrainedEpochs> {
    let bytes = disk.read_small(&FileName::new(FILE), isize::MAX as usize).await.ok()??;
    let mut reader = Reader(&bytes);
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
