//! A share group member that never blocks: it sends heartbeats and, after the load, watches the group's lag.

use std::net::TcpStream;
use std::time::Duration;

use client::ClientError;
use client::coordinator::CoordinatorKey;
use client::share::offsets::{GroupProgress, ShareProgress, progress, progress_request, set_start_offsets};
use client::share::{ShareMembership, require_support};
use uuid::Uuid;
use wire::{ApiKey, ErrorCode};

use super::channel::GroupChannel;
use crate::run::RunContext;
use crate::{LoadError, clock};

/// The timeout for creating share groups. It is long because the first group makes the broker create its internal
/// topics.
const CREATE_TIMEOUT: Duration = Duration::from_secs(60);

/// After the load, how often a member checks whether its group has finished.
const DRAIN_POLL_NS: u64 = 250_000_000;

/// Creates the share group with this index at the start offsets of its topics (blocking). No member may have joined
/// yet.
pub(crate) fn create_share_group(
    run: &RunContext,
    index: usize,
    topics: &[usize],
    starts: &[i64],
) -> Result<(), ClientError> {
    let group = run.group_id(&run.plan.topic, index);
    let key = CoordinatorKey::Group(group.clone());
    key.retry(CREATE_TIMEOUT, || {
        let mut client = key.connect(&run.leaders.addresses(), &run.plan.access)?;
        require_support(&client)?;
        let offsets = run.plan.partitions_in(topics).map(|flat| {
            let (topic, partition) = run.topics.locate(flat);
            (run.topics.name(topic), partition, starts[flat])
        });
        set_start_offsets(&mut client, &group, offsets)
    })
}

#[derive(Debug)]
pub(crate) struct ShareMember {
    membership: ShareMembership,
    channel: GroupChannel,
    /// The names of the subscribed topics, and the number of their partitions.
    topics: Vec<String>,
    partitions: usize,
    heartbeat_due_ns: u64,
    progress_due_ns: u64,
    /// When the load ended. Responses to requests sent before then are ignored, because their lag may omit the last
    /// records.
    drain_ns: u64,
    /// The group's progress in each partition, by partition index across all topics.
    progress: Vec<(usize, ShareProgress)>,
}

impl ShareMember {
    pub(crate) fn new(group: String, topics: &[usize], run: &RunContext) -> ShareMember {
        ShareMember {
            channel: GroupChannel::new(&group),
            membership: ShareMembership::new(group),
            topics: topics.iter().map(|topic| run.topics.name(*topic).to_owned()).collect(),
            partitions: topics.iter().map(|topic| run.topics.partition_count(*topic)).sum(),
            heartbeat_due_ns: 0,
            progress_due_ns: u64::MAX,
            drain_ns: u64::MAX,
            progress: Vec::new(),
        }
    }

    pub(crate) fn membership(&self) -> &ShareMembership {
        &self.membership
    }

    pub(crate) fn new_socket(&mut self) -> Option<&TcpStream> {
        self.channel.new_socket()
    }

    pub(crate) fn heartbeat_now(&mut self) {
        self.heartbeat_due_ns = 0;
    }

    /// Starts watching the group's progress, because the load has ended.
    pub(crate) fn drain(&mut self) {
        (self.drain_ns, self.progress_due_ns) = (clock::now_ns(), 0);
        self.progress.clear();
    }

    pub(crate) fn has_group_reached(&self, ends: &[i64]) -> bool {
        self.progress.len() == self.partitions
            && self.progress.iter().all(|(p, progress)| progress.has_reached(ends[*p]))
    }

    /// When [`ShareMember::tick`] must be called even without a socket event.
    pub(crate) fn next_due_ns(&self, now_ns: u64) -> u64 {
        if self.channel.is_idle() {
            self.heartbeat_due_ns.min(self.progress_due_ns)
        } else {
            self.channel.next_due_ns(now_ns)
        }
    }

    /// Handles the coordinator's response and sends the next request that is due.
    pub(crate) fn tick(&mut self, run: &RunContext, now_ns: u64) -> Result<(), LoadError> {
        self.poll(run, now_ns)?;
        if !self.channel.is_idle() {
            return Ok(());
        }
        if self.heartbeat_due_ns <= now_ns {
            self.channel.send(run, i16::MAX, &self.membership.heartbeat(&self.topics))?;
        } else if self.progress_due_ns <= now_ns {
            self.channel.send(run, i16::MAX, &progress_request(&self.membership.identity().group))?;
        }
        self.poll(run, now_ns)
    }

    fn poll(&mut self, run: &RunContext, now_ns: u64) -> Result<(), LoadError> {
        let Some((request, frame)) = self.channel.poll(run, now_ns)? else { return Ok(()) };
        let result: Result<(), ErrorCode> = if request.api == ApiKey::ShareGroupHeartbeat {
            let applied = self.membership.apply(&request.decode(&frame)?);
            self.heartbeat_due_ns = now_ns + self.membership.interval().as_nanos() as u64;
            applied
        } else if request.sent_ns >= self.drain_ns {
            self.progress_due_ns = now_ns + DRAIN_POLL_NS;
            progress(&request.decode(&frame)?).map(|found| self.progress = by_flat_index(found, run))
        } else {
            Ok(())
        };
        result.or_else(|code| self.channel.retry(request, code, now_ns))
    }
}

fn by_flat_index(found: GroupProgress, run: &RunContext) -> Vec<(usize, ShareProgress)> {
    let flat = |topic: &str, partition| run.topics.flat(run.topics.find(topic, Uuid::nil())?, partition);
    found
        .into_iter()
        .filter_map(|((topic, partition), progress)| Some((flat(&topic, partition)?, progress)))
        .collect()
}
