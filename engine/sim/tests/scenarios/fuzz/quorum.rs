//! Fuzzes the decoder of Raft messages between voters.

use ::metadata::storage::encode_snapshot;
use ::metadata::{EncodedEntry, Image, Position, encode_records};
use base::VoterId;
use bolero::check;
use cluster::quorum::{ElectionKind, RaftMessage, RaftMessageBody};

use crate::fuzz::{BRIEF, Input, metadata};

#[test]
fn fuzz_quorum_messages() {
    let position = |index| Position { index, term: 3 };
    let mut image = Image::default();
    metadata::records().iter().for_each(|record| image.apply(record).expect("an order that fits"));
    image.advance(position(7));
    let entries = [metadata::records(), Vec::new()];
    let entries = (8..).zip(entries).map(|(index, records)| EncodedEntry {
        position: position(index),
        records: encode_records(&records),
    });
    let bodies = [
        RaftMessageBody::Append { before: position(7), committed: 6, entries: entries.collect() },
        RaftMessageBody::AppendAccepted { through: 9 },
        RaftMessageBody::AppendRejected { before: 9, hint: position(5) },
        RaftMessageBody::Heartbeat { committed: 9 },
        RaftMessageBody::HeartbeatResponse,
        RaftMessageBody::VoteRequest { election: ElectionKind::Transfer, last: position(9) },
        RaftMessageBody::Vote { election: ElectionKind::PreVote, is_granted: true },
        RaftMessageBody::Snapshot { position: position(7), image: encode_snapshot(&image).into() },
        RaftMessageBody::TimeoutNow,
    ];
    let sound: Vec<Vec<u8>> =
        bodies.map(|body| RaftMessage { from: VoterId(1), to: VoterId(2), term: 3, body }.encode()).into();
    for bytes in &sound {
        RaftMessage::decode(bytes).expect("what we write, we read");
    }
    check!().with_iterations(BRIEF).with_type::<Input>().for_each(|input| {
        let bytes = input.bytes(&sound, |_| {});
        if let Ok(message) = RaftMessage::decode(&bytes) {
            assert_eq!(RaftMessage::decode(&message.encode()), Ok(message));
        }
    });
}
