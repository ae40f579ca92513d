//! Carries out the quorum recovery that `ringlog cluster recover` has requested.
//!
//! Recovered metadata overrides that of every broker that it reaches, and cannot be undone. The command therefore only
//! stores a request. The survivor's next start checks the lost voters once more, and drops the request if one is back.
//!
//! **File** `meta/recovery`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–3 | CRC-32C of all that follows |
//! | 4–19 | u64 index and u64 term of the last metadata entry that the operator's plan was made from |
//! | … | u32 count, {i32 lost node} |

use base::NodeId;
use base::io::{Disk, DiskError, FileName, Network, Runtime};
use cluster::controller::{QuorumRecovery, plan_quorum_recovery};
use metadata::bytes::{Reader, put_list};
use metadata::{Image, OpenError, Position, ProgressFile, ReplicaKey, StoredMetadata};

use super::voter_probe::{RunningMember, VoterProbe, is_newer};
use crate::node::context::peers::queues::PeerSetup;

const REQUEST_FILE: &str = "meta/recovery";

/// Enough for every broker of any cluster to be lost.
const REQUEST_BYTES_MAX: usize = 1 << 20;

struct RecoveryRequest {
    last: Position,
    lost: Vec<NodeId>,
}

impl RecoveryRequest {
    fn encode(&self) -> Vec<u8> {
        let mut body = [self.last.index, self.last.term].map(u64::to_be_bytes).concat();
        put_list(&mut body, &self.lost, |out, node| out.extend(node.0.to_be_bytes()));
        [&crc32c::crc32c(&body).to_be_bytes()[..], &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<RecoveryRequest> {
        let mut input = Reader(bytes);
        if input.u32().ok()? != crc32c::crc32c(input.0) {
            return None;
        }

        let last = Position { index: input.u64().ok()?, term: input.u64().ok()? };
        let lost = input.list(size_of::<i32>(), |input| input.i32().map(NodeId)).ok()?;
        Some(RecoveryRequest { last, lost })
    }
}

/// Makes the next start of the stopped broker on `disk` carry out `plan`.
///
/// # Errors
/// Returns any disk error.
pub async fn request_quorum_recovery<D: Disk>(disk: &D, plan: &QuorumRecovery) -> Result<(), DiskError> {
    let request = RecoveryRequest { last: plan.last, lost: plan.lost.iter().copied().collect() };
    disk.replace(&FileName::new(REQUEST_FILE), request.encode()).await
}

/// Carries out or drops a requested recovery, before this broker presents its metadata to any other.
///
/// # Errors
/// Fails if the metadata cannot be read or written. The request then stays.
pub(super) async fn recover_if_requested<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    peers: &PeerSetup,
    own: ReplicaKey,
) -> Result<(), OpenError> {
    // An unreadable `meta/` is left to the metadata repair.
    let file = FileName::new(REQUEST_FILE);
    let Ok(Some(bytes)) = disk.read_small(&file, REQUEST_BYTES_MAX).await else { return Ok(()) };

    let stored = match StoredMetadata::read(disk).await {
        Err(error) if error.is_corruption() => return Ok(()),
        stored => stored?,
    };
    match plan_requested(&bytes, &stored, own) {
        Some(plan) => recover_unless_voter_returned(runtime, disk, network, peers, stored, &plan).await?,
        None => tracing::warn!(
            "dropped a request for a quorum recovery, because it does not match the current metadata"
        ),
    }

    disk.remove(&file).await?;
    Ok(disk.sync_dir(&file.parent().expect("the file is in a directory")).await?)
}

/// Repeats the plan that the operator confirmed. Returns `None` if the metadata has changed since then, as it has after
/// a start that crashed before it removed the request.
fn plan_requested<D: Disk>(
    bytes: &[u8],
    stored: &StoredMetadata<D>,
    own: ReplicaKey,
) -> Option<QuorumRecovery> {
    let request = RecoveryRequest::decode(bytes)?;
    if request.last != stored.newest.position() {
        return None;
    }

    plan_quorum_recovery(&stored.newest, stored.ballot.clone().unwrap_or_default(), own, &request.lost).ok()
}

async fn recover_unless_voter_returned<R: Runtime, N: Network>(
    runtime: &R,
    disk: &R::Disk,
    network: &N,
    peers: &PeerSetup,
    stored: StoredMetadata<R::Disk>,
    plan: &QuorumRecovery,
) -> Result<(), DiskError> {
    // A broker that has diverged from restored voters is recovered in order to override them.
    let diverged_at = ProgressFile::read(disk).await.and_then(|progress| progress.diverged_at);
    let mut members = Vec::new();
    if diverged_at != Some(plan.last.index) {
        let image = &stored.newest;
        let probe = VoterProbe { runtime, network, secret: &peers.secret, configured: &peers.brokers, image };
        members = probe.running_members(plan).await;
    }

    if let Some(member) = members.iter().find(|member| prevents_recovery(member, &stored, plan)) {
        tracing::error!(
            broker = member.node.0,
            "cancelled the quorum recovery, because a broker that it would override is running again. Nothing was \
             discarded, and this broker rejoins its cluster. If most voters are still lost, stop all brokers and \
             repeat the procedure"
        );
        return Ok(());
    }

    stored.advance_to(&plan.image).await?;
    let lost: Vec<i32> = plan.lost.iter().map(|node| node.0).collect();
    tracing::warn!(?lost, "recovered the metadata quorum, with this broker as its only voter");
    Ok(())
}

/// Whether a running broker shows that the operator's plan is out of date. The other survivors may already run.
fn prevents_recovery<D: Disk>(
    member: &RunningMember,
    stored: &StoredMetadata<D>,
    plan: &QuorumRecovery,
) -> bool {
    let is_restored = member.metadata.as_ref().is_some_and(|image| has_other_history(stored, image));
    let is_unexpected = member.is_other_release
        || plan.lost.contains(&member.node)
        || is_newer(member.metadata.as_ref(), &stored.newest);
    is_unexpected && !is_restored
}

/// Whether two brokers have committed different entries at one index, which only a restored backup can cause.
fn has_other_history<D: Disk>(stored: &StoredMetadata<D>, other: &Image) -> bool {
    let local = &stored.newest;

    // An isolated voter may have entries that the others rightly replaced. An observer stores only committed ones.
    let is_committed = stored
        .ballot
        .as_ref()
        .is_none_or(|(ballot, voters)| voters.is_empty() || ballot.committed >= local.position().index);
    is_committed && (other.contradicts(local.mark()) || local.contradicts(other.mark()))
}
