//! The state machines for the two sides of the inter-broker handshake. Call each state machine's methods in the order
//! in which they are declared.

use base::{CoreId, NodeId};
use uuid::Uuid;

use super::channel::PeerChannel;
use super::foreign_protocol::ForeignProtocol;
use super::handshake_frames::{
    AcceptingBroker, BrokerEpoch, CHALLENGE, ConnectingBroker, HELLO, ProtocolVersions, REFUSED, WELCOME,
    decode_challenge, decode_hello, decode_welcome, encode_challenge, encode_hello, encode_welcome, fields,
    split_proof, with_proof,
};
use super::refusal::HandshakeRefusal;
use super::secret::{HandshakeRole, PROOF_BYTES, Secret};
use super::window::DATA_WINDOW_BYTES;

/// The identity that this broker presents in handshakes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalBroker {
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
pub struct DialTarget {
    /// The expected node id, or `None` to accept any broker at the address.
    pub node: Option<NodeId>,
    /// The core that should handle the connection.
    pub core: CoreId,
}

/// The reason why an outbound handshake failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The accepting broker refused the connection.
    #[error("the handshake was refused: {0}")]
    Refused(HandshakeRefusal),
    /// The peer sent a Welcome with an invalid proof of the shared secret.
    #[error(
        "the accepting broker failed authentication: set the same interbroker.secret on every broker of the cluster"
    )]
    InvalidProof,
    /// The peer closed the connection or sent something other than a handshake frame.
    #[error(
        "no inter-broker handshake received: check that the broker has started and that the address is its \
         interbroker.listen"
    )]
    NotABroker,
}

/// The connecting broker's side of the handshake.
#[derive(Debug)]
pub struct OutboundHandshake {
    secret: Secret,
    initiator: ConnectingBroker,
    nonce: Uuid,
    proof: [u8; PROOF_BYTES],
}

impl OutboundHandshake {
    /// Starts a handshake from `core`. `connection` is a number that increases with each connection that this broker
    /// process opens. `nonce` must be random and must not be reused.
    #[must_use]
    pub fn new(
        identity: &LocalBroker,
        secret: Secret,
        core: CoreId,
        connection: u64,
        target: DialTarget,
        nonce: Uuid,
    ) -> OutboundHandshake {
        let initiator = ConnectingBroker {
            protocols: ProtocolVersions::SUPPORTED,
            cluster: identity.cluster,
            node: identity.node,
            directory: identity.directory,
            epoch: identity.epoch,
            incarnation: identity.incarnation,
            connection,
            core,
            target_node: target.node,
            target_core: target.core,
            target_is_member: false,
            is_secondary: false,
        };
        OutboundHandshake { secret, initiator, nonce, proof: [0; PROOF_BYTES] }
    }

    /// Makes the Hello frame state that the target broker is registered in this broker's cluster, at the address
    /// being dialled.
    pub fn expect_member(&mut self) {
        self.initiator.target_is_member = true;
    }

    /// Sets the connection's channel and the protocol versions to offer.
    pub fn set_channel(&mut self, channel: PeerChannel, protocols: ProtocolVersions) {
        let hello = &mut self.initiator;
        hello.protocols = protocols;
        hello.is_secondary = channel != PeerChannel::primary(hello.core, hello.target_core);
    }

    /// Returns the Hello frame that responds to the peer's Challenge.
    ///
    /// # Errors
    /// If `challenge` is not a valid Challenge frame.
    pub fn hello(&mut self, challenge: &[u8]) -> Result<Vec<u8>, HandshakeError> {
        let peer_nonce = fields(challenge, CHALLENGE).and_then(|fields| decode_challenge(fields).ok());
        let peer_nonce = peer_nonce.ok_or(HandshakeError::NotABroker)?;
        let hello = encode_hello(&self.initiator, self.nonce);
        self.proof = self.secret.proof(HandshakeRole::Connecting, peer_nonce.as_bytes(), &hello);
        Ok(with_proof(HELLO, &self.proof, &hello))
    }

    /// Verifies the response to the Hello and returns the peer's identity. On success, both sides may send.
    ///
    /// # Errors
    /// If the peer refused the connection, failed authentication or is not the expected broker.
    pub fn finish(self, frame: &[u8]) -> Result<AcceptingBroker, HandshakeError> {
        if let Some(fields) = fields(frame, REFUSED) {
            return Err(
                HandshakeRefusal::decode(fields).map_or(HandshakeError::NotABroker, HandshakeError::Refused)
            );
        }
        let (proof, welcome) = fields(frame, WELCOME)
            .and_then(|fields| split_proof(fields).ok())
            .ok_or(HandshakeError::NotABroker)?;
        if !self.secret.verify(proof, HandshakeRole::Accepting, &self.proof, welcome) {
            return Err(HandshakeError::InvalidProof);
        }
        let acceptor = decode_welcome(welcome).map_err(|_| HandshakeError::NotABroker)?;
        match self.initiator.target_node {
            Some(target) if target != acceptor.node => {
                Err(HandshakeError::Refused(HandshakeRefusal::WrongNode(acceptor.node)))
            }
            _ => Ok(acceptor),
        }
    }
}

/// The accepting broker's decision about an inbound connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HandshakeOutcome {
    /// Send this Welcome frame, which establishes the connection.
    Welcome(ConnectingBroker, Vec<u8>),
    /// Send this Refused frame, then close the connection.
    Refuse(ConnectingBroker, HandshakeRefusal, Vec<u8>),
    /// The peer is not a broker. Close the connection without a response.
    NotABroker(ForeignProtocol),
}

impl HandshakeOutcome {
    /// Builds the outcome that refuses `initiator`, including the frame to send.
    #[must_use]
    pub fn refuse(initiator: ConnectingBroker, reason: HandshakeRefusal) -> HandshakeOutcome {
        HandshakeOutcome::Refuse(initiator, reason, reason.encode())
    }
}

/// The accepting broker's side of the handshake.
#[derive(Debug)]
pub struct InboundHandshake {
    nonce: Uuid,
    protocols: ProtocolVersions,
}

impl InboundHandshake {
    /// Starts a handshake. `nonce` must be random and must not be reused.
    #[must_use]
    pub fn new(nonce: Uuid) -> InboundHandshake {
        InboundHandshake { nonce, protocols: ProtocolVersions::SUPPORTED }
    }

    /// Accepts only the given protocol versions.
    #[must_use]
    pub fn with_protocols(self, protocols: ProtocolVersions) -> InboundHandshake {
        InboundHandshake { protocols, ..self }
    }

    /// Returns the Challenge frame that opens the handshake. It reveals nothing about this broker.
    #[must_use]
    pub fn challenge(&self) -> Vec<u8> {
        encode_challenge(self.nonce)
    }

    /// Validates the peer's first frame and decides whether to accept the connection. `window` is the number of
    /// unacknowledged bytes that the peer may send on a connection with control traffic.
    #[must_use]
    pub fn respond(
        self,
        frame: &[u8],
        identity: &LocalBroker,
        secret: &Secret,
        window: u32,
    ) -> HandshakeOutcome {
        let Some((proof, hello)) = fields(frame, HELLO).and_then(|fields| split_proof(fields).ok()) else {
            return HandshakeOutcome::NotABroker(ForeignProtocol::from_frame(frame));
        };
        let Ok(initiator) = decode_hello(hello) else {
            return HandshakeOutcome::NotABroker(ForeignProtocol::Unknown);
        };
        let refuse = |reason: HandshakeRefusal| HandshakeOutcome::refuse(initiator, reason);
        let Some(protocol) = self.protocols.negotiate(initiator.protocols) else {
            return refuse(HandshakeRefusal::UnsupportedVersion(self.protocols));
        };
        // Authenticate the peer first, because a refusal by any later check reveals details about this broker.
        if !secret.verify(proof, HandshakeRole::Connecting, self.nonce.as_bytes(), hello) {
            return refuse(HandshakeRefusal::SecretMismatch);
        }
        // A broker without a cluster id is accepted, because it connects to bootstrap or discover the cluster.
        if let (Some(ours), Some(theirs)) = (identity.cluster, initiator.cluster)
            && ours != theirs
        {
            return refuse(HandshakeRefusal::ClusterMismatch(ours));
        }
        // Check for a duplicate node id before checking the target, because a duplicate id is the likelier mistake. A
        // broker that connected to itself is reported as having reached the wrong node.
        let is_same = initiator.node == identity.node;
        if is_same && initiator.incarnation != identity.incarnation {
            return refuse(HandshakeRefusal::SameNodeId(identity.node));
        }
        if is_same || initiator.target_node.is_some_and(|target| target != identity.node) {
            return refuse(HandshakeRefusal::WrongNode(identity.node));
        }
        if initiator.target_core.0 >= identity.cores {
            return refuse(HandshakeRefusal::NoSuchCore(identity.cores));
        }

        let window = if initiator.is_data_only() { DATA_WINDOW_BYTES as u32 } else { window };
        let LocalBroker { cluster, node, directory, epoch, cores, .. } = *identity;
        let acceptor = AcceptingBroker { protocol, cluster, node, directory, epoch, cores, window };
        let welcome = encode_welcome(&acceptor);
        let welcome_proof = secret.proof(HandshakeRole::Accepting, proof, &welcome);
        HandshakeOutcome::Welcome(initiator, with_proof(WELCOME, &welcome_proof, &welcome))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u32 = 1000;

    fn broker(node: i32) -> LocalBroker {
        LocalBroker {
            cluster: Some(Uuid::from_u128(7)),
            node: NodeId(node),
            directory: Uuid::from_u128(200 + node as u128),
            epoch: None,
            incarnation: Uuid::from_u128(100 + node as u128),
            cores: 2,
        }
    }

    /// A test setup that runs a handshake between two brokers and collects the result on each side.
    struct Scenario {
        connecting: LocalBroker,
        accepting: LocalBroker,
        secrets: [&'static str; 2],
        target: DialTarget,
        /// Modifies a frame in transit. The index is 0 for the Challenge, 1 for the Hello and 2 for the response.
        tamper: fn(usize, &mut Vec<u8>),
    }

    impl Default for Scenario {
        fn default() -> Self {
            let target = DialTarget { node: Some(NodeId(2)), core: CoreId(1) };
            let secrets = ["the same on both sides"; 2];
            Scenario { connecting: broker(1), accepting: broker(2), secrets, target, tamper: |_, _| {} }
        }
    }

    impl Scenario {
        fn run(&self) -> (Result<AcceptingBroker, HandshakeError>, Option<HandshakeOutcome>) {
            let [ours, theirs] = self.secrets.map(Secret::new);
            let mut outbound =
                OutboundHandshake::new(&self.connecting, ours, CoreId(0), 5, self.target, Uuid::from_u128(1));
            let inbound = InboundHandshake::new(Uuid::from_u128(2));
            let mut challenge = inbound.challenge();
            (self.tamper)(0, &mut challenge);
            let mut hello = match outbound.hello(&challenge) {
                Ok(hello) => hello,
                Err(error) => return (Err(error), None),
            };
            (self.tamper)(1, &mut hello);
            let outcome = inbound.respond(&hello, &self.accepting, &theirs, WINDOW);
            let mut frame = match &outcome {
                HandshakeOutcome::Welcome(_, frame) | HandshakeOutcome::Refuse(_, _, frame) => frame.clone(),
                HandshakeOutcome::NotABroker(_) => return (Err(HandshakeError::NotABroker), Some(outcome)),
            };
            (self.tamper)(2, &mut frame);
            (outbound.finish(&frame), Some(outcome))
        }

        #[track_caller]
        fn assert_refused(&self, reason: HandshakeRefusal) {
            let (connecting, accepting) = self.run();
            assert_eq!(connecting, Err(HandshakeError::Refused(reason)));
            assert!(
                matches!(accepting, Some(HandshakeOutcome::Refuse(_, same, _)) if same == reason),
                "{accepting:?}"
            );
        }
    }

    #[test]
    fn brokers_exchange_identities() {
        let (acceptor, outcome) = Scenario::default().run();
        let acceptor = acceptor.expect("a welcome");
        assert_eq!(
            (acceptor.node, acceptor.cores, acceptor.window, acceptor.protocol),
            (NodeId(2), 2, DATA_WINDOW_BYTES as u32, ProtocolVersions::SUPPORTED.last)
        );
        let Some(HandshakeOutcome::Welcome(initiator, _)) = outcome else { panic!("{outcome:?}") };
        assert_eq!(
            (initiator.node, initiator.core, initiator.target_core),
            (NodeId(1), CoreId(0), CoreId(1))
        );
        assert_eq!((initiator.incarnation, initiator.connection), (Uuid::from_u128(101), 5));
    }

    #[test]
    fn handshake_succeeds_without_a_cluster_id() {
        let new = |node| LocalBroker { cluster: None, ..broker(node) };
        for (connecting, accepting) in [(new(1), new(2)), (new(1), broker(2)), (broker(1), new(2))] {
            let (acceptor, outcome) = Scenario { connecting, accepting, ..Scenario::default() }.run();
            let acceptor = acceptor.expect("a welcome");
            assert_eq!((acceptor.cluster, acceptor.directory), (accepting.cluster, accepting.directory));
            let Some(HandshakeOutcome::Welcome(initiator, _)) = outcome else { panic!("{outcome:?}") };
            assert_eq!((initiator.cluster, initiator.directory), (connecting.cluster, connecting.directory));
        }
    }

    #[test]
    fn both_sides_see_the_refusal_reason() {
        let scenario = Scenario::default;
        let cluster = Uuid::from_u128(8);
        Scenario { accepting: LocalBroker { cluster: Some(cluster), ..broker(2) }, ..scenario() }
            .assert_refused(HandshakeRefusal::ClusterMismatch(cluster));
        Scenario { secrets: ["one", "another"], ..scenario() }
            .assert_refused(HandshakeRefusal::SecretMismatch);
        Scenario { secrets: ["", "another"], ..scenario() }.assert_refused(HandshakeRefusal::SecretMismatch);
        Scenario { accepting: broker(3), ..scenario() }
            .assert_refused(HandshakeRefusal::WrongNode(NodeId(3)));
        Scenario { accepting: broker(1), ..scenario() }
            .assert_refused(HandshakeRefusal::WrongNode(NodeId(1)));
        let accepting = LocalBroker { incarnation: Uuid::nil(), ..broker(1) };
        Scenario { accepting, ..scenario() }.assert_refused(HandshakeRefusal::SameNodeId(NodeId(1)));
        let target = DialTarget { node: None, core: CoreId(2) };
        Scenario { target, ..scenario() }.assert_refused(HandshakeRefusal::NoSuchCore(2));
        // Simulate a newer release that no longer supports any of our versions.
        let tamper: fn(usize, &mut Vec<u8>) = |nth, frame| {
            if nth == 1 {
                frame[2 + PROOF_BYTES..][..2].copy_from_slice(&[u8::MAX - 1, u8::MAX]);
            }
        };
        Scenario { tamper, ..scenario() }
            .assert_refused(HandshakeRefusal::UnsupportedVersion(ProtocolVersions::SUPPORTED));
    }

    #[test]
    fn a_release_before_the_previous_one_is_refused_with_the_remedy() {
        let tamper: fn(usize, &mut Vec<u8>) = |nth, frame| {
            if nth == 1 {
                frame[2 + PROOF_BYTES..][..2].copy_from_slice(&[1, 12]);
            }
        };
        let refusal = HandshakeRefusal::UnsupportedVersion(ProtocolVersions::SUPPORTED);

        Scenario { tamper, ..Scenario::default() }.assert_refused(refusal);
        assert!(refusal.to_string().contains("stop all brokers and upgrade them together"));
    }

    #[test]
    fn tampering_with_any_byte_fails_the_handshake() {
        let (identity, secret) = (broker(2), Secret::new("the secret"));
        let target = DialTarget { node: Some(NodeId(2)), core: CoreId(0) };
        // Returns whether the handshake succeeds with one bit flipped in byte `at` of the chosen frame.
        let succeeds = |tampered_frame: usize, at: usize| {
            let mut outbound =
                OutboundHandshake::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
            let inbound = InboundHandshake::new(Uuid::from_u128(2));
            let flip_bit = |nth: usize, mut frame: Vec<u8>| {
                if let Some(byte) = frame.get_mut(at).filter(|_| nth == tampered_frame) {
                    *byte ^= 1;
                }
                frame
            };
            let Ok(hello) = outbound.hello(&flip_bit(0, inbound.challenge())) else { return false };
            match inbound.respond(&flip_bit(1, hello), &identity, &secret, WINDOW) {
                HandshakeOutcome::Welcome(_, welcome) => outbound.finish(&flip_bit(2, welcome)).is_ok(),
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
        let target = DialTarget { node: Some(NodeId(2)), core: CoreId(0) };
        let mut outbound =
            OutboundHandshake::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
        let inbound = InboundHandshake::new(Uuid::from_u128(2));
        let hello = outbound.hello(&inbound.challenge()).unwrap();
        let HandshakeOutcome::Welcome(_, welcome) = inbound.respond(&hello, &identity, &secret, WINDOW)
        else {
            panic!("a valid Hello was not accepted")
        };
        let replayed = InboundHandshake::new(Uuid::from_u128(3)).respond(&hello, &identity, &secret, WINDOW);
        assert!(
            matches!(replayed, HandshakeOutcome::Refuse(_, HandshakeRefusal::SecretMismatch, _)),
            "{replayed:?}"
        );
        // The same broker reconnects and receives a replay of the earlier Welcome.
        let mut next = OutboundHandshake::new(&broker(1), secret, CoreId(0), 2, target, Uuid::from_u128(4));
        next.hello(&InboundHandshake::new(Uuid::from_u128(2)).challenge()).unwrap();
        assert_eq!(next.finish(&welcome), Err(HandshakeError::InvalidProof));
    }

    #[test]
    fn unknown_trailing_fields_are_ignored() {
        let (identity, secret) = (broker(2), Secret::new("the secret"));
        let inbound = InboundHandshake::new(Uuid::from_u128(2));
        let target = DialTarget { node: None, core: CoreId(0) };
        let outbound =
            OutboundHandshake::new(&broker(1), secret.clone(), CoreId(0), 1, target, Uuid::from_u128(1));
        let hello = [encode_hello(&outbound.initiator, outbound.nonce), b"and more".to_vec()].concat();
        let proof = secret.proof(HandshakeRole::Connecting, Uuid::from_u128(2).as_bytes(), &hello);
        let outcome = inbound.respond(&with_proof(HELLO, &proof, &hello), &identity, &secret, WINDOW);
        assert!(matches!(outcome, HandshakeOutcome::Welcome(..)), "{outcome:?}");
    }

    #[test]
    fn foreign_protocols_are_identified() {
        // ApiVersions 3 with the client id "kcat".
        let kafka = b"\0\x12\0\x03\0\0\0\x01\0\x04kcat\0\0";
        let (identity, secret) = (broker(2), Secret::default());
        let outcome =
            |frame: &[u8]| InboundHandshake::new(Uuid::nil()).respond(frame, &identity, &secret, WINDOW);
        assert_eq!(outcome(kafka), HandshakeOutcome::NotABroker(ForeignProtocol::Kafka));
        assert_eq!(outcome(b"hello"), HandshakeOutcome::NotABroker(ForeignProtocol::Unknown));
        assert_eq!(ForeignProtocol::from_length_prefix(*b"GET "), ForeignProtocol::Http);
        assert_eq!(ForeignProtocol::from_length_prefix([0x16, 3, 1, 2]), ForeignProtocol::Tls);
    }

    #[test]
    fn newer_connection_supersedes_older_one() {
        let target = DialTarget { node: None, core: CoreId(0) };
        let initiator = |epoch, incarnation: u128, connection| {
            let identity = LocalBroker { epoch, incarnation: Uuid::from_u128(incarnation), ..broker(1) };
            OutboundHandshake::new(&identity, Secret::default(), CoreId(0), connection, target, Uuid::nil())
                .initiator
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
