//! The coordinator resources that group operations use: timers, log appends and responses.

use std::collections::VecDeque;

use base::{AppendId, Instant, PartitionKey, ProducerId, Token, WallMs};
use bytes::Bytes;
use metadata::Image;
use metadata::config::GroupSettings;

use super::change::GroupChange;
use super::limits::ENDS_BYTES;
use super::managed::{Record, Step};
use super::request::{CommitOffset, TransactionEnd};
use super::response::{Effect, GroupResponse, OffsetResult};
use super::timers::Timers;
use crate::budget::BudgetCharge;

/// The action to take once an append is durable.
#[derive(Debug)]
pub(super) enum AfterAppend {
    Nothing,
    Answer(Token, GroupResponse),
    Assigned {
        group: String,
        generation: i32,
        assignments: Vec<(String, Bytes)>,
    },
    Committed {
        token: Token,
        group: String,
        /// The classic member whose session is suspended until the response.
        member: Option<String>,
        offsets: Vec<CommitOffset>,
        results: Vec<OffsetResult>,
        at: WallMs,
        expires: Option<i64>,
        /// The producer, if this is a transactional offset commit.
        transaction: Option<ProducerId>,
        /// The memory by which the commit will enlarge its group.
        reserved_bytes: usize,
    },
    Ended {
        token: Token,
        end: TransactionEnd,
    },
    Forgotten {
        answer: Option<(Token, Vec<OffsetResult>)>,
        group: String,
        partitions: Vec<(String, i32)>,
    },
    Gone {
        token: Option<Token>,
        group: String,
    },
    /// Applies an update of a consumer, share or streams group.
    Stepped {
        token: Option<Token>,
        group: String,
        step: Step<GroupChange>,
    },
    /// Applies the pending updates to the delivery state of share groups.
    ShareState {
        staged: Vec<(String, PartitionKey)>,
        response: Option<(Token, GroupResponse)>,
    },
}

/// The coordinator state that a classic group's operations need.
pub(super) struct GroupContext<'a> {
    pub(super) settings: &'a GroupSettings,
    pub(super) image: &'a Image,
    pub(super) timers: &'a mut Timers,
    pub(super) appends: &'a mut Appends,
    /// The memory used by all members of this coordinator's groups, in bytes.
    pub(super) member_bytes: &'a mut usize,
    /// The memory used by all groups and their committed offsets, in bytes.
    pub(super) stored_bytes: &'a mut usize,
    pub(super) charge: &'a BudgetCharge,
    /// The current time on the timers' clock, which excludes broker stalls.
    pub(super) now: Instant,
    pub(super) wall: WallMs,
    pub(super) out: &'a mut Vec<Effect>,
}

impl GroupContext<'_> {
    pub(super) fn answer(&mut self, token: Token, answer: GroupResponse) {
        self.out.push(Effect::Answer(token, answer));
    }

    pub(super) fn append(&mut self, records: Vec<Record>, after: AfterAppend) {
        let id = self.appends.push(after);
        self.out.push(Effect::Append(id, records));
    }
}

impl GroupContext<'_> {
    /// Appends tombstones that need not be written atomically, in several appends if they are large. `after` runs
    /// once the last append is durable.
    pub(super) fn append_tombstones(&mut self, records: Vec<Record>, after: AfterAppend) {
        let (mut part, mut bytes) = (Vec::new(), 0);
        for record in records {
            if bytes >= ENDS_BYTES {
                self.append(std::mem::take(&mut part), AfterAppend::Nothing);
                bytes = 0;
            }
            bytes += record.0.len() + record.1.as_ref().map_or(0, Vec::len);
            part.push(record);
        }
        self.append(part, after);
    }
}

/// The appends that are not durable yet, in order.
#[derive(Debug, Default)]
pub(super) struct Appends {
    pub(super) waiting: VecDeque<(AppendId, AfterAppend)>,
    pub(super) next: u64,
    /// The memory by which the offset commits in `waiting` will enlarge their groups.
    pub(super) reserved_bytes: usize,
}

impl Appends {
    /// Registers a new append, with the action to take once it is durable.
    pub(super) fn push(&mut self, after: AfterAppend) -> AppendId {
        let id = AppendId(self.next);
        self.next += 1;
        self.waiting.push_back((id, after));
        id
    }
}
