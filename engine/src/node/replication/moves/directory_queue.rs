//! The broker's requested moves between log directories. They are stored, so that a restart resumes them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Bound;

use base::io::{Disk, DiskResult, FileName};
use base::{Offset, PartitionKey, Signal, TopicId};
use uuid::Uuid;

use crate::node::context::sync::local_lock::LocalLock;

/// The file that stores the pending moves. It has the text line `<topic ID> <partition> <destination directory ID>`
/// for each move.
const FILE: &str = "pending-moves";

/// The size limit of the pending moves file. It is enough for more replicas than a broker can host.
const FILE_BYTES_MAX: usize = 256 << 20;

/// A replica's incomplete copy in another log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(in crate::node) struct FutureReplica {
    /// The ID of the destination directory.
    pub(in crate::node) directory: Uuid,
    /// The segment bytes copied so far.
    pub(in crate::node) bytes: u64,
    /// The records below this offset have been copied.
    pub(in crate::node) end: Offset,
    pub(super) failures: u32,
}

type Moves = BTreeMap<PartitionKey, FutureReplica>;

/// The queued and running moves. The latest request for a partition replaces earlier ones.
pub(super) struct DirectoryMoveQueue<D> {
    disk: D,
    moves: RefCell<Moves>,
    is_loaded: Cell<bool>,
    file_lock: LocalLock,
    pub(super) added: Signal,
}

impl<D: Disk> DirectoryMoveQueue<D> {
    pub(super) fn new(disk: D) -> Self {
        DirectoryMoveQueue {
            disk,
            moves: RefCell::default(),
            is_loaded: Cell::default(),
            file_lock: LocalLock::default(),
            added: Signal::new(),
        }
    }

    /// Loads the pending moves from disk, unless they are already loaded.
    pub(super) async fn load(&self) -> DiskResult<()> {
        if !self.is_loaded.get() {
            let bytes = self.disk.read_small(&FileName::new(FILE), FILE_BYTES_MAX).await?;
            if !self.is_loaded.replace(true) {
                self.moves.replace(decode(&bytes.unwrap_or_default()));
            }
        }
        Ok(())
    }

    /// Stores and queues moves, each given as a partition and its destination. After an error, none is queued.
    pub(super) async fn add(&self, requested: Vec<(PartitionKey, Uuid)>) -> DiskResult<()> {
        self.load().await?;
        let _guard = self.file_lock.lock().await;
        let mut all = self.destinations();
        all.extend(requested.iter().copied());
        self.disk.replace(&FileName::new(FILE), encode(&all)).await?;
        for (key, directory) in requested {
            if !self.contains(key, directory) {
                self.moves.borrow_mut().insert(key, FutureReplica { directory, ..FutureReplica::default() });
            }
        }
        self.added.notify();
        Ok(())
    }

    /// Removes a move, unless a request for another destination has replaced it.
    pub(super) async fn remove(&self, key: PartitionKey, directory: Uuid) -> DiskResult<()> {
        let _guard = self.file_lock.lock().await;
        if !self.contains(key, directory) {
            return Ok(());
        }
        let has_failed = self.moves.borrow_mut().remove(&key).is_some_and(|future| future.failures > 0);
        // A completed move may stay in the file, because repeating it after a restart does nothing. To save writes,
        // rewrite the file only each time the queue has halved.
        let remaining = self.moves.borrow().len();
        if !has_failed && remaining > 0 && !remaining.is_power_of_two() {
            return Ok(());
        }
        self.disk.replace(&FileName::new(FILE), encode(&self.destinations())).await
    }

    pub(super) fn contains(&self, key: PartitionKey, directory: Uuid) -> bool {
        self.moves.borrow().get(&key).is_some_and(|future| future.directory == directory)
    }

    /// Records the progress of a move, unless a request for another destination has replaced that move.
    pub(super) fn update(&self, key: PartitionKey, directory: Uuid, change: impl FnOnce(&mut FutureReplica)) {
        if let Some(future) =
            self.moves.borrow_mut().get_mut(&key).filter(|future| future.directory == directory)
        {
            change(future);
        }
    }

    /// Returns the move after `previous` in round-robin order, so that a move that keeps failing does not block the
    /// others.
    pub(super) fn next_after(&self, previous: Option<PartitionKey>) -> Option<(PartitionKey, FutureReplica)> {
        let moves = self.moves.borrow();
        let later = moves.range((previous.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        later.chain(moves.iter()).next().map(|(key, future)| (*key, *future))
    }

    pub(super) fn all(&self) -> Moves {
        self.moves.borrow().clone()
    }

    fn destinations(&self) -> BTreeMap<PartitionKey, Uuid> {
        self.moves.borrow().iter().map(|(key, future)| (*key, future.directory)).collect()
    }
}

fn encode(destinations: &BTreeMap<PartitionKey, Uuid>) -> Vec<u8> {
    let mut text = String::new();
    for (key, directory) in destinations {
        writeln!(text, "{} {} {directory}", key.topic.0, key.index).expect("writing to a string cannot fail");
    }
    text.into_bytes()
}

/// Parses the pending moves file. Corrupt lines are skipped, so the replicas that they name are not moved.
fn decode(bytes: &[u8]) -> Moves {
    let parse = |line: &str| {
        let mut fields = line.split(' ');
        let key = PartitionKey {
            topic: TopicId(fields.next()?.parse().ok()?),
            index: fields.next()?.parse().ok()?,
        };
        Some((key, FutureReplica { directory: fields.next()?.parse().ok()?, ..FutureReplica::default() }))
    };
    String::from_utf8_lossy(bytes).lines().filter_map(parse).collect()
}
