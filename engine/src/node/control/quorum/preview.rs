//! Fetches committed metadata into memory, while the local metadata log is waiting for its disk.

use base::NodeId;
use base::io::Runtime;
use cluster::quorum::CommittedMetadata;
use metadata::Image;
use metadata::storage::decode_snapshot;

use super::entry_base::has_other_base;
use super::state::MetadataQuorum;
use crate::node::context::peers::rpc_message::RpcMessage;

impl<R: Runtime> MetadataQuorum<R> {
    /// Returns metadata that is newer than the `previous` preview and the durable metadata. `source` is where the
    /// search for a broker to ask begins.
    pub(in crate::node) async fn fetch_preview(
        &self,
        previous: Option<&Image>,
        source: &mut Option<NodeId>,
    ) -> Option<Image> {
        let known = previous.cloned().or_else(|| self.durable_image.borrow().clone())?;
        let connected = self.peers.connected();
        let peer = connected.iter().find(|node| Some(**node) >= *source).or(connected.first()).copied()?;

        let after = known.position();
        let request =
            self.peers.send_request(peer, |request_id| RpcMessage::FetchMetadata { request_id, after });
        let response = match request {
            Some(request) => self.wait_for_fetched_metadata(request).await,
            None => None,
        };

        // A broker without news may be waiting for its disk too, so the next one is asked.
        let newer = response.and_then(|response| advanced(known, &response.committed));
        *source = Some(if newer.is_some() { peer } else { NodeId(peer.0 + 1) });
        newer
    }
}

/// Returns `None` unless `fetched` continues the history of `image`.
fn advanced(mut image: Image, fetched: &CommittedMetadata) -> Option<Image> {
    let known = image.position();
    match fetched {
        CommittedMetadata::Snapshot(bytes) => {
            image = decode_snapshot(bytes).ok().filter(|snapshot| !snapshot.contradicts(image.mark()))?;
        }
        CommittedMetadata::Entries(entries) if has_other_base(&image, known, entries) => return None,
        CommittedMetadata::Entries(entries) => {
            for entry in entries {
                entry.decode().ok()?.records.iter().try_for_each(|record| image.apply(record)).ok()?;
                image.advance(entry.position);
            }
        }
    }
    (image.position().index > known.index).then_some(image)
}
