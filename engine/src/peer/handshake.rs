//! The handshake: two machines, one at each end, whose order of calls is that of their methods.

use uuid::Uuid;

use super::greeting::{
    BrokerEpoch, CHALLENGE, Guest, HELLO, Host, Protocols, REFUSED, WELCOME, decode_challenge, decode_hello,
    decode_welcome, encode_challenge, encode_hello, encode_welcome, fields, proven, with_proof,
};
use super::refusal::Refusal;
use super::secret::{PROOF_BYTES, Role, Secret};
use super::stranger::Stranger;
use crate::base::{CoreId, NodeId};

/// What a broker says of itself to every other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Myself {
    /// Its cluster; `None` while it looks for one.
    pub cluster: Option<Uuid>,
    /// Its id.
    pub node: NodeId,
    /// The id of its data directory.
    pub directory: Uuid,
    /// Its registration.
    pub epoch: BrokerEpoch,
    /// New for each life of its process.
    pub incarnation: Uuid,
    /// How many cores it has.
    pub cores: u16,
}

/// Whom a core wants to speak to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Whom {
    /// The broker; `None` for whichever is at the address.
    pub node: Option<NodeId>,
    /// Its core.
    pub core: CoreId,
}

/// Why a broker that dialled has no connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum GreetError {
    /// It was turned away.
    #[error("it was refused: {0}")]
    Refused(Refusal),
    /// The other side says that it is welcome, and does not know the secret.
    #[error(
        "the dialled broker does not know the secret of this one: set the same interbroker.secret on every broker of \
         the cluster"
    )]
    Unproven,
    /// No broker answers there.
    #[error("no broker answers there: the port must be that of its interbroker.listen")]
    Stranger,
}

/// The side that dials.
#[derive(Debug)]
pub struct Dialling {
    secret: Secret,
    guest: Guest,
    nonce: Uuid,
    proof: [u8; PROOF_BYTES],
}

impl Dialling {
    /// `core` dials for the `connection`th time in the life of this broker. `nonce` is random and used once.
    #[must_use]
    pub fn new(
        myself: &Myself,
        secret: Secret,
        core: CoreId,
        connection: u64,
        whom: Whom,
        nonce: Uuid,
    ) -> Dialling {
        let guest = Guest {
            protocols: Protocols::OURS,
            cluster: myself.cluster,
            node: myself.node,
            directory: myself.directory,
            epoch: myself.epoch,
            incarnation: myself.incarnation,
            connection,
            core,
            wanted_node: whom.node,
            wanted_core: whom.core,
            wants_member: false,
        };
        Dialling { secret, guest, nonce, proof: [0; PROOF_BYTES] }
    }

    /// States that the wanted broker is registered in this broker's cluster, at the address being dialled.
    pub fn expect_member(&mut self) {
        self.guest.wants_member = true;
    }

    /// The answer to the first frame that comes.
    ///
    /// # Errors
    /// That frame is not a broker's.
    pub fn hello(&mut self, challenge: &[u8]) -> Result<Vec<u8>, GreetError> {
        let theirs = fields(challenge, CHALLENGE).and_then(|fields| decode_challenge(fields).ok());
        let theirs = theirs.ok_or(GreetError::Stranger)?;
        let hello = encode_hello(&self.guest, self.nonce);
        self.proof = self.secret.proof(Role::Dials, theirs.as_bytes(), &hello);
        Ok(with_proof(HELLO, &self.proof, &hello))
    }

    /// What the second frame says: who is there. From now on both may send.
    ///
    /// # Errors
    /// Why there is no connection.
    pub fn answered(self, frame: &[u8]) -> Result<Host, GreetError> {
        if let Some(fields) = fields(frame, REFUSED) {
            return Err(Refusal::decode(fields).map_or(GreetError::Stranger, GreetError::Refused));
        }
        let (proof, welcome) =
            fields(frame, WELCOME).and_then(|fields| proven(fields).ok()).ok_or(GreetError::Stranger)?;
        if !self.secret.is_proven(proof, Role::IsDialled, &self.proof, welcome) {
            return Err(GreetError::Unproven);
        }
        let host = decode_welcome(welcome).map_err(|_| GreetError::Stranger)?;
        match self.guest.wanted_node {
            Some(wanted) if wanted != host.node => Err(GreetError::Refused(Refusal::OtherNode(host.node))),
            _ => Ok(host),
        }
    }
}

/// What becomes of somebody who dialled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// It may speak, after it was sent this frame.
    Welcome(Guest, Vec<u8>),
    /// It is sent this frame, and no more.
    Refuse(Guest, Refusal, Vec<u8>),
    /// It is no broker. It is sent nothing.
    Stranger(Stranger),
}

impl Answer {
    /// Refuses a guest that passed the handshake.
    #[must_use]
    pub fn refuse(guest: Guest, why: Refusal) -> Answer {
        Answer::Refuse(guest, why, why.encode())
    }
}

/// The side that is dialled.
#[derive(Debug)]
pub struct Answering {
    nonce: Uuid,
}

impl Answering {
    /// `nonce` is random and used once.
    #[must_use]
    pub fn new(nonce: Uuid) -> Answering {
        Answering { nonce }
    }

    /// The first frame, which tells nothing.
    #[must_use]
    pub fn challenge(&self) -> Vec<u8> {
        encode_challenge(self.nonce)
    }

    /// What becomes of who sent this frame as the first one. `window` is what it may send ahead, in bytes.
    #[must_use]
    pub fn answer(self, frame: &[u8], myself: &Myself, secret: &Secret, window: u32) -> Answer {
        let Some((proof, hello)) = fields(frame, HELLO).and_then(|fields| proven(fields).ok()) else {
            return Answer::Stranger(Stranger::of_frame(frame));
        };
        let Ok(guest) = decode_hello(hello) else { return Answer::Stranger(Stranger::Unknown) };
        let refuse = |why: Refusal| Answer::refuse(guest, why);
        let Some(protocol) = Protocols::OURS.common(guest.protocols) else {
            return refuse(Refusal::Protocol(Protocols::OURS));
        };
        // Who does not know the secret is told nothing else of this broker.
        if !secret.is_proven(proof, Role::Dials, self.nonce.as_bytes(), hello) {
            return refuse(Refusal::Secret);
        }
        // One that has none yet asks whom it shall found one with, or which is here.
        if let (Some(ours), Some(theirs)) = (myself.cluster, guest.cluster)
            && ours != theirs
        {
            return refuse(Refusal::Cluster(ours));
        }
        // Whoever wants another one may have its own id wrong: that is the nearer cause, unless it dialled itself.
        let is_same = guest.node == myself.node;
        if is_same && guest.incarnation != myself.incarnation {
            return refuse(Refusal::SameNode(myself.node));
        }
        if is_same || guest.wanted_node.is_some_and(|wanted| wanted != myself.node) {
            return refuse(Refusal::OtherNode(myself.node));
        }
        if guest.wanted_core.0 >= myself.cores {
            return refuse(Refusal::Core(myself.cores));
        }
        let Myself { cluster, node, directory, epoch, cores, .. } = *myself;
        let host = Host { protocol, cluster, node, directory, epoch, cores, window };
        let welcome = encode_welcome(&host);
        let answer = secret.proof(Role::IsDialled, proof, &welcome);
        Answer::Welcome(guest, with_proof(WELCOME, &answer, &welcome))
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

    /// Two brokers greet each other: what each of them makes of it.
    struct Greeting {
        dials: Myself,
        dialled: Myself,
        secrets: [&'static str; 2],
        whom: Whom,
        /// Changes a frame on its way: the challenge, the hello, the answer.
        on_the_way: fn(usize, &mut Vec<u8>),
    }

    impl Default for Greeting {
        fn default() -> Self {
            let whom = Whom { node: Some(NodeId(2)), core: CoreId(1) };
            let secrets = ["the same on both sides"; 2];
            Greeting { dials: broker(1), dialled: broker(2), secrets, whom, on_the_way: |_, _| {} }
        }
    }

    impl Greeting {
        fn run(&self) -> (Result<Host, GreetError>, Option<Answer>) {
            let [ours, theirs] = self.secrets.map(Secret::new);
            let mut dialling = Dialling::new(&self.dials, ours, CoreId(0), 5, self.whom, Uuid::from_u128(1));
            let answering = Answering::new(Uuid::from_u128(2));
            let mut challenge = answering.challenge();
            (self.on_the_way)(0, &mut challenge);
            let mut hello = match dialling.hello(&challenge) {
                Ok(hello) => hello,
                Err(error) => return (Err(error), None),
            };
            (self.on_the_way)(1, &mut hello);
            let answer = answering.answer(&hello, &self.dialled, &theirs, WINDOW);
            let mut frame = match &answer {
                Answer::Welcome(_, frame) | Answer::Refuse(_, _, frame) => frame.clone(),
                Answer::Stranger(_) => return (Err(GreetError::Stranger), Some(answer)),
            };
            (self.on_the_way)(2, &mut frame);
            (dialling.answered(&frame), Some(answer))
        }

        #[track_caller]
        fn is_refused(&self, why: Refusal) {
            let (dials, dialled) = self.run();
            assert_eq!(dials, Err(GreetError::Refused(why)));
            assert!(matches!(dialled, Some(Answer::Refuse(_, same, _)) if same == why), "{dialled:?}");
        }
    }

    #[test]
    fn brokers_of_one_cluster_learn_who_the_other_is() {
        let (host, answer) = Greeting::default().run();
        let host = host.expect("a welcome");
        assert_eq!(
            (host.node, host.cores, host.window, host.protocol),
            (NodeId(2), 2, 1000, Protocols::OURS.last)
        );
        let Some(Answer::Welcome(guest, _)) = answer else { panic!("{answer:?}") };
        assert_eq!((guest.node, guest.core, guest.wanted_core), (NodeId(1), CoreId(0), CoreId(1)));
        assert_eq!((guest.incarnation, guest.connection), (Uuid::from_u128(101), 5));
    }

    #[test]
    fn a_broker_without_a_cluster_learns_of_the_others_and_is_known_to_them() {
        let new = |node| Myself { cluster: None, ..broker(node) };
        for (dials, dialled) in [(new(1), new(2)), (new(1), broker(2)), (broker(1), new(2))] {
            let (host, answer) = Greeting { dials, dialled, ..Greeting::default() }.run();
            let host = host.expect("a welcome");
            assert_eq!((host.cluster, host.directory), (dialled.cluster, dialled.directory));
            let Some(Answer::Welcome(guest, _)) = answer else { panic!("{answer:?}") };
            assert_eq!((guest.cluster, guest.directory), (dials.cluster, dials.directory));
        }
    }

    #[test]
    fn each_refusal_names_its_cause_at_both_ends() {
        let greeting = Greeting::default;
        let cluster = Uuid::from_u128(8);
        Greeting { dialled: Myself { cluster: Some(cluster), ..broker(2) }, ..greeting() }
            .is_refused(Refusal::Cluster(cluster));
        Greeting { secrets: ["one", "another"], ..greeting() }.is_refused(Refusal::Secret);
        Greeting { secrets: ["", "another"], ..greeting() }.is_refused(Refusal::Secret);
        Greeting { dialled: broker(3), ..greeting() }.is_refused(Refusal::OtherNode(NodeId(3)));
        Greeting { dialled: broker(1), ..greeting() }.is_refused(Refusal::OtherNode(NodeId(1)));
        let dialled = Myself { incarnation: Uuid::nil(), ..broker(1) };
        Greeting { dialled, ..greeting() }.is_refused(Refusal::SameNode(NodeId(1)));
        let whom = Whom { node: None, core: CoreId(2) };
        Greeting { whom, ..greeting() }.is_refused(Refusal::Core(2));
        // The hello of a later version that has left this one behind.
        let on_the_way: fn(usize, &mut Vec<u8>) = |nth, frame| {
            if nth == 1 {
                frame[2 + PROOF_BYTES..][..2].copy_from_slice(&[8, 9]);
            }
        };
        Greeting { on_the_way, ..greeting() }.is_refused(Refusal::Protocol(Protocols::OURS));
    }

    #[test]
    fn no_byte_can_be_changed_on_the_way() {
        let (myself, secret) = (broker(2), Secret::new("the secret"));
        let whom = Whom { node: Some(NodeId(2)), core: CoreId(0) };
        // Both welcome each other, where this byte of the challenge, the hello or the welcome is another.
        let agree = |spoilt: usize, at: usize| {
            let mut dialling =
                Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, whom, Uuid::from_u128(1));
            let answering = Answering::new(Uuid::from_u128(2));
            let spoil = |nth: usize, mut frame: Vec<u8>| {
                if let Some(byte) = frame.get_mut(at).filter(|_| nth == spoilt) {
                    *byte ^= 1;
                }
                frame
            };
            let Ok(hello) = dialling.hello(&spoil(0, answering.challenge())) else { return false };
            match answering.answer(&spoil(1, hello), &myself, &secret, WINDOW) {
                Answer::Welcome(_, welcome) => dialling.answered(&spoil(2, welcome)).is_ok(),
                _ => false,
            }
        };
        for (frame, bytes) in [(0, 18), (1, 128), (2, 85)] {
            assert!(agree(frame, bytes), "frame {frame} is longer");
            for at in 0..bytes {
                assert!(!agree(frame, at), "byte {at} of frame {frame} was changed, and nobody saw it");
            }
        }
    }

    #[test]
    fn what_was_heard_proves_nothing_later() {
        let (myself, secret) = (broker(2), Secret::new("the secret"));
        let whom = Whom { node: Some(NodeId(2)), core: CoreId(0) };
        let mut dialling = Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, whom, Uuid::from_u128(1));
        let answering = Answering::new(Uuid::from_u128(2));
        let hello = dialling.hello(&answering.challenge()).unwrap();
        let Answer::Welcome(_, welcome) = answering.answer(&hello, &myself, &secret, WINDOW) else {
            panic!("a sound hello")
        };
        let again = Answering::new(Uuid::from_u128(3)).answer(&hello, &myself, &secret, WINDOW);
        assert!(matches!(again, Answer::Refuse(_, Refusal::Secret, _)), "{again:?}");
        // The same broker dials again, and is answered with what was said before.
        let mut next = Dialling::new(&broker(1), secret, CoreId(0), 2, whom, Uuid::from_u128(4));
        next.hello(&Answering::new(Uuid::from_u128(2)).challenge()).unwrap();
        assert_eq!(next.answered(&welcome), Err(GreetError::Unproven));
    }

    #[test]
    fn later_versions_may_say_more() {
        let (myself, secret) = (broker(2), Secret::new("the secret"));
        let answering = Answering::new(Uuid::from_u128(2));
        let whom = Whom { node: None, core: CoreId(0) };
        let dialling = Dialling::new(&broker(1), secret.clone(), CoreId(0), 1, whom, Uuid::from_u128(1));
        let hello = [encode_hello(&dialling.guest, dialling.nonce), b"and more".to_vec()].concat();
        let proof = secret.proof(Role::Dials, Uuid::from_u128(2).as_bytes(), &hello);
        let answer = answering.answer(&with_proof(HELLO, &proof, &hello), &myself, &secret, WINDOW);
        assert!(matches!(answer, Answer::Welcome(..)), "{answer:?}");
    }

    #[test]
    fn who_is_no_broker_is_named() {
        // ApiVersions 3 with the client id "kcat".
        let kafka = b"\0\x12\0\x03\0\0\0\x01\0\x04kcat\0\0";
        let (myself, secret) = (broker(2), Secret::default());
        let answer = |frame: &[u8]| Answering::new(Uuid::nil()).answer(frame, &myself, &secret, WINDOW);
        assert_eq!(answer(kafka), Answer::Stranger(Stranger::Kafka));
        assert_eq!(answer(b"hello"), Answer::Stranger(Stranger::Unknown));
        assert_eq!(Stranger::of_length(*b"GET "), Stranger::Http);
        assert_eq!(Stranger::of_length([0x16, 3, 1, 2]), Stranger::Tls);
    }

    #[test]
    fn a_newer_connection_takes_the_place_of_an_older_one() {
        let whom = Whom { node: None, core: CoreId(0) };
        let guest = |epoch, incarnation: u128, connection| {
            let myself = Myself { epoch, incarnation: Uuid::from_u128(incarnation), ..broker(1) };
            Dialling::new(&myself, Secret::default(), CoreId(0), connection, whom, Uuid::nil()).guest
        };
        for (newer, older) in [
            (guest(None, 1, 2), guest(None, 1, 1)),
            (guest(Some(5), 2, 1), guest(Some(4), 1, 9)),
            (guest(Some(5), 1, 1), guest(None, 1, 9)),
        ] {
            assert!(newer.is_newer_than(&older) && !older.is_newer_than(&newer), "{newer:?} and {older:?}");
        }
    }
}
