//! `ringlog consume --share`: fetches records as a share group member, prints them and then acknowledges them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::ensure;
use base::record::Record;
use client::share::{
    AcknowledgeType, Acknowledgements, PartitionId, ShareMembership, ShareSession, for_each_acquired,
    is_transient, leave, require_support,
};
use client::{ClientError, granted, refused};
use commands::cluster::Cluster;
use text::exit::INTERRUPTED;
use wire::{ErrorCode, share_acknowledge, share_fetch, share_group_heartbeat};

use super::reader::{Cursor, FETCH_BYTES, FETCH_WAIT_MS, Reader};
use super::share_offsets::{group_progress, initialize};
use super::start_offset::{StartOffset, place};
use super::{ConsumeArgs, PAUSE};
use crate::cli::format::ConsumedRecord;

/// The number of records per fetch. It is lower than the Java client's 500, so that the records can be written to a
/// slow pipe before their acquisition locks expire.
const RECORDS_PER_FETCH: u64 = 100;

/// The acquire mode in which a broker locks no more records than requested (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// With `--exit`, the time between checks of the group's lag.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// With `--exit`, a partition without a known start offset counts as finished after this long without records. Kafka
/// reports no start offset before the first acknowledgement.
const UNKNOWN_START_WAIT: Duration = Duration::from_secs(5);

struct ShareConsumer<'a> {
    cluster: &'a mut Cluster,
    args: &'a ConsumeArgs,
    reader: Reader<'a>,
    membership: ShareMembership,
    /// The share sessions, by broker ID.
    sessions: BTreeMap<i32, ShareSession>,
    /// The log start and end offsets of each partition at startup. `None` until the group's start offsets are set.
    bounds: Option<Vec<Cursor>>,
    heartbeat_due: Instant,
    end_check_due: Instant,
    /// When the consumer last had records, an error or no assignment.
    idle_since: Instant,
    /// Whether the latest acknowledgement still awaits the broker's confirmation.
    unconfirmed: bool,
}

/// Runs the command and returns its exit code.
pub(super) fn run(cluster: &mut Cluster, args: &ConsumeArgs, group: &str) -> anyhow::Result<u8> {
    require_support(cluster.first())?;
    let mut consumer = ShareConsumer {
        reader: Reader::new(cluster, args)?,
        cluster,
        args,
        membership: ShareMembership::new(group.to_owned()),
        sessions: BTreeMap::new(),
        bounds: None,
        heartbeat_due: Instant::now(),
        end_check_due: Instant::now(),
        idle_since: Instant::now(),
        unconfirmed: false,
    };
    let code = consumer.consume();
    // Ignore a failure to close. The brokers release the record locks on disconnect, and the member's session times
    // out.
    let _ = consumer.close();
    code
}

impl ShareConsumer<'_> {
    fn consume(&mut self) -> anyhow::Result<u8> {
        let stop = text::stop::on_signal()?;
        let mut failed = false;
        while self.reader.remaining() > 0 {
            if stop.load(Ordering::Relaxed) {
                return Ok(INTERRUPTED);
            }
            match self.poll(std::mem::take(&mut failed)) {
                Ok(true) => return self.confirm_ends(&stop),
                Ok(false) => self.reader.clear_outage(),
                Err(error) if can_retry(&error) && self.reader.tolerates_outage(&error) => {
                    (failed, self.idle_since) = (true, Instant::now());
                    self.sessions.clear();
                    self.cluster.rest();
                    sleep(PAUSE);
                }
                Err(error) => return Err(error),
            }
        }
        ensure!(!self.unconfirmed, "the final acknowledgement failed; some records may be delivered again");
        Ok(0)
    }

    /// Fails if records are missing at the end of a partition, which share fetches do not reveal.
    fn confirm_ends(&mut self, stop: &AtomicBool) -> anyhow::Result<u8> {
        let bounds = self.bounds.take().unwrap_or_default();
        self.reader.read_on(bounds.into_iter().map(|cursor| Cursor { next: cursor.end, ..cursor }).collect());

        while !self.reader.is_done() {
            if stop.load(Ordering::Relaxed) {
                return Ok(INTERRUPTED);
            }
            self.reader.round(self.cluster)?;
        }
        self.reader.check_complete().map(|()| 0)
    }

    /// Fetches once from each leader. Returns true if `--exit` is set and the group has finished the existing
    /// records.
    fn poll(&mut self, refresh: bool) -> anyhow::Result<bool> {
        if refresh || self.reader.is_look_due() {
            self.reader.look(self.cluster)?;
        }
        if self.bounds.is_none() {
            initialize(self.cluster, &self.reader, &self.membership.identity().group, self.args.offset)?;
            self.bounds = Some(place(self.cluster, &self.reader, self.reader.places(), StartOffset::Start)?);
        }
        self.heartbeat()?;
        let leaders = self.assignment_by_leader();
        if leaders.is_empty() {
            sleep(ShareMembership::JOINING_INTERVAL);
            self.idle_since = Instant::now();
            return Ok(false);
        }
        // Keep the wait short if there are several leaders, so that an idle leader does not delay the others.
        let wait_ms = match leaders.len() {
            1 if !self.args.exit => FETCH_WAIT_MS,
            _ => FETCH_WAIT_MS / 10,
        };
        // Fetch from every leader even if one fails, so that a failed leader does not block the others.
        let mut result = Ok(());
        for (leader, partitions) in leaders {
            if self.reader.remaining() > 0 && result.as_ref().err().is_none_or(can_retry) {
                result = self.fetch(leader, partitions, wait_ms).and(result);
            }
        }
        result?;
        Ok(self.args.exit && self.is_at_end()?)
    }

    fn heartbeat(&mut self) -> Result<(), ClientError> {
        if Instant::now() < self.heartbeat_due || self.reader.topics.is_empty() {
            return Ok(());
        }
        let (group, topics) = (self.membership.identity().group.clone(), self.reader.names());
        let coordinator = self.cluster.coordinator(&group)?;
        let response: share_group_heartbeat::Response<'_> =
            self.cluster.node(coordinator)?.call(&self.membership.heartbeat(&topics))?;
        if let Err(code) = self.membership.apply(&response) {
            return granted(format!("join share group {group}"), code, response.error_message);
        }
        self.heartbeat_due = Instant::now() + self.membership.interval();
        Ok(())
    }

    fn assignment_by_leader(&self) -> BTreeMap<i32, BTreeSet<PartitionId>> {
        let mut leaders: BTreeMap<i32, BTreeSet<PartitionId>> = BTreeMap::new();
        for topic in &self.reader.topics {
            for partition in &topic.partitions {
                let id = (topic.id, partition.index);
                if self.membership.assignment().contains(&id) {
                    leaders.entry(partition.leader).or_default().insert(id);
                }
            }
        }
        leaders
    }

    fn fetch(
        &mut self,
        leader: i32,
        partitions: BTreeSet<PartitionId>,
        max_wait_ms: i32,
    ) -> anyhow::Result<()> {
        let session = self.sessions.entry(leader).or_default();
        let max_records = self.reader.remaining().min(RECORDS_PER_FETCH) as i32;
        let request = share_fetch::Request {
            max_wait_ms,
            max_bytes: FETCH_BYTES,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            ..session.fetch(self.membership.identity(), partitions, Acknowledgements::default())
        };
        let response: share_fetch::Response<'_> = self.cluster.node(leader)?.call(&request)?;
        granted(format!("fetch from broker {leader}"), response.error_code, response.error_message)?;
        let (mut acknowledgements, mut result) = (Acknowledgements::default(), Ok(()));
        for topic in response.responses {
            let Some(known) = self.reader.topics.iter().find(|t| t.id == topic.topic_id) else { continue };
            let name = known.name.clone();
            for data in topic.partitions {
                let partition = data.partition_index;
                let print = |record: &Record<'_>, count| {
                    let record =
                        ConsumedRecord { topic: &name, partition, record, delivery_count: Some(count) };
                    let printed = self.reader.print(&record)?;
                    anyhow::Ok(if printed { self.args.acknowledge_type() } else { AcknowledgeType::Release })
                };
                for_each_acquired(topic.topic_id, &data, &mut acknowledgements, print)?;
                result = result.and(granted(
                    format!("fetch {name}/{partition}"),
                    data.error_code,
                    data.error_message,
                ));
            }
        }
        if !acknowledgements.is_empty() {
            self.reader.flush()?;
            self.acknowledge(leader, acknowledgements)?;
        }
        Ok(result?)
    }

    fn acknowledge(&mut self, leader: i32, acknowledgements: Acknowledgements) -> Result<(), ClientError> {
        (self.unconfirmed, self.idle_since) = (true, Instant::now());
        let request = self
            .sessions
            .entry(leader)
            .or_default()
            .acknowledge(self.membership.identity(), acknowledgements);
        let response: share_acknowledge::Response<'_> = self.cluster.node(leader)?.call(&request)?;
        let codes = response.responses.iter().flat_map(|topic| &topic.partitions).map(|p| p.error_code);
        match codes.chain([response.error_code]).find(|code| code.is_err()) {
            None => self.unconfirmed = false,
            Some(ErrorCode::InvalidRecordState) => {
                eprintln!("warning: some printed records were no longer locked and may be delivered again");
            }
            Some(code) => return Err(refused(format!("acknowledge records on broker {leader}"), code, None)),
        }
        Ok(())
    }

    /// Whether the whole group has finished the records that existed at startup.
    fn is_at_end(&mut self) -> Result<bool, ClientError> {
        if Instant::now() < self.end_check_due {
            return Ok(false);
        }
        let progress = group_progress(self.cluster, &self.membership.identity().group)?;
        self.end_check_due = Instant::now() + END_CHECK_INTERVAL;
        let is_idle = self.idle_since.elapsed() > UNKNOWN_START_WAIT;
        let mut with_records = self.bounds.iter().flatten().filter(|bounds| bounds.next < bounds.end);
        Ok(with_records
            .all(|bounds| progress.get(&bounds.place).map_or(is_idle, |p| p.has_reached(bounds.end))))
    }

    /// Closes the sessions and leaves the group.
    fn close(self) -> Result<(), ClientError> {
        let member = self.membership.identity();
        for (leader, session) in self.sessions {
            if let Ok(client) = self.cluster.node(leader) {
                let _ = client.call::<_, share_acknowledge::Response<'_>>(&session.close(member));
            }
        }
        let coordinator = self.cluster.coordinator(&member.group)?;
        leave(self.cluster.node(coordinator)?, member).map(drop)
    }
}

fn can_retry(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|error: &ClientError| error.is_retriable_if(is_transient))
}
