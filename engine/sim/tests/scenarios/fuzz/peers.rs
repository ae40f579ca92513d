//! Fuzzes the inter-broker protocol, whose port is reachable before authentication.

use base::{CoreId, NodeId};
use bolero::check;
use cluster::peer::{
    DialTarget, HandshakeOutcome, InboundHandshake, LocalBroker, OutboundHandshake, PartHeader, PeerFrame,
    Secret,
};
use uuid::Uuid;

use crate::fuzz::{BRIEF, Input};

fn broker(node: i32) -> LocalBroker {
    let incarnation = Uuid::from_u128(node as u128);
    let (cluster, directory) = (Some(Uuid::from_u128(7)), Uuid::from_u128(8));
    LocalBroker { cluster, node: NodeId(node), directory, epoch: Some(5), incarnation, cores: 2 }
}

const NONCE: Uuid = Uuid::from_u128(2);

fn dialling() -> OutboundHandshake {
    let whom = DialTarget { node: Some(NodeId(2)), core: CoreId(1) };
    OutboundHandshake::new(&broker(1), Secret::new("the secret"), CoreId(0), 1, whom, Uuid::from_u128(1))
}

/// Returns the frames of a valid handshake, and a refusal.
fn greetings() -> Vec<Vec<u8>> {
    let challenge = InboundHandshake::new(NONCE).challenge();
    let hello = dialling().hello(&challenge).expect("a challenge");
    let answer =
        |secret: &str| InboundHandshake::new(NONCE).respond(&hello, &broker(2), &Secret::new(secret), 9);
    let (HandshakeOutcome::Welcome(_, welcome), HandshakeOutcome::Refuse(_, _, refusal)) =
        (answer("the secret"), answer("no"))
    else {
        panic!("who knows the secret is welcome, and nobody else")
    };
    vec![challenge, hello, welcome, refusal]
}

#[test]
fn fuzz_unauthenticated_handshakes() {
    let sound = greetings();
    check!().with_iterations(BRIEF).with_type::<Input>().for_each(|input| {
        let frame = input.bytes(&sound, |_| {});
        let answer = InboundHandshake::new(NONCE).respond(&frame, &broker(2), &Secret::new("the secret"), 9);
        if let HandshakeOutcome::Welcome(..) = answer {
            assert_eq!(frame[2..], sound[1][2..], "nobody else knows the secret");
        }
        let mut dialling = dialling();
        if dialling.hello(&frame).is_err() {
            dialling.hello(&sound[0]).expect("a challenge");
        }
        if dialling.finish(&frame).is_ok() {
            assert_eq!(frame[2..], sound[2][2..], "nobody else knows the secret");
        }
    });
}

#[test]
fn fuzz_inter_broker_frames() {
    let place = PartHeader { number: 7, is_last: true };
    let frames = [
        PeerFrame::Probe,
        PeerFrame::LargeProbe,
        PeerFrame::Echo(7),
        PeerFrame::Response(b"anything"),
        PeerFrame::Part { header: place, bytes: b"anything" },
        PeerFrame::Ack { through: 300 },
    ];
    let sound = frames.map(|frame| frame.encode());
    check!().with_iterations(BRIEF).with_type::<Input>().for_each(|input| {
        let bytes = input.bytes(&sound, |_| {});
        if let Ok(frame) = PeerFrame::decode(&bytes) {
            assert_eq!(frame.encode(), bytes);
        }
    });
}
