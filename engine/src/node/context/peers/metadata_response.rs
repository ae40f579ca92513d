//! Encodes responses to metadata fetches. A hundred observers may fetch the same data at once, so large entries are
//! sent without copying and one snapshot is shared by all responses.

use std::cell::RefCell;
use std::rc::Rc;

use base::NodeId;
use base::io::Piece;
use bytes::Bytes;
use cluster::peer::{OutboundMessage, Pieces};
use cluster::quorum::CommittedMetadata;
use metadata::bytes::put_list;
use metadata::storage::encode_snapshot;
use metadata::{Image, Position};
use smallvec::SmallVec;

/// The [message kind](super::rpc_message) of a metadata fetch response.
pub(super) const FETCH_METADATA_RESPONSE: u8 = 11;

/// The encoded leader id when no active controller is known.
pub(super) const NO_LEADER: i32 = -1;

/// Buffers smaller than this are copied instead of shared, so that each part of a message consists of only a few
/// slices.
const SHARED_BYTES_MIN: usize = 64 * 1024;

/// An encoded metadata fetch response, as a sequence of buffers.
pub(in crate::node) struct EncodedMetadataResponse(Vec<Bytes>);

impl EncodedMetadataResponse {
    pub(in crate::node) fn new(
        request_id: u64,
        leader: Option<NodeId>,
        voters: &[NodeId],
        committed: &CommittedMetadata,
    ) -> EncodedMetadataResponse {
        let (mut pieces, mut out) = (Vec::new(), vec![FETCH_METADATA_RESPONSE]);
        let mut put = |out: &mut Vec<u8>, bytes: &Bytes| match bytes.len() {
            ..SHARED_BYTES_MIN => out.extend_from_slice(bytes),
            _ => pieces.extend([std::mem::take(out).into(), bytes.clone()]),
        };
        out.extend_from_slice(&request_id.to_be_bytes());
        out.extend_from_slice(&leader.map_or(NO_LEADER, |leader| leader.0).to_be_bytes());
        put_list(&mut out, voters, |out, voter| out.extend_from_slice(&voter.0.to_be_bytes()));
        match committed {
            CommittedMetadata::Entries(entries) => {
                out.push(0);
                out.extend_from_slice(&(entries.len() as u32).to_be_bytes());
                for entry in entries {
                    out.extend_from_slice(&entry.position.index.to_be_bytes());
                    out.extend_from_slice(&entry.position.term.to_be_bytes());
                    out.extend_from_slice(&(entry.records.len() as u32).to_be_bytes());
                    put(&mut out, &entry.records);
                }
            }
            CommittedMetadata::Snapshot(snapshot) => {
                out.push(1);
                put(&mut out, snapshot);
            }
        }
        pieces.push(out.into());
        EncodedMetadataResponse(pieces)
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        self.0.concat()
    }

    pub(in crate::node) fn into_message(self) -> OutboundMessage {
        OutboundMessage::from_pieces(Rc::new(self))
    }
}

impl Pieces for EncodedMetadataResponse {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        self.0.iter().map(|piece| piece[..].into()).collect()
    }
}

/// Caches the snapshot that is being sent to observers, with the position of its last entry.
#[derive(Default)]
pub(in crate::node) struct SharedSnapshot(RefCell<Option<(Position, Bytes)>>);

impl SharedSnapshot {
    /// Returns a snapshot that extends beyond `after`. It need not be the latest, because the observer fetches the
    /// remaining entries next.
    pub(in crate::node) fn newer_than(&self, after: Position, image: &Image) -> Bytes {
        let mut cached = self.0.borrow_mut();
        cached.take_if(|(last, _)| last.index <= after.index);
        cached.get_or_insert_with(|| (image.position(), encode_snapshot(image).into())).1.clone()
    }

    /// Frees the snapshot once no response references it.
    pub(in crate::node) fn release_if_unused(&self) {
        self.0.borrow_mut().take_if(|(_, bytes)| bytes.is_unique());
    }
}

#[cfg(test)]
mod tests {
    use metadata::EncodedEntry;

    use super::*;
    use crate::node::context::peers::rpc_message::RpcMessage;

    fn at(index: u64) -> Position {
        Position { index, term: 1 }
    }

    #[test]
    fn large_metadata_entries_round_trip_and_are_encoded_without_copying() {
        let entry = |(index, bytes)| EncodedEntry { position: at(index), records: vec![7; bytes].into() };
        let entries = [(1, 10), (2, SHARED_BYTES_MIN), (3, 10), (4, 1 << 20)].map(entry);
        let committed = CommittedMetadata::Entries(entries.to_vec());
        let message = EncodedMetadataResponse::new(5, None, &[], &committed).into_message();
        let is_shared =
            |entry: &EncodedEntry| message.pieces().iter().any(|p| p.as_ptr() == entry.records.as_ptr());
        assert_eq!(entries.each_ref().map(is_shared), [false, true, false, true]);
        let read = RpcMessage::decode(&message.pieces().concat().into());
        assert_eq!(
            read,
            Ok(RpcMessage::FetchMetadataResponse {
                request_id: 5,
                leader: None,
                voters: Vec::new(),
                committed
            })
        );
    }

    #[test]
    fn a_snapshot_is_shared_until_an_observer_needs_a_newer_one() {
        let (shared, mut image) = (SharedSnapshot::default(), Image::default());
        image.advance(at(5));
        let first = shared.newer_than(at(0), &image);
        image.advance(at(9));
        shared.release_if_unused();
        assert_eq!(shared.newer_than(at(4), &image).as_ptr(), first.as_ptr());
        assert_eq!(shared.newer_than(at(5), &image), encode_snapshot(&image));
        shared.release_if_unused();
        assert!(shared.0.borrow().is_none());
    }
}
