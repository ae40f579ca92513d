//! Lists a broker's intact replicas for a starting broker that has lost files.
//!
//! The request is one byte on a probe connection. Each frame of the response is a list of {topic uuid, i32 partition},
//! and an empty list ends it. It needs metadata version 11.

use std::collections::BTreeSet;

use base::io::Link;
use base::{PartitionKey, TopicId};
use cluster::peer::PART_BYTES_MAX;
use metadata::bytes::{Reader, put_list};

/// Continues the frame kinds of `quorum::metadata_copy`.
pub(in crate::node) const REQUEST_INTACT: u8 = 32;

const KEY_BYTES: usize = 20;

/// Returns the other broker's intact replicas, or `None` if it does not list them.
pub(in crate::node) async fn request_intact(link: &impl Link) -> Option<BTreeSet<PartitionKey>> {
    link.send(&[&[REQUEST_INTACT]]).await.ok()?;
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

/// Responds to [`request_intact`], and waits until the requester closes the connection.
pub(in crate::node) async fn send_intact(link: &impl Link, keys: &[PartitionKey]) -> Option<()> {
    for part in keys.chunks(PART_BYTES_MAX / KEY_BYTES - 1).chain([&keys[..0]]) {
        let mut frame = Vec::new();
        put_list(&mut frame, part, |out, key| {
            out.extend_from_slice(key.topic.0.as_bytes());
            out.extend_from_slice(&key.index.to_be_bytes());
        });
        link.send(&[&frame]).await.ok()?;
    }
    link.receive(0).await.ok().map(drop)
}
