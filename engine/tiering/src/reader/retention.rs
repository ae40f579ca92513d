//! Decides which objects have expired. This module only plans the deletion.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::{Instant, Offset, WallMs};
use metadata::{RemoteLog, RemoteObject, RemotePartition};

use super::keys::LogId;
use super::loader::Loader;
use super::search::Search;
use crate::error::RemoteError;
use crate::format::SpineEntry;

/// How long a partition's oldest object is remembered without use, for example after a leader change.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// The first object that ends above `from`.
#[derive(Clone, Copy, Debug)]
struct OldestObject {
    from: Offset,
    object: RemoteObject,
    used_at: Instant,
}

/// Remembers the oldest object of each partition outside the cache. A check that finds nothing to delete therefore
/// sends no request, however many partitions there are.
#[derive(Debug, Default)]
pub(super) struct RetentionPlanner {
    state: RefCell<OldestObjects>,
    /// The end of each log with lost indexes, and the time at which it was first seen with that end.
    unreadable: RefCell<BTreeMap<LogId, (Offset, WallMs)>>,
}

#[derive(Debug, Default)]
struct OldestObjects {
    objects: BTreeMap<LogId, OldestObject>,
    swept_at: Instant,
}

impl RetentionPlanner {
    pub(super) async fn plan(
        &self,
        loader: &Rc<Loader>,
        partition: &RemotePartition,
        older_than: Option<WallMs>,
        excess_bytes: u64,
        wall: WallMs,
    ) -> Result<Option<RemoteLog>, RemoteError> {
        let (id, old, now) = (LogId::of(partition), partition.log, (loader.hooks.now)());
        // The excess includes the objects below a DeleteRecords, so it counts from the old start.
        let excess_end = old.start_position.saturating_add(excess_bytes);
        let is_retained = |entry: &SpineEntry| {
            entry.last.end_position() > excess_end
                && older_than.is_none_or(|time| entry.retention_time >= time)
        };
        let mut log = old;
        let deleted_below = partition.deleted_below.min(old.end());
        log.start = log.start.max(deleted_below);
        log.expired_below = log.expired_below.max(deleted_below);

        let mut search = Search::new(loader, partition, log.start);
        let known =
            self.recall(id, log.start, now).filter(|object| is_retained(&SpineEntry::single(*object)));
        let oldest = match known {
            Some(object) => Ok(Some(object)),
            None => search.next(is_retained).await,
        };
        if let Some(expired) = search.rejected {
            (log.start, log.expired_below) = (expired.end, expired.end);
            log.start_position = expired.end_position();
        }
        if oldest.is_ok() {
            self.unreadable.borrow_mut().remove(&id);
        }
        match oldest {
            Ok(Some(object)) => {
                // A gap goes with the object before it. Its offsets are not released yet, because they may be in
                // objects that the metadata has lost, and that an operator could still recover.
                if log.start > old.start {
                    log.start = log.start.max(object.base);
                }
                log.start_position = object.position;
                let oldest = OldestObject { from: log.start, object, used_at: now };
                self.state.borrow_mut().objects.insert(id, oldest);
            }
            Ok(None) => log.start_position = log.last.end_position(),
            Err(error) if !error.is_transient() && !is_retained(&self.note_unreadable(id, &old, wall)) => {
                self.unreadable.borrow_mut().remove(&id);
                (log.start, log.expired_below) = (old.end(), old.end());
                log.start_position = old.last.end_position();
            }
            Err(error) if log == old => return Err(error),
            Err(_) => {}
        }
        Ok((log != old).then_some(log))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.state.borrow().objects.len() * size_of::<(LogId, OldestObject)>()
    }

    /// Returns the group of all objects of `log`. Its retention time stays the same until the next upload.
    fn note_unreadable(&self, id: LogId, log: &RemoteLog, now: WallMs) -> SpineEntry {
        let mut unreadable = self.unreadable.borrow_mut();
        let since = unreadable.get(&id).filter(|(end, _)| *end == log.end()).map_or(now, |&(_, since)| since);
        unreadable.insert(id, (log.end(), since));
        SpineEntry::unreadable_log(log, since)
    }

    fn recall(&self, id: LogId, start: Offset, now: Instant) -> Option<RemoteObject> {
        let mut state = self.state.borrow_mut();
        let known = state.objects.get(&id).filter(|known| known.from <= start && start < known.object.end);
        let object = known.map(|known| known.object);
        if now.since(state.swept_at) > FORGET_AFTER {
            state.swept_at = now;
            state.objects.retain(|_, known| now.since(known.used_at) <= FORGET_AFTER);
        }
        object
    }
}
