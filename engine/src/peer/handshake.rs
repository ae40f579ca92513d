//! The state machines for the two sides of the inter-broker handshake. Call their methods in declaration order.

use uuid::Uuid;

use super::greeting::{
    BrokerEpoch, CHALLENGE, Guest, HELLO, Host, Protocols, REFUSED, WELCOME, decode_challenge, decode_hello,
    decode_welcome, encode_challenge, encode_hello, encode_welcome, fields, proven, with_proof,
};
use super::refusal::Refusal;
use super::secret::{PROOF_BYTES, Role, Secret};
use super::stranger::Stranger;
use crate::base::{CoreId, NodeId};

/// The identity that this broker presents in handshakes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Myself {
    /// The cluster id, or `None` if the broker has not yet created or joined a cluster.
    pub cluster: Option<Uuid>,
    /// The broker's node id.
    pub node: NodeId,
    /// The id of the broker's data directory.
    pub directory: Uuid,
    /// The epoch of the broker's current registration.
    pub epoch: BrokerEpoch,
    /// An id that changes each time the broker process starts.
    pub incarnation: Uuid,
    /// The broker's number of cores.
    pub cores: u16,
}

/// The broker and core that an outbound connection should reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Whom {
    /// The expected node id, or `None` to accept any broker at the address.
    pub node: Option<NodeId>,
    /// The core that should handle the connection.
    pub core: CoreId,
}

/// The reason why an outbound handshake failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum GreetError {
    /// The accepting broker refused the connection.
    #[error("the handshake was refused: {0}")]
    Refused(Refusal),
    /// The peer sent a Welcome with an invalid proof of the shared secret.
    #[error(
        "the accepting broker failed authentication: set the same interbroker.secret on every broker of the cluster"
    )]
    Unproven,
    /// The peer closed the connection or sent something other than a handshake frame.
    #[error(
        "no inter-broker handshake received: check that the broker has started and that the address is its \
         interbroker.listen"
    )]
    Stranger,
}

/// The connecting broker's side of the handshake.
#[derive(Debug)]
pub struct Dialling {
    secret: Secret,
    guest: Guest,
    nonce: Uuid,
    proof: [u8; PROOF_BYTES],
}

impl Dialling {
    /// Starts a handshake from `core`. `connection` counts the connections of this broker incarnation. `nonce` must be
    /// random and must not be reused.
    #[must_use]
    pub fn new(
        identity: &Myself,
        secret: Secret,
        core: CoreId,
        connection: u64,
        target: Whom,
        nonce: Uuid,
    ) -> Dialling {
        let initiator = Guest {
            protocols: Protocols::OURS,
            cluster: identity.cluster,
            node: identity.node,
            directory: identity.directory,
            epoch: identity.epoch,
            incarnation: identity.incarnation,
            connection,
            core,
            wanted_node: target.node,
            wanted_core: target.core,
            wants_member: false,
        };
        Dialling { secret, guest: initiator, nonce, proof: [0; PROOF_BYTES] }
    }

    /// States that the target broker is registered in this broker's cluster, at the address being dialled.
    pub fn expect_member(&mut self) {
        self.guest.wants_member = true;
    }

    /// Returns the Hello frame that responds to the peer's Challenge.
    ///
    /// # Errors
    /// If `challenge` is not a valid Challenge frame.
    pub fn hello(&mut self, challenge: &[u8]) -> Result<Vec<u8>, GreetError> {
        let peer_nonce = fields(challenge, CHALLENGE).and_then(|fields| decode_challenge(fields).ok());
        let peer_nonce = peer_nonce.ok_or(GreetError::Stranger)?;
        let hello = encode_hello(&self.guest, self.nonce);
        self.proof = self.secret.proof(Role::Dials, peer_nonce.as_bytes(), &hello);
        Ok(with_proof(HELLO, &self.proof, &hello))
    }

    /// Verifies the response to the Hello and returns the peer's identity. On success, both sides may send.
    ///
    /// # Errors
    /// If the peer refused the connection, failed authentication or is not the expected broker.
    pub fn answered(self, frame: &[u8]) -> Result<Host, GreetError> {
        if let Some(fields) = fields(frame, REFUSED) {
            return Err(Refusal::decode(fields).map_or(GreetError::Stranger, GreetError::Refused));
        }
        let (proof, welcome) =
            fields(frame, WELCOME).and_then(|fields| proven(fields).ok()).ok_or(GreetError::Stranger)?;
        if !self.secret.is_proven(proof, Role::IsDialled, &self.proof, welcome) {
            return Err(GreetError::Unproven);
        }
        let acceptor = decode_welcome(welcome).map_err(|_| GreetError::Stranger)?;
        match self.guest.wanted_node {
            Some(target) if target != acceptor.node => {
                Err(GreetError::Refused(Refusal::OtherNode(acceptor.node)))
            }
            _ => Ok(acceptor),
        }
    }
}

/// The accepting broker's decision about an inbound connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Send this Welcome frame, which establishes the connection.
    Welcome(Guest, Vec<u8>),
    /// Send this Refused frame, then close the connection.
    Refuse(Guest, Refusal, Vec<u8>),
    /// The peer is not a broker. Close the connection without a response.
    Stranger(Stranger),
}

impl Answer {
    /// Builds the outcome that refuses `initiator`, including the frame to send.
    #[must_use]
    pub fn refuse(initiator: Guest, reason: Refusal) -> Answer {
        Answer::Refuse(initiator, reason, reason.encode())
    }
}

/// The accepting broker's side of the handshake.
#[derive(Debug)]
pub struct Answering {
    nonce: Uuid,
}

impl Answering {
    /// Starts a handshake. `nonce` must be random and must not be reused.
    #[must_use]
    pub fn new(nonce: Uuid) -> Answering {
        Answering { nonce }
    }

    /// Returns the Challenge frame that opens the handshake. It reveals nothing about this broker.
    #[must_use]
    pub fn challenge(&self) -> Vec<u8> {
        encode_challenge(self.nonce)
    }

    /// Validates the peer's first frame and decides whether to accept the connection. `window` is the number of
    /// unacknowledged bytes that the peer may send.
    #[must_use]
    pub fn answer(self, frame: &[u8], identity: &Myself, secret: &Secret, window: u32) -> Answer {
        let Some((proof, hello)) = fields(frame, HELLO).and_then(|fields| proven(fields).ok()) else {
            return Answer::Stranger(Stranger::of_frame(frame));
        };
        let Ok(initiator) = decode_hello(hello) else { return Answer::Stranger(Stranger::Unknown) };
        let refuse = |reason: Refusal| Answer::refuse(initiator, reason);
        let Some(protocol) = Protocols::OURS.common(initiator.protocols) else {
            return refuse(Refusal::Protocol(Protocols::OURS));
        };
        // Authenticate before the remaining checks, whose refusals reveal details about this broker.
        if !secret.is_proven(proof, Role::Dials, self.nonce.as_bytes(), hello) {
            return refuse(Refusal::Secret);
        }
        // A broker without a cluster id is accepted, because it connects to bootstrap or discover the cluster.
        if let (Some(ours), Some(theirs)) = (identity.cluster, initiator.cluster)
            && ours != theirs
        {
            return refuse(Refusal::Cluster(ours));
        }
        // Report a duplicate node id before a wrong target, because it is the likelier cause. The exception is a
        // broker that connected to itself.
        let is_same = initiator.node == identity.node;
        if is_same && initiator.incarnation != identity.incarnation {
            return refuse(Refusal::SameNode(identity.node));
        }
        if is_same || initiator.wanted_node.is_some_and(|target| target != identity.node) {
            return refuse(Refusal::OtherNode(identity.node));
        }
        if initiator.wanted_core.0 >= identity.cores {
            return refuse(Refusal::Core(identity.cores));
        }
        let Myself { cluster, node, directory, epoch, cores, .. } = *identity;
        let acceptor = Host { protocol, cluster, node, directory, epoch, cores, window };
        let welcome = encode_welcome(&acceptor);
        let welcome_proof = secret.proof(Role::IsDialled, proof, &welcome);
        Answer::Welcome(initiator, with_proof(WELCOME, &welcome_proof, &welcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u32 = 1000;

    fn broker(node: i32) -> Myself {
        Myself {
            cluster: Some(Uuid::from_u128(7)),
            node: NodeId(node),
            directory: Uuid::from_u128(200 + node as u128),
            epoch: None,
            incarnation: Uuid::from_u128(100 + node as u128),
            cores: 2,
        }
    }

    /// Runs a handshake between two brokers and collects both results.
    struct Greeting {
        dials: Myself,
        dialled: Myself,
        secrets: [&'static str; 2],
        whom: Whom,
        /// Modifies a frame in transit. The index is 0 for the Challenge, 1 for the Hello and 2 for the response.
        on_the_way: fn(usize, &mut Vec<u8>),
    }

    impl Default for Greeting {
        fn default() -> Self {
            let target = Whom { node: Some(NodeId(2)), core: CoreId(1) };
            let secrets = ["the same on both sides"; 2];
            Greeting { dials: broker(1), dialled: broker(2), secrets, whom: target, on_the_way: |_, _| {} }
        }
    }

    impl Greeting {
        fn run(&self) -> (Result<Host, GreetError>, Option<Answer>) {
            let [ours, theirs] = self.secrets.map(Secret::new);
            let mut outbound = Dialling::new(&self.dials, ours, CoreId(0), 5, self.whom, Uuid::from_u128(1));
            let inbound = Answering::new(Uuid::from_u128(2));
            let mut challenge = inbound.challenge();
            (self.on_the_way)(0, &mut challenge);
            let mut hello = match outbound.hello(&challenge) {
                Ok(hello) => hello,
                Err(error) => return (Err(error), None),
            };
            (self.on_the_way)(1, &mut hello);
            let outcome = inbound.answer(&hello, &self.dialled, &theirs, WINDOW);
            let mut frame = match &outcome {
                Answer::Welcome(_, frame) | Answer::Refuse(_, _, frame) => frame.clone(),
                Answer::Stranger(_) => return (Err(GreetError::Stranger), Some(outcome)),
            };
            (self.on_the_way)(2, &mut frame);
            (outbound.answered(&frame), Some(outcome))
        }

        #[track_caller]
        fn is_refused(&self, reason: Refusal) {
            let (connecting, accepting) = self.run();
            assert_eq!(connecting, Err(GreetError::Refused(reason)));
            assert!(matches!(accepting, Some(Answer::Refuse(_, same, _)) if same == reason), "{accepting:?}");
        }
    }

    #[test]
    fn brokers_exchange_identities() {
        let (acceptor, outcome) = Greeting::default().run();
        let acceptor = acceptor.expect("a welcome");
        assert_eq!(
            (acceptor.node, acceptor.cores, acceptor.window, acceptor.protocol),
            (NodeId(2), 2, 1000, Protocols::OURS.last)
        );
        let Some(Answer::Welcome(initiator, _)) = outcome else { panic!("{outcome:?}") };
        assert_eq!(
            (initiator.node, initiator.core, initiator.wanted_core),
            (NodeId(1), CoreId(0), CoreId(1))
        );
        assert_eq!((initiator.incarnation, initiator.connection), (Uuid::from_u128(101), 5));
    }

    #[test]
    fn handshake_succeeds_without_a_cluster_id() {
        let new = |node| Myself { cluster: None, ..broker(node) };
        for (connecting, accepting) in [(new(1), new(2)), (new(1), broker(2)), (broker(1), new(2))] {
            let (acceptor, outcome) =
                Greeting { dials: connecting, dialled: accepting, ..Greeting::default() }.run();
            let acceptor = acceptor.expect("a welcome");
            assert_eq!((acceptor.cluster, acceptor.directory), (accepting.cluster, accepting.directory));
            let Some(Answer::Welcome(initiator, _)) = outcome else { panic!("{outcome:?}") };
            assert_eq!((initiator.cluster, initiator.directory), (connecting.cluster, connecting.directory));
        }
    }

    #[test]
    fn both_sides_see_the_refusal_reason() {
        let scenario = Greeting::default;
        let cluster = Uuid::from_u128(8);
        Greeting { dialled: Myself { cluster: Some(cluster), ..broker(2) }, ..scenario() }
            .is_refused(Refusal::Cluster(cluster));
        Greeting { secrets: ["one", "another"], ..scenario() }.is_refused(Refusal::Secret);
        Greeting { secrets: ["", "another"], ..scenario() }.is_refused(Refusal::Secret);
        Greeting { dialled: broker(3), ..scenario() }.is_refused(Refusal::OtherNode(NodeId(3)));
        Greeting { dialled: broker(1), ..scenario() }.is_refused(Refusal::OtherNode(NodeId(1)));
        let accepting = Myself { incarnation: Uuid::nil(), ..broker(1) };
        Greeting { dialled: accepting, ..scenario() }.is_refused(Refusal::SameNode(NodeId(1)));
        let target = Whom { node: None, core: CoreId(2) };
        Greeting { whom: target, ..scenario() }.is_refused(Refusal::Core(2));
        // Simulate a newer release that no longer supports any of our versions.
        let tamper: fn(usize, &mut Vec<u8>) = |nth, frame| {
            if nth == 1 {
                frame[2 + PROOF_BYTES..][..2].copy_from_slice(&[8, 9]);
            }
        };
        Greeting { on_the_way: tamper, ..scenario() }.is_refused(Refusal::Protocol(Protocols::OURS));
    }

    #[test]
    fn tampering_with_any_byte_fails_the_handshake() {
        let (identity, secret) = (broker(2), Secret::new("the secret"));
        let target = Whom { node: Some(NodeId(2)), core: CoreId(0) };
        // Returns whether the handshake succeeds with one bit flipped in byte `at` of the chosen frame.
        let succeeds = |tampered_frame: usize, at: usize| {
            let mut outbound =
                Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
            let inbound = Answering::new(Uuid::from_u128(2));
            let flip_bit = |nth: usize, mut frame: Vec<u8>| {
                if let Some(byte) = frame.get_mut(at).filter(|_| nth == tampered_frame) {
                    *byte ^= 1;
                }
                frame
            };
            let Ok(hello) = outbound.hello(&flip_bit(0, inbound.challenge())) else { return false };
            match inbound.answer(&flip_bit(1, hello), &identity, &secret, WINDOW) {
                Answer::Welcome(_, welcome) => outbound.answered(&flip_bit(2, welcome)).is_ok(),
                _ => false,
            }
        };
        for (frame, bytes) in [(0, 18), (1, 128), (2, 85)] {
            assert!(succeeds(frame, bytes), "frame {frame} is longer than expected");
            for at in 0..bytes {
                assert!(!succeeds(frame, at), "undetected change to byte {at} of frame {frame}");
            }
        }
    }

    #[test]
    fn replayed_frames_are_rejected() {
        let (identity, secret) = (broker(2), Secret::new("the secret"));
        let target = Whom { node: Some(NodeId(2)), core: CoreId(0) };
        let mut outbound =
            Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
        let inbound = Answering::new(Uuid::from_u128(2));
        let hello = outbound.hello(&inbound.challenge()).unwrap();
        let Answer::Welcome(_, welcome) = inbound.answer(&hello, &identity, &secret, WINDOW) else {
            panic!("a valid Hello was not accepted")
        };
        let replayed = Answering::new(Uuid::from_u128(3)).answer(&hello, &identity, &secret, WINDOW);
        assert!(matches!(replayed, Answer::Refuse(_, Refusal::Secret, _)), "{replayed:?}");
        // The same broker reconnects and receives a replay of the earlier Welcome.
        let mut next = Dialling::new(&broker(1), secret, CoreId(0), 2, target, Uuid::from_u128(4));
        next.hello(&Answering::new(Uuid::from_u128(2)).challenge()).unwrap();
        assert_eq!(next.answered(&welcome), Err(GreetError::Unproven));
    }

    #[test]
    fn unknown_trailing_fields_are_ignored() {
        let (identity, secret) = (broker(2), Secret::new("the secret"));
        let inbound = Answering::new(Uuid::from_u128(2));
        let target = Whom { node: None, core: CoreId(0) };
        let outbound = Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
        let hello = [encode_hello(&outbound.guest, outbound.nonce), b"and more".to_vec()].concat();
        let proof = secret.proof(Role::Dials, Uuid::from_u128(2).as_bytes(), &hello);
        let outcome = inbound.answer(&with_proof(HELLO, &proof, &hello), &identity, &secret, WINDOW);
        assert!(matches!(outcome, Answer::Welcome(..)), "{outcome:?}");
    }

    #[test]
    fn foreign_protocols_are_identified() {
        // ApiVersions 3 with the client id "kcat".
        let kafka = b"\0\x12\0\x03\0\0\0\x01\0\x04kcat\0\0";
        let (identity, secret) = (broker(2), Secret::default());
        let outcome = |frame: &[u8]| Answering::new(Uuid::nil()).answer(frame, &identity, &secret, WINDOW);
        assert_eq!(outcome(kafka), Answer::Stranger(Stranger::Kafka));
        assert_eq!(outcome(b"hello"), Answer::Stranger(Stranger::Unknown));
        assert_eq!(Stranger::of_length(*b"GET "), Stranger::Http);
        assert_eq!(Stranger::of_length([0x16, 3, 1, 2]), Stranger::Tls);
    }

    #[test]
    fn newer_connection_supersedes_older_one() {
        let target = Whom { node: None, core: CoreId(0) };
        let initiator = |epoch, incarnation: u128, connection| {
            let identity = Myself { epoch, incarnation: Uuid::from_u128(incarnation), ..broker(1) };
            Dialling::new(&identity, Secret::default(), CoreId(0), connection, target, Uuid::nil()).guest
        };
        for (newer, older) in [
            (initiator(None, 1, 2), initiator(None, 1, 1)),
            (initiator(Some(5), 2, 1), initiator(Some(4), 1, 9)),
            (initiator(Some(5), 1, 1), initiator(None, 1, 9)),
        ] {
            assert!(newer.is_newer_than(&older) && !older.is_newer_than(&newer), "{newer:?} and {older:?}");
        }
    }
}
