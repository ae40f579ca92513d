//! What producers and consumers of one run share: facts that never change, and the tally.

use std::collections::BTreeMap;

use uuid::Uuid;
use wire::{ApiKey, ErrorCode};

use super::LoadError;
use super::batch_template::Filler;
use super::check::{Checker, DataCheckCounts, SentSequences};
use super::client::Versions;
use super::keys::Keys;
use super::leaders::Leaders;
use super::plan::{Expiry, Pace, Plan};
use super::recorder::{Commits, Recorder};

/// Facts of a run.
#[derive(Debug)]
pub(super) struct RunContext {
    pub(super) plan: Plan,
    /// Random: stands in every stamp.
    pub(super) id: u32,
    /// How records are sent now: a preload is a closed loop whatever the plan says.
    pub(super) pace: Pace,
    /// The run stops sending at this many bytes.
    pub(super) bytes_max: u64,
    pub(super) topic_id: Uuid,
    pub(super) produce_version: i16,
    pub(super) fetch_version: i16,
    /// `None` from brokers that cannot say where a log starts.
    pub(super) offsets_version: Option<i16>,
    /// `None` in a run without transactions.
    pub(super) transactions: Option<TransactionProtocol>,
    pub(super) leaders: Leaders,
    pub(super) filler: Filler,
    pub(super) keys: Keys,
}

impl RunContext {
    /// It begins with the topic, so that one prefix serves the ACLs of both.
    pub(super) fn transactional_id(&self, producer: usize) -> String {
        format!("{}-{producer}", self.plan.topic)
    }
}

/// The versions of requests, by which a broker tells the two protocols of transactions apart.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransactionProtocol {
    pub(super) produce_version: i16,
    pub(super) end_version: i16,
    /// Of AddPartitionsToTxn; `None` in the second protocol, where a partition joins with its first batch (KIP-890).
    pub(super) add_version: Option<i16>,
}

impl TransactionProtocol {
    /// The second where the cluster has it, as Java's client chooses.
    pub(super) fn choose(versions: &Versions) -> Result<TransactionProtocol, LoadError> {
        // The last versions that clients send in the first.
        const PRODUCE: i16 = 11;
        const END: i16 = 4;
        const ADD: i16 = 3;
        let of = |api| versions.of(api).ok_or(LoadError::NoVersion { api });
        let (produce_version, end_version) = (of(ApiKey::Produce)?, of(ApiKey::EndTxn)?);
        if versions.transactions >= 2 && produce_version > PRODUCE && end_version > END {
            return Ok(TransactionProtocol { produce_version, end_version, add_version: None });
        }
        Ok(TransactionProtocol {
            produce_version: produce_version.min(PRODUCE),
            end_version: end_version.min(END),
            add_version: Some(of(ApiKey::AddPartitionsToTxn)?.min(ADD)),
        })
    }

    /// 1 or 2.
    pub(super) fn number(self) -> u8 {
        if self.add_version.is_some() { 1 } else { 2 }
    }
}

/// Readers that share the partitions among them, and what they found.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) checker: Checker,
    /// Whether it should have read everything when the run ends.
    pub(super) whole: bool,
}

/// What a run counts.
#[derive(Debug)]
pub(super) struct RunCounters {
    pub(super) recorder: Recorder,
    pub(super) commits: Commits,
    /// One for each group of readers, in the order in which they began.
    pub(super) groups: Vec<Group>,
    run_id: u32,
    partitions: usize,
    expiry: Expiry,
    /// The ledgers as they were when the load began: what was prepared for it.
    pub(super) prepared: Vec<SentSequences>,
    /// `partition * producers + producer`.
    pub(super) ledgers: Vec<SentSequences>,
    producers: usize,
    /// Acknowledged end offset of each partition.
    pub(super) ends: Vec<i64>,
    pub(super) records_sent: u64,
    pub(super) bytes_sent: u64,
    pub(super) records_acked: u64,
    /// Records whose answer never came.
    pub(super) unanswered: u64,
    /// Requests and records refused, by error code.
    pub(super) errors: BTreeMap<i16, u64>,
    /// Partitions whose leader said no or is gone, and its index.
    pub(super) strays: Vec<(usize, usize)>,
    /// Partitions that lost their leader under load, and the longest time that a batch of each waited for an answer, ns.
    pub(super) waits: BTreeMap<usize, u64>,
    window: std::ops::Range<u64>,
    /// Records planned within the window.
    pub(super) records_planned: u64,
    pub(super) wall_ms: i64,
}

impl RunCounters {
    pub(super) fn new(run_id: u32, plan: &Plan) -> RunCounters {
        RunCounters {
            recorder: Recorder::new(u64::MAX, u64::MAX, plan.interval),
            commits: Commits::new(),
            groups: Vec::new(),
            run_id,
            partitions: plan.partitions,
            expiry: plan.expiry(),
            prepared: Vec::new(),
            ledgers: vec![SentSequences::default(); plan.partitions * plan.producers],
            producers: plan.producers,
            ends: vec![0; plan.partitions],
            records_sent: 0,
            bytes_sent: 0,
            records_acked: 0,
            unanswered: 0,
            errors: BTreeMap::new(),
            strays: Vec::new(),
            waits: BTreeMap::new(),
            window: u64::MAX..u64::MAX,
            records_planned: 0,
            wall_ms: super::clock::wall_ms(),
        }
    }

    /// From now on, what is planned in `window` is measured.
    pub(super) fn open_window(&mut self, window: std::ops::Range<u64>, plan: &Plan) {
        self.recorder = Recorder::new(window.start, window.end, plan.interval);
        self.window = window;
    }

    /// A new group of readers; returns its number.
    pub(super) fn open_group(&mut self, whole: bool) -> usize {
        let checker = Checker::new(self.run_id, self.partitions, self.producers, self.expiry);
        self.groups.push(Group { checker, whole });
        self.groups.len() - 1
    }

    /// What all groups found so far, losses apart.
    pub(super) fn findings(&self) -> DataCheckCounts {
        let mut sum = DataCheckCounts::default();
        self.groups.iter().for_each(|group| sum.add(&group.checker.findings()));
        sum
    }

    /// Readers did not come to the end: what is missing there was not compacted.
    pub(super) fn excuse_no_compaction(&mut self) {
        self.groups.iter_mut().for_each(|group| group.checker.excuse_no_compaction());
    }

    /// What each group found; unless `whole`, no group was to read everything.
    pub(super) fn finish(&mut self, whole: bool) -> Vec<DataCheckCounts> {
        let groups = std::mem::take(&mut self.groups).into_iter();
        groups.map(|group| group.checker.finish(&self.ledgers, group.whole && whole)).collect()
    }

    pub(super) fn ledger(&mut self, partition: usize, producer: usize) -> &mut SentSequences {
        &mut self.ledgers[partition * self.producers + producer]
    }

    /// When measuring begins.
    pub(super) fn window_start_ns(&self) -> u64 {
        self.window.start
    }

    pub(super) fn planned(&mut self, due_ns: u64) {
        self.records_planned += u64::from(self.window.contains(&due_ns));
    }

    /// A batch of a partition that had no leader was answered, or given up, after so long.
    pub(super) fn waited(&mut self, partition: usize, ns: u64) {
        let longest = self.waits.entry(partition).or_default();
        *longest = ns.max(*longest);
    }

    /// A request of a transaction is sent again.
    pub(super) fn retried(&mut self, now_ns: u64) {
        self.commits.retries += u64::from(self.recorder.measures(now_ns));
    }

    pub(super) fn refused(&mut self, error: ErrorCode, records: u64) {
        *self.errors.entry(error.code()).or_default() += records;
    }
}
