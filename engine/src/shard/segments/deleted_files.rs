//! The deleted files of a core whose bytes are still to be given back.

use std::collections::VecDeque;

use crate::base::{CoreId, Instant, Offset};
use crate::io::FileName;

/// Bytes given back at a time, at least; files that are no larger are removed at once.
pub(super) const STEP: u64 = 2 * 1024 * 1024;

/// A step is this part of all that waits, if that is more: no load deletes faster for long.
const STEP_PART: u64 = 2048;

/// What the files are called in the core's directory, before their number.
const PREFIX: &str = "dead-";

/// A deleted segment that is not cut yet, for a new one may have it.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) name: FileName,
    pub(super) bytes: u64,
    /// The offset that it began with.
    pub(super) base: Offset,
    /// Frames up to this one may write extents to it.
    pub(super) behind: u64,
    pub(super) until: Instant,
}

/// The deleted files of a core, those that are cut next first.
#[derive(Debug, Default)]
pub(crate) struct DeletedFiles {
    pub(super) files: VecDeque<(FileName, u64)>,
    pub(super) bytes: u64,
    /// Those that end first, first.
    pub(super) offers: VecDeque<Offer>,
    number: u64,
    /// Nobody writes whom it could disturb.
    pub(super) quiet: bool,
}

impl DeletedFiles {
    /// Bytes that are still to be given back.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// A file of the core's directory that an earlier life left; whether it is one.
    pub(crate) fn find(&mut self, name: &FileName, bytes: u64) -> bool {
        let Some(number) = name.base().strip_prefix(PREFIX).and_then(|n| n.parse().ok()) else {
            return false;
        };
        self.number = self.number.max(number);
        self.push(name.clone(), bytes);
        true
    }

    pub(super) fn next_name(&mut self, core: CoreId) -> FileName {
        self.number += 1;
        FileName::core_dir(core).join(format_args!("{PREFIX}{:08}", self.number))
    }

    pub(super) fn push(&mut self, name: FileName, bytes: u64) {
        self.bytes += bytes;
        self.files.push_back((name, bytes));
    }

    pub(super) fn offer(&mut self, offer: Offer) {
        self.offers.insert(self.offers.partition_point(|other| other.until <= offer.until), offer);
    }

    /// A file for the segment that begins at `base`, and its bytes. None that began there too: a topic that is made again and sent the same load has
    /// batches of the same offsets at the same places, and the old ones would pass for them where a write is lost.
    pub(super) fn take_offer(&mut self, base: Offset, durable: u64) -> Option<(FileName, u64)> {
        let at = self.offers.iter().position(|offer| offer.base != base && offer.behind <= durable)?;
        self.offers.remove(at).map(|offer| (offer.name, offer.bytes))
    }

    /// The file that is cut next, its bytes, and those that stay.
    pub(super) fn next(&mut self) -> Option<(FileName, u64, u64)> {
        let step = STEP.max(self.bytes / STEP_PART);
        let (name, bytes) = self.files.pop_front()?;
        Some((name, bytes, bytes.saturating_sub(step)))
    }
}
