//! A consumer group member that uses the classic protocol, which every broker supports.
//!
//! The consumer is single-threaded, so it sends heartbeats between fetches. If its output blocks for longer than
//! [`SESSION`], it loses its membership and rejoins at the next heartbeat.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use client::group::assignment::AssignedPartitions;
use client::group::range_assignor::MemberSubscription;
use client::group::requests::{MemberIdentity, commit_error};
use client::group::{GroupMembership, GroupProtocol, JoinOutcome, leave, requires_rejoin};
use client::metadata::NamedPartition;
use client::retry::{BACKOFF, Retry};
use client::{CALL_TIMEOUT, ClientError, refused};
use commands::cluster::Cluster;
use commands::group::view::committed;
use wire::stored::consumer_protocol::subscription_bytes;
use wire::{ErrorCode, heartbeat, join_group, offset_commit, sync_group};

use super::reader::Cursor;

/// The session timeout.
const SESSION: Duration = Duration::from_secs(30);

/// The heartbeat interval.
const HEARTBEAT: Duration = Duration::from_secs(3);

/// The timeout for joining. A join waits for the slowest member, whose rebalance timeout is five minutes in most
/// clients.
const JOIN_PATIENCE: Duration = Duration::from_secs(330);

/// How long the final offset commit is retried.
const LAST_COMMIT: Duration = Duration::from_secs(10);

/// A member of a classic consumer group.
pub(super) struct Member {
    membership: GroupMembership,
    coordinator: i32,
    beat_at: Instant,
    /// If this member is the group leader, the partition count of each topic at the last assignment.
    given: Option<BTreeMap<String, i32>>,
}

impl Member {
    /// Finds the group's coordinator, without joining the group yet.
    pub(super) fn new(cluster: &mut Cluster, group: &str) -> Result<Member, ClientError> {
        let (coordinator, identity) = (cluster.coordinator(group)?, MemberIdentity::new(group.to_owned()));
        let membership = GroupMembership::new(GroupProtocol::Classic, identity);
        Ok(Member { membership, coordinator, beat_at: Instant::now(), given: None })
    }

    fn group(&self) -> &str {
        &self.membership.identity().group
    }

    /// Joins the group for `topics`, retrying until the rebalance completes, and returns the assigned partitions.
    /// Returns `None` if `stop` is set first, but does not interrupt a request in flight.
    pub(super) fn join(
        &mut self,
        cluster: &mut Cluster,
        topics: &[String],
        stop: &AtomicBool,
    ) -> anyhow::Result<Option<AssignedPartitions>> {
        // The coordinator may have moved since the last join.
        self.coordinator = cluster.coordinator(self.group())?;
        let retry = Retry::within(JOIN_PATIENCE);
        while !stop.load(Ordering::Relaxed) {
            let code = match self.try_join(cluster, topics)? {
                Ok(parts) => {
                    self.beat_at = Instant::now();
                    return Ok(Some(parts));
                }
                Err(code) => code,
            };
            match code {
                ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress => {}
                ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                    self.membership.rejoin_as_new_member()
                }
                code if code.is_retriable() && retry.wait() => {
                    self.coordinator = cluster.coordinator(self.group())?;
                }
                code => return Err(refused(format!("join group {}", self.group()), code, None).into()),
            }
        }
        Ok(None)
    }

    /// Makes one attempt to join, with a JoinGroup and a SyncGroup request.
    fn try_join(
        &mut self,
        cluster: &mut Cluster,
        topics: &[String],
    ) -> anyhow::Result<Result<AssignedPartitions, ErrorCode>> {
        let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
        let metadata = subscription_bytes(&topics);
        let request = self.membership.identity().join(&metadata, SESSION);
        let client = cluster.node(self.coordinator)?;
        client.set_patience(JOIN_PATIENCE)?;
        let response: join_group::Response<'_> = client.call(&request)?;
        let outcome = self.membership.on_join(&response);
        cluster.node(self.coordinator)?.set_patience(CALL_TIMEOUT)?;
        match outcome.context("cannot decode a member's subscription")? {
            JoinOutcome::Leader(members) => self.give_out(cluster, &members)?,
            JoinOutcome::Follower => self.given = None,
            JoinOutcome::Failed(code) => return Ok(Err(code)),
        }
        let request = self.membership.sync();
        let client = cluster.node(self.coordinator)?;
        // SyncGroup waits for the group leader's assignment, which can take a while.
        client.set_patience(JOIN_PATIENCE)?;
        let response: sync_group::Response<'_> = client.call(&request)?;
        let parts = self.membership.on_sync(&response);
        cluster.node(self.coordinator)?.set_patience(CALL_TIMEOUT)?;
        parts.context("cannot decode the partition assignment")
    }

    /// Computes each member's assignment. Only the group leader calls this.
    fn give_out(&mut self, cluster: &mut Cluster, members: &[MemberSubscription]) -> Result<(), ClientError> {
        let names: BTreeSet<String> = members.iter().flat_map(|m| m.topics.iter().cloned()).collect();
        let names: Vec<String> = names.into_iter().collect();
        let partitions = counts(cluster, &names)?;
        self.membership.assign(members, &partitions);
        self.given = Some(partitions);
        Ok(())
    }

    /// Returns whether partition counts have changed since this member computed the assignment. As in other clients,
    /// only the group leader checks this.
    pub(super) fn is_outdated(&self, cluster: &mut Cluster) -> Result<bool, ClientError> {
        let Some(given) = &self.given else { return Ok(false) };
        let names: Vec<String> = given.keys().cloned().collect();
        Ok(counts(cluster, &names)? != *given)
    }

    /// Sends a heartbeat if one is due. Returns false if the group is rebalancing.
    pub(super) fn is_in(&mut self, cluster: &mut Cluster) -> anyhow::Result<bool> {
        if self.beat_at.elapsed() < HEARTBEAT {
            return Ok(true);
        }
        let request = self.membership.identity().heartbeat();
        let response: heartbeat::Response = cluster.node(self.coordinator)?.call(&request)?;
        self.beat_at = Instant::now();
        self.stays(cluster, response.error_code, "heartbeat to")
    }

    /// Commits the offsets of the records that have been printed. Returns false if the group is rebalancing.
    pub(super) fn commit(&mut self, cluster: &mut Cluster, cursors: &mut [Cursor]) -> anyhow::Result<bool> {
        let mut by_topic: BTreeMap<&str, Vec<offset_commit::Partition<'_>>> = BTreeMap::new();
        for cursor in cursors.iter().filter(|c| c.next != c.committed) {
            by_topic.entry(&cursor.place.0).or_default().push(offset_commit::Partition {
                partition_index: cursor.place.1,
                committed_offset: cursor.next,
                ..offset_commit::Partition::default()
            });
        }
        if by_topic.is_empty() {
            return Ok(true);
        }
        let request = self.membership.identity().commit(by_topic);
        let client = cluster.node(self.coordinator)?;
        let response: offset_commit::Response<'_> =
            client.call_up_to(offset_commit::NEWEST_BY_NAME, &request)?;
        let code = commit_error(&response);
        if !code.is_err() {
            cursors.iter_mut().for_each(|c| c.committed = c.next);
        }
        self.stays(cluster, code, "commit offsets for")
    }

    /// Commits the final offsets, retrying for a limited time.
    ///
    /// # Errors
    /// If printed records remain uncommitted. The group will consume them again.
    pub(super) fn commit_at_last(
        &mut self,
        cluster: &mut Cluster,
        cursors: &mut [Cursor],
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + LAST_COMMIT;
        let printed = |cursors: &[Cursor]| cursors.iter().any(|c| c.next != c.committed);
        while self.commit(cluster, cursors)? && printed(cursors) && Instant::now() < deadline {}
        if printed(cursors) {
            bail!(
                "final offset commit failed for group {}; some records will be consumed again",
                self.group()
            );
        }
        Ok(())
    }

    fn stays(&mut self, cluster: &mut Cluster, code: ErrorCode, what: &str) -> anyhow::Result<bool> {
        match code {
            ErrorCode::None => Ok(true),
            ErrorCode::RebalanceInProgress => Ok(false),
            code if requires_rejoin(code) => {
                self.membership.rejoin_as_new_member();
                Ok(false)
            }
            code if code.is_retriable() => {
                sleep(BACKOFF);
                self.coordinator = cluster.coordinator(self.group())?;
                Ok(true)
            }
            code => Err(refused(format!("{what} group {}", self.group()), code, None).into()),
        }
    }

    /// Returns the group's committed offsets.
    pub(super) fn committed(
        &self,
        cluster: &mut Cluster,
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        committed(cluster, self.coordinator, self.group())
    }

    /// Leaves the group, so that the other members need not wait for the session timeout. Errors are ignored.
    pub(super) fn leave(&mut self, cluster: &mut Cluster) {
        if self.membership.identity().member_id.is_empty() {
            return;
        }
        let Ok(client) = cluster.node(self.coordinator) else { return };
        let _ = leave(client, self.membership.identity(), self.membership.protocol());
    }
}

/// Returns each topic's partition count, which is 0 if the topic does not exist.
fn counts(cluster: &mut Cluster, names: &[String]) -> Result<BTreeMap<String, i32>, ClientError> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topics = cluster.topics(Some(names))?;
    Ok(topics.into_iter().map(|t| (t.name, t.partitions.len() as i32)).collect())
}
