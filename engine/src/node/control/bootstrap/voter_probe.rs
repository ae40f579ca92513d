//! Finds out whether the voters that a quorum recovery would replace are running.
//!
//! A probe uses only the handshake and the request for newer metadata.

use std::time::Duration;

use base::io::{Address, Link, LinkError, Network, Runtime, join_all_boxed};
use base::{CoreId, NodeId};
use cluster::controller::QuorumRecovery;
use cluster::peer::{
    DialTarget, HANDSHAKE_BYTES_MAX, HandshakeError, HandshakeRefusal, LocalBroker, OutboundHandshake, Secret,
};
use metadata::Image;

use crate::node::context::peers::dial::HANDSHAKE_TIMEOUT;
use crate::node::context::peers::handshake::{PeerConnectError, initiate_handshake};
use crate::node::control::quorum::metadata_copy::request_newer;

/// The time limit for a probe's handshake. It is longer than that of a regular connection, because a probe is not
/// repeated, and a busy voter must not look lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The node ID that a probe presents. A voter that still has a connection from the survivor would refuse the survivor's
/// own ID as a duplicate.
const PROBE_NODE: NodeId = NodeId(i32::MAX);

/// The first two bytes of a TLS alert record.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// The reason that a quorum recovery must not proceed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum VoterRunning {
    /// A voter responded as a member of the survivor's cluster.
    #[error(
        "broker {} is running at {} as a member of this cluster, and a recovery would discard its newer records and \
         metadata. If a majority of the voters still has its data, start this broker as usual. Otherwise stop every \
         surviving broker first",
        .0.0, .1
    )]
    Member(NodeId, Address),
    /// A broker at a voter's address shares no protocol version with this one, so it cannot be identified.
    #[error(
        "broker {} is running at {} with an incompatible release, and a recovery would discard its newer records and \
         metadata. Stop all brokers, upgrade them together, and start them as usual",
        .0.0, .1
    )]
    OtherRelease(NodeId, Address),
    /// A server at a voter's address requires credentials, and none were given.
    #[error(
        "broker {} may be running: the server at {} requires the inter-broker secret or TLS. Pass this broker's \
         settings with --config or --set, so that the command can check whether that server belongs to this cluster",
        .0.0, .1
    )]
    Unidentified(NodeId, Address),
}

/// A running member of the survivor's cluster.
pub(super) struct RunningMember {
    pub(super) node: NodeId,
    /// Its committed metadata, unless the transfer failed.
    pub(super) metadata: Option<Image>,
    /// Whether it runs an incompatible release, so that its metadata cannot be compared.
    pub(super) is_other_release: bool,
}

/// What a probe found at a voter's address.
enum ProbeOutcome {
    Member(RunningMember),
    /// A broker that shares no protocol version with this one. It may be a member.
    OtherRelease,
    /// A broker that did not accept the probe's secret.
    Refused,
    /// No handshake took place. A broker that uses TLS looks like this to a probe that does not.
    NoHandshake,
    /// Nothing, a broker of another cluster, or a replacement with no metadata of its own.
    Absent,
}

/// Contacts the voters in a survivor's metadata.
pub struct VoterProbe<'a, R, N> {
    /// The clock and the source of nonces.
    pub runtime: &'a R,
    /// The inter-broker network.
    pub network: &'a N,
    /// The survivor's `interbroker.secret`.
    pub secret: &'a Secret,
    /// The addresses from `controller.quorum.voters`. They replace the stored ones, which lead to the original cluster
    /// if the data directory is a copy.
    pub configured: &'a [(NodeId, Address)],
    /// The survivor's metadata.
    pub image: &'a Image,
}

impl<R: Runtime, N: Network> VoterProbe<'_, R, N> {
    /// Checks that none of the brokers that `plan` replaces is running. `has_settings` says whether the secret and the
    /// network come from the survivor's settings. Only then does a refusal show that a broker belongs to another
    /// cluster.
    ///
    /// # Errors
    /// See [`VoterRunning`].
    pub async fn check_stopped(&self, plan: &QuorumRecovery, has_settings: bool) -> Result<(), VoterRunning> {
        for (node, address, outcome) in self.probe_all(plan).await {
            match outcome {
                ProbeOutcome::Member(member) => return Err(VoterRunning::Member(member.node, address)),
                ProbeOutcome::OtherRelease => return Err(VoterRunning::OtherRelease(node, address)),
                ProbeOutcome::Refused if has_settings => tracing::warn!(
                    broker = node.0,
                    %address,
                    "the broker at this address refuses the given settings, so it counts as another cluster's"
                ),
                ProbeOutcome::Refused => return Err(VoterRunning::Unidentified(node, address)),
                ProbeOutcome::NoHandshake if !has_settings && self.requires_tls(&address).await => {
                    return Err(VoterRunning::Unidentified(node, address));
                }
                ProbeOutcome::NoHandshake | ProbeOutcome::Absent => {}
            }
        }

        Ok(())
    }

    /// Returns the brokers that `plan` replaces and that respond as members of this cluster, or may be members.
    pub(super) async fn running_members(&self, plan: &QuorumRecovery) -> Vec<RunningMember> {
        let mut members = Vec::new();
        for (node, _, outcome) in self.probe_all(plan).await {
            match outcome {
                ProbeOutcome::Member(member) => members.push(member),
                ProbeOutcome::OtherRelease => {
                    members.push(RunningMember { node, metadata: None, is_other_release: true })
                }
                ProbeOutcome::Refused | ProbeOutcome::NoHandshake | ProbeOutcome::Absent => {}
            }
        }
        members
    }

    async fn probe_all(&self, plan: &QuorumRecovery) -> Vec<(NodeId, Address, ProbeOutcome)> {
        let probe = |&node: &NodeId| async move {
            let configured = self.configured.iter().find(|(other, _)| *other == node);
            let address = configured.map(|(_, address)| address).or(self.image.address(node))?;
            Some((node, address.clone(), self.probe(address).await))
        };

        join_all_boxed(plan.replaced.iter().map(probe)).await.into_iter().flatten().collect()
    }

    async fn probe(&self, address: &Address) -> ProbeOutcome {
        let handshake = initiate_handshake(self.network, address, self.begin_handshake());
        let (link, remote) = match self.runtime.run_with_timeout(PROBE_TIMEOUT, handshake).await {
            Some(Ok(connected)) => connected,
            Some(Err(PeerConnectError::Handshake(HandshakeError::Refused(refusal)))) => {
                return match refusal {
                    HandshakeRefusal::UnsupportedVersion(_) => ProbeOutcome::OtherRelease,
                    HandshakeRefusal::SecretMismatch => ProbeOutcome::Refused,
                    _ => ProbeOutcome::Absent,
                };
            }
            None | Some(Err(PeerConnectError::Handshake(HandshakeError::NotABroker))) => {
                return ProbeOutcome::NoHandshake;
            }
            Some(Err(_)) => return ProbeOutcome::Absent,
        };
        if remote.cluster != self.image.cluster() {
            return ProbeOutcome::Absent;
        }

        // A replacement that was started too early knows the cluster ID, but has only the survivor's own metadata.
        let metadata = request_newer(self.runtime, &link, 0).await;
        let is_registered =
            self.image.session(remote.node).is_some_and(|session| session.directory == remote.directory);
        if !is_registered && !is_newer(metadata.as_ref(), self.image) {
            return ProbeOutcome::Absent;
        }

        ProbeOutcome::Member(RunningMember { node: remote.node, metadata, is_other_release: false })
    }

    fn begin_handshake(&self) -> OutboundHandshake {
        let identity = LocalBroker {
            cluster: self.image.cluster(),
            node: PROBE_NODE,
            directory: self.runtime.random_id(),
            epoch: None,
            incarnation: self.runtime.random_id(),
            cores: 1,
        };

        // Name no target, or an empty broker would conclude that this cluster expects it, and join.
        let target = DialTarget { node: None, core: CoreId(0) };
        OutboundHandshake::new(&identity, self.secret.clone(), CoreId(0), 0, target, self.runtime.random_id())
    }

    /// Whether the server responds to a plaintext frame with a TLS alert, as a broker with inter-broker TLS does.
    async fn requires_tls(&self, address: &Address) -> bool {
        let exchange = async {
            let link = self.network.dial(address).await?;
            link.send(&[&[0; 8]]).await?;
            link.receive(HANDSHAKE_BYTES_MAX).await
        };

        let response = self.runtime.run_with_timeout(HANDSHAKE_TIMEOUT, exchange).await;
        matches!(response, Some(Err(LinkError::TooLong(prefix))) if prefix.to_be_bytes().starts_with(&TLS_ALERT))
    }
}

/// Whether another broker's `metadata` extends beyond the `local` metadata.
pub(super) fn is_newer(metadata: Option<&Image>, local: &Image) -> bool {
    metadata.is_some_and(|image| image.position() > local.position())
}
