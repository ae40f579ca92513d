//! Finds objects and blocks by descending the spine.

use std::ops::Range;
use std::rc::Rc;

use base::{Offset, WallMs};
use metadata::{RemoteObject, RemotePartition};

use super::keys::LogId;
use super::loader::{Loader, ObjectPart, SlotPin};
use crate::error::RemoteError;
use crate::format::{ObjectIndex, Spine, SpineEntry};

/// A forward search through a remote log. It reads only the indexes of objects that end above its position.
pub(super) struct Search<'a> {
    loader: &'a Rc<Loader>,
    partition: &'a RemotePartition,
    from: Offset,
    /// The newest object that the search has rejected, alone or with its group.
    pub(super) rejected: Option<RemoteObject>,
    /// The first gap between objects that the search has passed, except within a rejected group.
    gap: Option<Range<Offset>>,
}

impl<'a> Search<'a> {
    pub(super) fn new(loader: &'a Rc<Loader>, partition: &'a RemotePartition, from: Offset) -> Search<'a> {
        Search { loader, partition, from: from.max(partition.log.start), rejected: None, gap: None }
    }

    /// Returns the next object that `is_wanted` accepts. It must accept every group that has such a member.
    pub(super) async fn next(
        &mut self,
        is_wanted: impl Fn(&SpineEntry) -> bool,
    ) -> Result<Option<RemoteObject>, RemoteError> {
        let whole_log = SpineEntry::whole_log(&self.partition.log);
        let mut entry = whole_log;
        while self.from < whole_log.end() {
            if !is_wanted(&entry) {
                self.reject(&entry);
                entry = whole_log;
            } else if entry.is_single() {
                self.pass(&entry);
                return Ok(Some(entry.last));
            } else {
                let members = members(self.loader, LogId::of(self.partition), &entry, self.from).await?;
                entry = whole_log;
                for member in members {
                    if is_wanted(&member) {
                        entry = member;
                        break;
                    }
                    self.reject(&member);
                }
            }
        }
        Ok(None)
    }

    fn reject(&mut self, entry: &SpineEntry) {
        self.pass(entry);
        self.rejected = Some(entry.last);
    }

    fn pass(&mut self, entry: &SpineEntry) {
        if self.gap.is_none() && self.from < entry.base {
            self.gap = Some(self.from..entry.base);
        }
        self.from = self.from.max(entry.end());
    }
}

/// Logs and counts that no object holds `offsets`, and returns the error.
fn report_gap(loader: &Loader, partition: &RemotePartition, offsets: Range<Offset>) -> RemoteError {
    let error = RemoteError::Gap { key: partition.key, from: offsets.start, to: offsets.end };
    loader.report(&error);
    error
}

/// Returns the objects and smaller groups of `group` that end above `from`, oldest first.
async fn members(
    loader: &Rc<Loader>,
    log: LogId,
    group: &SpineEntry,
    from: Offset,
) -> Result<Vec<SpineEntry>, RemoteError> {
    let from = from.max(group.base);
    let with = |spine: &[SpineEntry], objects: &[RemoteObject]| -> Vec<SpineEntry> {
        let entries = spine.iter().copied().chain(objects.iter().copied().map(SpineEntry::single));
        entries.filter(|entry| entry.end() > from).collect()
    };
    let last = group.last;
    match group.before_last {
        _ if last.base <= from => return Ok(with(&[], &[last])),
        Some(before) if before.base <= from => return Ok(with(&[], &[before, last])),
        _ => {}
    }
    let result = loader.with_index(log, last, |index| with(&index.spine, &[last])).await;
    match (result, group.before_last) {
        (Err(error), Some(before)) if !error.is_transient() => {
            loader.with_index(log, before, |index| with(&index.spine, &[before, last])).await
        }
        (result, _) => result,
    }
}

/// Loads and pins the block that covers `from`, which must be below the end of the remote log.
pub(super) async fn load_block(
    loader: &Rc<Loader>,
    partition: &RemotePartition,
    from: Offset,
) -> Result<SlotPin, RemoteError> {
    if let Some(pin) = loader.pin_known_block(LogId::of(partition), from) {
        return pin.loaded().await;
    }
    loader.pin(locate_block(loader, partition, from).await?).loaded().await
}

/// Finds the block that covers `from`, which must be below the end of the remote log.
pub(super) async fn locate_block(
    loader: &Rc<Loader>,
    partition: &RemotePartition,
    from: Offset,
) -> Result<ObjectPart, RemoteError> {
    let log = LogId::of(partition);
    let object = Search::new(loader, partition, from).next(|_| true).await?;
    if let Some(object) = object.filter(|object| object.base <= from)
        && let Some(block) = loader.with_index(log, object, |index| index.block(&object, from)).await?
    {
        return Ok(ObjectPart::block(log, object, block));
    }
    let to = object.map_or(partition.log.end(), |object| object.base);
    Err(report_gap(loader, partition, from..to))
}

pub(super) async fn locate_timestamp(
    loader: &Rc<Loader>,
    partition: &RemotePartition,
    timestamp: i64,
    offsets: Range<Offset>,
) -> Result<Option<Offset>, RemoteError> {
    if partition.log.max_timestamp.is_some_and(|max| max < timestamp) {
        return Ok(None);
    }
    let from = offsets.start.max(partition.offsets().start);
    let first_match = |index: &ObjectIndex| {
        let block = index.blocks.iter().find(|block| block.end > from && block.max_timestamp >= timestamp)?;
        Some(block.base.max(from))
    };
    let mut search = Search::new(loader, partition, from);
    loop {
        let object =
            search.next(|entry| entry.base < offsets.end && entry.max_timestamp >= timestamp).await?;
        // Timestamps need not be monotonic, so any earlier gap may hold the first match.
        if let Some(gap) = search.gap.take().filter(|gap| gap.start < offsets.end) {
            return Err(report_gap(loader, partition, gap));
        }
        let Some(object) = object else { return Ok(None) };
        if let Some(offset) = loader.with_index(LogId::of(partition), object, first_match).await? {
            return Ok((offset < offsets.end).then_some(offset));
        }
    }
}

pub(super) async fn max_timestamp(
    loader: &Rc<Loader>,
    partition: &RemotePartition,
) -> Result<Option<i64>, RemoteError> {
    let (log, start) = (LogId::of(partition), partition.offsets().start);
    let mut max = -1;
    // Newest first, because the entries that reach below the start then rarely have to be opened.
    let mut pending = vec![SpineEntry::whole_log(&partition.log)];
    while let Some(entry) = pending.pop() {
        if entry.end() <= start || entry.max_timestamp <= max {
            continue;
        }
        if entry.base >= start && entry.has_exact_times() {
            max = entry.max_timestamp;
        } else if entry.is_single() {
            let later_blocks = |index: &ObjectIndex| {
                let blocks = index.blocks.iter().filter(|block| block.base > start);
                blocks.map(|block| block.max_timestamp).fold(max, i64::max)
            };
            max = loader.with_index(log, entry.last, later_blocks).await?;
            if max < entry.max_timestamp {
                max = max.max(load_block(loader, partition, start).await?.block().max_timestamp_from(start));
            }
        } else {
            let mut next = start.max(entry.base);
            for member in members(loader, log, &entry, start).await? {
                if next < member.base {
                    return Err(report_gap(loader, partition, next..member.base));
                }
                next = member.end();
                pending.push(member);
            }
        }
    }
    Ok((max >= 0).then_some(max))
}

pub(super) async fn spine(
    loader: &Rc<Loader>,
    partition: &RemotePartition,
    fanout: usize,
    now: WallMs,
) -> Result<Spine, RemoteError> {
    let mut spine = Spine::default();
    if partition.offsets().is_empty() {
        return Ok(spine);
    }
    let whole_log = SpineEntry::whole_log(&partition.log);
    match members(loader, LogId::of(partition), &whole_log, partition.log.start).await {
        Ok(entries) => entries.into_iter().for_each(|entry| spine.push(entry, fanout)),
        Err(error) if error.is_transient() => return Err(error),
        // Both of the newest objects are lost. Uploads must go on, or the local disk would fill. Reads of the older
        // offsets keep failing, until either object is restored.
        Err(_) => spine.push(SpineEntry::unreadable_log(&partition.log, now), fanout),
    }
    Ok(spine)
}
