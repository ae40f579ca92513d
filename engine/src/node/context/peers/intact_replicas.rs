//! Lists a broker's intact replicas for a starting broker that has lost files.
//!
//! The request is one byte on a probe connection, followed by a frame with the responder's last known
//! [`MetadataProgress`] and by the partitions in question. The response has those that are intact. Partitions are sent
//! as frames with a list of {topic uuid, i32 partition}, and an empty list ends them.

use std::collections::BTreeSet;
use std::time::Duration;

use base::io::Link;
use base::{PartitionKey, TopicId};
use cluster::peer::PART_BYTES_MAX;
use metadata::bytes::{Reader, put_list};
use metadata::{MetadataProgress, StartHistory};

/// Continues the frame kinds of `quorum::metadata_copy`.
pub(in crate::node) const REQUEST_INTACT: u8 = 32;

/// How long a response may take. A broker without metadata first checks its files.
pub(in crate::node) const INTACT_TIMEOUT: Duration = Duration::from_secs(30);

const KEY_BYTES: usize = 20;

/// Returns the partitions among `keys` of which the other broker has lost nothing, or `None` if it does not respond.
/// A broker whose directory is older than `seen` confirms none.
pub(in crate::node) async fn request_intact(
    link: &impl Link,
    seen: MetadataProgress,
    keys: &[PartitionKey],
) -> Option<BTreeSet<PartitionKey>> {
    link.send(&[&[REQUEST_INTACT]]).await.ok()?;
    let mut frame = Vec::new();
    seen.encode(&mut frame);
    link.send(&[&frame]).await.ok()?;
    send_keys(link, keys).await?;
    receive_keys(link).await
}

/// Responds to [`request_intact`] after its first byte, and waits until the requester closes the connection.
pub(in crate::node) async fn send_intact(
    link: &impl Link,
    starts: Option<&StartHistory>,
    select: impl AsyncFnOnce(Vec<PartitionKey>) -> Vec<PartitionKey>,
) -> Option<()> {
    let seen = MetadataProgress::decode(&mut Reader(&link.receive(PART_BYTES_MAX).await.ok()?)).ok()?;
    let mut keys = receive_keys(link).await?;
    // A restored directory has all its files, but not the records written since the backup.
    if starts.is_some_and(|starts| starts.log_end(seen.incarnation) < Some(seen.index)) {
        keys.clear();
    }
    send_keys(link, &select(keys.into_iter().collect()).await).await?;
    link.receive(0).await.ok().map(drop)
}

async fn receive_keys(link: &impl Link) -> Option<BTreeSet<PartitionKey>> {
    let mut all = BTreeSet::new();
    loop {
        let frame = link.receive(PART_BYTES_MAX).await.ok()?;
        let keys = Reader(&frame)
            .list(KEY_BYTES, |r| Ok(PartitionKey { topic: TopicId(r.uuid()?), index: r.i32()? }))
            .ok()?;
        if keys.is_empty() {
            return Some(all);
        }
        all.extend(keys);
    }
}

async fn send_keys(link: &impl Link, keys: &[PartitionKey]) -> Option<()> {
    for part in keys.chunks(PART_BYTES_MAX / KEY_BYTES - 1).chain([&keys[..0]]) {
        let mut frame = Vec::new();
        put_list(&mut frame, part, |out, key| {
            out.extend_from_slice(key.topic.0.as_bytes());
            out.extend_from_slice(&key.index.to_be_bytes());
        });
        link.send(&[&frame]).await.ok()?;
    }
    Some(())
}
