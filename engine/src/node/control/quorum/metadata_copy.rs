//! Transfers the metadata to a broker whose own files are corrupt or out of date.
//!
//! The requesting broker has not finished starting, so it uses a probe connection (connection number 0) and plain
//! frames after the handshake:
//!
//! | u8 kind | frame | fields |
//! |---|---|---|
//! | 28 | request | |
//! | 29 | redirect | string host, u16 port of the active controller |
//! | 30 | copy | u32 length of the snapshot · the bytes of `meta/quorum`. The snapshot follows in further frames |
//! | 31 | request for any committed metadata beyond an index | u64 index |
//!
//! A broker that can send neither a copy nor a redirect closes the connection.

use std::rc::Rc;
use std::time::Duration;

use base::PartitionKey;
use base::io::{Address, BLOCK, Link, Runtime};
use cluster::peer::{ConnectingBroker, PART_BYTES_MAX};
use cluster::quorum::QuorumMember;
use metadata::bytes::{Reader, put_string};
use metadata::storage::{decode_snapshot, encode_snapshot};
use metadata::{Ballot, Image, ReplicaKey, SNAPSHOT_BYTES_MAX, decode_ballot, encode_ballot};

use super::state::MetadataQuorum;
use crate::node::context::peers::intact_replicas::{REQUEST_INTACT, send_intact};

const REQUEST: u8 = 28;
const REDIRECT: u8 = 29;
const COPY: u8 = 30;
const REQUEST_NEWER: u8 = 31;

/// Limit for sending or receiving one frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the active controller waits to commit the empty entry that confirms its leadership, before it sends a
/// copy of the metadata.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);

/// A copy of another broker's metadata. If it is the response to [`request_copy`], it contains every entry that was
/// committed before the request.
pub(in crate::node) struct MetadataCopy {
    pub(in crate::node) image: Image,
    /// The Raft term and vote that the receiver must store: the sender's term, with a vote for the sender. This keeps
    /// the receiver from voting twice in that term.
    pub(in crate::node) ballot: Ballot,
    pub(in crate::node) voters: Vec<ReplicaKey>,
}

pub(in crate::node) enum CopyResponse {
    Copy(MetadataCopy),
    Redirect(Address),
}

/// Requests a copy of the metadata over a probe connection. Returns `None` if the other broker can currently send
/// neither a copy nor a redirect.
pub(in crate::node) async fn request_copy(runtime: &impl Runtime, link: &impl Link) -> Option<CopyResponse> {
    exchange(runtime, link, &[&[REQUEST]]).await
}

/// Requests the other broker's committed metadata, which it sends only if that metadata extends beyond `index`. The
/// result need not be the cluster's latest metadata.
pub(in crate::node) async fn request_newer(
    runtime: &impl Runtime,
    link: &impl Link,
    index: u64,
) -> Option<Image> {
    match exchange(runtime, link, &[&[REQUEST_NEWER], &index.to_be_bytes()]).await? {
        CopyResponse::Copy(copy) => Some(copy.image),
        CopyResponse::Redirect(_) => None,
    }
}

async fn exchange(runtime: &impl Runtime, link: &impl Link, request: &[&[u8]]) -> Option<CopyResponse> {
    send(runtime, link, request).await?;
    let head = runtime.run_with_timeout(FRAME_TIMEOUT, link.receive(BLOCK)).await?.ok()?;
    let mut r = Reader(&head);
    match r.u8().ok()? {
        REDIRECT => Some(CopyResponse::Redirect(Address { host: r.string().ok()?, port: r.u16().ok()? })),
        COPY => {
            let len = Some(r.u32().ok()? as usize).filter(|len| *len <= SNAPSHOT_BYTES_MAX)?;
            let (ballot, voters) = decode_ballot(r.0)?;
            let mut snapshot = Vec::new();
            while snapshot.len() < len {
                snapshot.extend(
                    runtime.run_with_timeout(FRAME_TIMEOUT, link.receive(PART_BYTES_MAX)).await?.ok()?,
                );
            }
            Some(CopyResponse::Copy(MetadataCopy { image: decode_snapshot(&snapshot).ok()?, ballot, voters }))
        }
        _ => None,
    }
}

/// Serves [`request_newer`] on a broker that has not started yet. `committed` is its stored metadata.
pub(in crate::node) async fn serve_newer(
    runtime: &impl Runtime,
    link: &impl Link,
    committed: &Image,
) -> Option<()> {
    let request = runtime.run_with_timeout(FRAME_TIMEOUT, link.receive(BLOCK)).await?.ok()?;
    let index = Reader(request.strip_prefix(&[REQUEST_NEWER])?).u64().ok()?;
    send_copy(runtime, link, &newer_copy(committed.clone(), index)?).await
}

fn newer_copy(image: Image, index: u64) -> Option<MetadataCopy> {
    (image.position().index > index).then(|| MetadataCopy {
        image,
        ballot: Ballot::default(),
        voters: Vec::new(),
    })
}

async fn send_copy(runtime: &impl Runtime, link: &impl Link, copy: &MetadataCopy) -> Option<()> {
    let snapshot = encode_snapshot(&copy.image);
    let len = u32::try_from(snapshot.len()).ok()?.to_be_bytes();

    send(runtime, link, &[&[COPY], &len, &encode_ballot(&copy.ballot, &copy.voters)]).await?;
    for part in snapshot.chunks(PART_BYTES_MAX) {
        send(runtime, link, &[part]).await?;
    }
    until_closed(runtime, link).await
}

async fn send(runtime: &impl Runtime, link: &impl Link, frame: &[&[u8]]) -> Option<()> {
    runtime.run_with_timeout(FRAME_TIMEOUT, link.send(frame)).await?.ok()
}

/// The requester closes the connection once it has read everything.
async fn until_closed(runtime: &impl Runtime, link: &impl Link) -> Option<()> {
    runtime.run_with_timeout(FRAME_TIMEOUT, link.receive(0)).await.map(drop)
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Serves a starting broker's request for a copy of the metadata, or for the `intact` replicas. Most probe
    /// connections send no request, and close right after the handshake.
    pub(in crate::node) async fn serve_metadata_copy(
        self: &Rc<Self>,
        peer: &ConnectingBroker,
        link: &impl Link,
        intact: impl AsyncFnOnce(Vec<PartitionKey>) -> Vec<PartitionKey>,
    ) -> Option<()> {
        let request =
            self.context.runtime.run_with_timeout(FRAME_TIMEOUT, link.receive(BLOCK)).await?.ok()?;
        let mut r = Reader(&request);
        let copy = match r.u8().ok()? {
            REQUEST => self.metadata_copy(ReplicaKey { node: peer.node, directory: peer.directory }).await,
            REQUEST_NEWER => {
                let image = self.with_member(|member| member.durable_image().clone()).await;
                Some(newer_copy(image, r.u64().ok()?)?)
            }
            REQUEST_INTACT => {
                return self
                    .context
                    .runtime
                    .run_with_timeout(
                        FRAME_TIMEOUT,
                        send_intact(link, Some(&self.context.node.starts), intact),
                    )
                    .await?;
            }
            _ => return None,
        };
        let runtime = &self.context.runtime;
        if let Some(copy) = copy {
            return send_copy(runtime, link, &copy).await;
        }

        let leader = self.leader().filter(|leader| *leader != peer.node)?;
        let address = self.context.catalog().image().address(leader)?.clone();
        let mut frame = vec![REDIRECT];
        put_string(&mut frame, &address.host);
        send(runtime, link, &[&frame, &address.port.to_be_bytes()]).await?;
        until_closed(runtime, link).await
    }

    /// Returns a copy of the metadata for `requester`, or `None` if this broker cannot prove that it has every
    /// committed entry.
    async fn metadata_copy(self: &Rc<Self>, requester: ReplicaKey) -> Option<MetadataCopy> {
        let own = self.context.node.replica_key();
        let voters = self.voter_status().1;
        // If the requester is one of only two voters, this broker cannot commit an entry without it. No commit is
        // needed then: this broker's log has every committed entry and is the only log left.
        let has_only_log = voters.len() == 2 && voters.contains(&requester);
        let mut barrier = None;
        if !has_only_log {
            // Commit an empty entry without the requester's help. That entry supersedes every vote and
            // acknowledgement that the requester lost with its metadata.
            let (proposed, settled) = self.with_voter(|voter| voter.propose(&[])).await?;
            self.log_voter_error(settled);
            let position = proposed.ok()?;
            self.wait_for_metadata_index(position.index, self.context.monotonic().after(BARRIER_TIMEOUT))
                .await
                .then_some(())?;
            barrier = Some(position);
        }
        let copy = |member: &QuorumMember<R::Disk>| {
            let QuorumMember::Voter(voter) = member else { return None };
            let term = voter.status().term;
            let image = match barrier {
                Some(barrier) => (barrier.term == term).then(|| voter.image().clone())?,
                None => {
                    voter.log_end_image().ok().filter(|newest| newest.voters() == voter.image().voters())?
                }
            };
            let ballot = Ballot { term, vote: Some(own.voter()), committed: image.position().index };
            Some(MetadataCopy { image, ballot, voters: voter.voters().to_vec() })
        };
        self.with_member(copy).await
    }
}
