//! The topics that may have acknowledged but unflushed records in this data directory.
//!
//! **File** `meta/unflushed`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | … | u32 count, {uuid topic} |

use std::collections::BTreeSet;

use base::TopicId;
use base::io::{Disk, DiskError, FileName};

use super::bytes::{Reader, put_list};
use super::paths::dir;

/// The maximum number of topics in the file, which keeps it within 1 MiB. For any further topic, only its current
/// durability settings show whether it may have unflushed records.
const TOPICS_MAX: usize = 65_000;

const FILE_BYTES_MAX: usize = 8 + TOPICS_MAX * size_of::<TopicId>();

/// Reads the file; `None` if it is missing, unreadable or corrupt.
pub async fn read_unflushed<D: Disk>(disk: &D) -> Option<BTreeSet<TopicId>> {
    let bytes = disk.read_small(&file_name(), FILE_BYTES_MAX).await.ok()??;
    let mut r = Reader(&bytes);
    if r.u32().ok()? != crc32c::crc32c(r.0) {
        return None;
    }
    Some(r.list(size_of::<TopicId>(), |r| r.uuid()).ok()?.into_iter().map(TopicId).collect())
}

/// Replaces the file durably.
pub async fn write_unflushed<D: Disk>(disk: &D, topics: &BTreeSet<TopicId>) -> Result<(), DiskError> {
    let topics: Vec<TopicId> = topics.iter().copied().take(TOPICS_MAX).collect();
    let mut body = Vec::new();
    put_list(&mut body, &topics, |out, topic| out.extend_from_slice(topic.0.as_bytes()));
    disk.replace(&file_name(), [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()).await
}

fn file_name() -> FileName {
    dir().join("unflushed")
}
