//! The directory tree of a simulated disk, which tracks whether each directory entry is durable or only cached.
//!
//! [`crate::inode`] models the file contents. On a power loss, each unsynced directory change is randomly kept or
//! undone, and files can lose their unflushed writes.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::Instant;
use base::io::{BLOCK, DirEntry, FileName, Open};

use crate::bandwidth::Throttle;
use crate::inode::{InFlightWrite, InodeRef, PageCorruption, WriteSurvival};
use crate::random::Random;

/// Counters of the operations and injected faults on a simulated disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Operations started, of all kinds.
    pub ops: u64,
    /// The entries that all directory listings returned.
    pub entries_listed: u64,
    /// File reads, including reads of small files.
    pub reads: u64,
    /// Bytes returned by all reads.
    pub bytes_read: u64,
    /// Bytes read from segment (`.log`) files.
    pub segment_bytes_read: u64,
    /// The number of writes.
    pub writes: u64,
    /// The total size of the writes, in bytes.
    pub bytes_written: u64,
    /// Bytes written through the page cache rather than with direct I/O.
    pub bytes_written_cached: u64,
    /// Bytes of dirty pages that flushes and file system syncs wrote from the page cache to the device.
    pub bytes_written_back: u64,
    /// Syncs of the whole file system, each of which writes back all dirty pages.
    pub file_system_syncs: u64,
    /// File flushes.
    pub flushes: u64,
    /// The number of times that a caller waited for the device to make data durable. Flushing several files together
    /// counts once.
    pub syncs: u64,
    /// Operations that had to wait for a cap.
    pub throttled: u64,
    /// The write operations that reached the device, including those of flushes.
    pub device_writes: u64,
    /// The writes that made themselves durable.
    pub synced_writes: u64,
    /// The files that were read.
    pub files_read: BTreeSet<FileName>,
    /// Steps that modified the disk or were about to. Each step is a possible crash point.
    pub persist_steps: u64,
    /// Writes that were misdirected, or lost after the disk reported success.
    pub strays: u64,
    /// Pages that were corrupted.
    pub damaged: u64,
    /// The number of power losses.
    pub crashes: u64,
    /// Writes that a power loss discarded completely.
    pub writes_lost: u64,
    /// Writes that a power loss discarded in part.
    pub writes_torn: u64,
    /// Creations, renames and removals that a power loss undid.
    pub names_lost: u64,
    /// Operations that failed because of an injected fault.
    pub faults: u64,
    /// When the most recent failed operation started.
    pub last_fault: Option<Instant>,
    /// The file and the added delay of each slow journal flush from that operation on, in order.
    pub slow_journal_flushes: Vec<(FileName, Duration)>,
    /// Segment files opened.
    pub segments_opened: u64,
    /// Segment files that are currently open.
    pub segments_open: usize,
    /// The highest number of segment files that were open at once.
    pub segments_open_max: usize,
}

impl Counters {
    pub(crate) fn note_file_read(&mut self, name: &FileName) {
        if !self.files_read.contains(name) {
            self.files_read.insert(name.clone());
        }
    }
}

#[derive(Clone, Debug)]
enum Node {
    Dir(u64),
    File(InodeRef),
}

impl Node {
    fn is(&self, other: &Node) -> bool {
        match (self, other) {
            (Node::Dir(a), Node::Dir(b)) => a == b,
            (Node::File(a), Node::File(b)) => Rc::ptr_eq(a, b),
            _ => false,
        }
    }
}

type Tree = BTreeMap<String, Node>;

#[derive(Debug)]
enum NameChange {
    Put { path: String, node: Node },
    Rename { from: String, to: String, node: Node },
    Remove { path: String },
}

impl NameChange {
    /// Returns the path that this change creates or removes.
    fn place(&self) -> &str {
        match self {
            NameChange::Put { path, .. } | NameChange::Remove { path } => path,
            NameChange::Rename { to, .. } => to,
        }
    }

    /// Returns the file or directory that the path refers to after this change, or `None` for a removal.
    fn node(&self) -> Option<&Node> {
        match self {
            NameChange::Put { node, .. } | NameChange::Rename { node, .. } => Some(node),
            NameChange::Remove { .. } => None,
        }
    }
}

#[derive(Debug)]
struct UnsyncedNameChange {
    number: u64,
    /// The directory that must be synced to make this change durable.
    dir: u64,
    synced: bool,
    /// Whether the earlier directory changes that this change depends on have also been marked as synced.
    with_earlier: bool,
    change: NameChange,
}

/// The reason why a directory operation failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum NameError {
    NotFound,
    IsDir,
}

/// Returns a file's type, derived from its name. Misdirected writes only mix up files of the same type.
fn kind_of(name: &str) -> &str {
    let base = name.rsplit('/').next().unwrap_or(name);
    base.rsplit_once('.')
        .or_else(|| base.split_once('-').map(|(kind, _)| ("", kind)))
        .map_or(base, |(_, kind)| kind)
}

/// A simulated machine's disk.
#[derive(Debug)]
pub(crate) struct Storage {
    seen: Tree,
    platter: Tree,
    unsure: Vec<UnsyncedNameChange>,
    next: u64,
    /// The files of `write_small`, which the next file system sync flushes.
    pub(crate) small_files: Vec<(Rc<FileName>, InodeRef)>,
    pub(crate) counters: Counters,
    pub(crate) throttle: Throttle,
}

const ROOT: u64 = 0;

impl Storage {
    pub(crate) fn new() -> Storage {
        Storage {
            seen: Tree::new(),
            platter: Tree::new(),
            unsure: Vec::new(),
            next: 1,
            small_files: Vec::new(),
            counters: Counters::default(),
            throttle: Throttle::default(),
        }
    }

    /// Returns a copy of this disk in which all files are flushed.
    pub(crate) fn flushed_copy(&self) -> Storage {
        let copy = |node: &Node| match node {
            Node::Dir(id) => Node::Dir(*id),
            Node::File(inode) => Node::File(Rc::new(inode.borrow().flushed_copy().into())),
        };
        let seen: Tree = self.seen.iter().map(|(name, node)| (name.clone(), copy(node))).collect();
        Storage { platter: seen.clone(), seen, next: self.next, ..Storage::new() }
    }

    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    fn dir_id(&self, dir: Option<&FileName>) -> Result<u64, NameError> {
        match dir.map(|d| self.seen.get(d.as_str())) {
            None => Ok(ROOT),
            Some(Some(Node::Dir(id))) => Ok(*id),
            Some(_) => Err(NameError::NotFound),
        }
    }

    fn change(&mut self, dir: u64, change: NameChange) -> u64 {
        apply_name(&mut self.seen, &change);
        let number = self.number();
        self.unsure.push(UnsyncedNameChange { number, dir, synced: false, with_earlier: false, change });
        number
    }

    pub(crate) fn open(&mut self, name: &FileName, how: Open) -> Result<InodeRef, NameError> {
        match self.seen.get(name.as_str()) {
            Some(Node::File(inode)) => return Ok(inode.clone()),
            Some(Node::Dir(_)) => return Err(NameError::IsDir),
            None if how == Open::Existing => return Err(NameError::NotFound),
            None => {}
        }
        let inode = InodeRef::default();
        self.put(name, inode.clone())?;
        Ok(inode)
    }

    /// Links `inode` at `name`, and returns the ID of this directory change.
    pub(crate) fn put(&mut self, name: &FileName, inode: InodeRef) -> Result<u64, NameError> {
        let dir = self.dir_id(name.parent().as_ref())?;
        if matches!(self.seen.get(name.as_str()), Some(Node::Dir(_))) {
            return Err(NameError::IsDir);
        }
        Ok(self.change(dir, NameChange::Put { path: name.as_str().to_owned(), node: Node::File(inode) }))
    }

    pub(crate) fn rename(&mut self, from: &FileName, to: &FileName) -> Result<(), NameError> {
        let node = self.seen.get(from.as_str()).cloned().ok_or(NameError::NotFound)?;
        let dir = self.dir_id(to.parent().as_ref())?;
        if matches!(self.seen.get(to.as_str()), Some(Node::Dir(_))) {
            return Err(NameError::IsDir);
        }
        self.change(
            dir,
            NameChange::Rename { from: from.as_str().to_owned(), to: to.as_str().to_owned(), node },
        );
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &FileName) {
        if self.seen.contains_key(name.as_str())
            && let Ok(dir) = self.dir_id(name.parent().as_ref())
        {
            self.change(dir, NameChange::Remove { path: name.as_str().to_owned() });
        }
    }

    pub(crate) fn remove_if_empty(&mut self, dir: &FileName) {
        let prefix = format!("{dir}/");
        if self.seen.range(prefix.clone()..).next().is_none_or(|(path, _)| !path.starts_with(&prefix)) {
            self.remove(dir);
        }
    }

    /// Creates `dir` and any missing parents. Returns the IDs of the directory changes for the whole path, including
    /// those of directories that already existed but were not synced.
    pub(crate) fn make_dir(&mut self, dir: &FileName) -> Result<Vec<u64>, NameError> {
        let mut chain: Vec<FileName> = std::iter::successors(Some(dir.clone()), FileName::parent).collect();
        chain.reverse();
        let mut numbers = Vec::new();
        for name in chain {
            match self.seen.get(name.as_str()) {
                Some(Node::File(_)) => return Err(NameError::IsDir),
                Some(Node::Dir(_)) => {
                    let put = |u: &&UnsyncedNameChange| matches!(&u.change, NameChange::Put { path, .. } if path == name.as_str());
                    numbers.extend(self.unsure.iter().rev().find(put).map(|u| u.number));
                }
                None => {
                    let parent = self.dir_id(name.parent().as_ref())?;
                    let node = Node::Dir(self.number());
                    numbers
                        .push(self.change(parent, NameChange::Put { path: name.as_str().to_owned(), node }));
                }
            }
        }
        Ok(numbers)
    }

    /// Returns the IDs of the unsynced directory changes in `dir`.
    pub(crate) fn names_of(&self, dir: &FileName) -> Result<Vec<u64>, NameError> {
        let id = self.dir_id(Some(dir))?;
        Ok(self.unsure.iter().filter(|u| u.dir == id).map(|u| u.number).collect())
    }

    /// Returns the IDs of the unsynced directory changes in all directories.
    pub(crate) fn all_names(&self) -> Vec<u64> {
        self.unsure.iter().map(|u| u.number).collect()
    }

    /// Makes the given directory changes durable, together with earlier changes to the same files, because a
    /// journaling file system never persists a file's second rename without its first.
    pub(crate) fn synced(&mut self, numbers: &[u64]) {
        let numbers: BTreeSet<u64> = numbers.iter().copied().collect();
        for i in (0..self.unsure.len()).rev() {
            let change = &self.unsure[i];
            if !change.with_earlier && (change.synced || numbers.contains(&change.number)) {
                self.keep_with_earlier(i);
            }
        }
        let first_unsure = self.unsure.iter().position(|u| !u.synced).unwrap_or(self.unsure.len());
        for sure in self.unsure.drain(..first_unsure) {
            apply_name(&mut self.platter, &sure.change);
        }
    }

    fn keep_with_earlier(&mut self, index: usize) {
        (self.unsure[index].synced, self.unsure[index].with_earlier) = (true, true);
        let (before, rest) = self.unsure.split_at_mut(index);
        let change = &rest[0].change;
        for earlier in before {
            let same = earlier.change.node().zip(change.node()).is_some_and(|(a, b)| a.is(b));
            // Earlier changes to the same path become durable too, because a file cannot be created before the
            // previous file at that path is removed.
            earlier.synced |= same || earlier.change.place() == change.place();
        }
    }

    pub(crate) fn list(&self, dir: &FileName) -> Vec<DirEntry> {
        let prefix = format!("{dir}/");
        let inside = self.seen.range(prefix.clone()..).take_while(|(path, _)| path.starts_with(&prefix));
        inside
            .filter(|(path, _)| !path[prefix.len()..].contains('/'))
            .map(|(path, node)| {
                let (is_dir, len) = match node {
                    Node::Dir(_) => (true, 0),
                    Node::File(inode) => (false, inode.borrow().len() as u64),
                };
                DirEntry { name: FileName::new(path.clone()), is_dir, len }
            })
            .collect()
    }

    pub(crate) fn file(&self, name: &FileName) -> Result<Option<InodeRef>, NameError> {
        match self.seen.get(name.as_str()) {
            None => Ok(None),
            Some(Node::File(inode)) => Ok(Some(inode.clone())),
            Some(Node::Dir(_)) => Err(NameError::IsDir),
        }
    }

    /// Returns a file's contents as a reader would see them, or `None` if the file does not exist.
    pub(crate) fn content(&self, name: &str) -> Option<Vec<u8>> {
        match self.seen.get(name) {
            Some(Node::File(inode)) => {
                let inode = inode.borrow();
                let (memory, range) = inode.read(0..inode.len());
                Some(memory[range].to_vec())
            }
            _ => None,
        }
    }

    /// Returns whether `pick` accepts the name of any file.
    pub(crate) fn has_file(&self, pick: impl Fn(&str) -> bool) -> bool {
        self.seen.iter().any(|(name, node)| matches!(node, Node::File(_)) && pick(name))
    }

    /// Returns every file with its current name.
    pub(crate) fn seen_files(&self) -> impl Iterator<Item = (&str, &InodeRef)> {
        self.seen.iter().filter_map(|(name, node)| match node {
            Node::File(inode) => Some((name.as_str(), inode)),
            Node::Dir(_) => None,
        })
    }

    /// Marks the dirty pages of all files as clean and returns their size.
    pub(crate) fn take_dirty_bytes(&self) -> u64 {
        self.seen_files().map(|(_, inode)| inode.borrow_mut().take_dirty_bytes()).sum()
    }

    /// Returns the files that have a durable directory entry and whose names `pick` accepts.
    pub(crate) fn files(&self, pick: impl Fn(&str) -> bool) -> Vec<(String, InodeRef)> {
        let file = |(name, node): (&String, &Node)| match node {
            Node::File(inode) if pick(name) => Some((name.clone(), inode.clone())),
            _ => None,
        };

        let mut durable = self.platter.clone();
        for entry in self.unsure.iter().filter(|entry| entry.synced) {
            apply_name(&mut durable, &entry.change);
        }
        durable.iter().filter_map(file).collect()
    }

    /// Corrupts one page of a file on disk. Returns false if there is no such page.
    pub(crate) fn harm(
        &mut self,
        name: &str,
        page: usize,
        harm: PageCorruption,
        random: &mut Random,
    ) -> bool {
        let files = self.files(|other| kind_of(other) == kind_of(name));
        let Some((_, inode)) = files.iter().find(|(other, _)| other == name) else { return false };
        if !inode.borrow().has_flushed_page(page) {
            return false;
        }
        let mut others = Vec::new();
        for (_, other) in &files {
            // Collect the pages whose data a misdirected write may put in the target page. Skip pages at the same
            // position in their file: a batch does not identify its partition, so the broker could not detect that
            // substitution. Skip corrupted pages too, because they may hold the target page's correct contents.
            let held = other.borrow();
            let pages = held.pages_held().into_iter().filter(|p| *p != page && !held.damaged().contains(p));
            others.extend(pages.map(|p| (other.clone(), p)));
        }
        let other = match others.len() {
            0 => vec![0; BLOCK],
            len => {
                let (file, page) = &others[random.index(len)];
                file.borrow().page(*page)
            }
        };
        inode.borrow_mut().harm(page, harm, other, random);
        self.counters.damaged += 1;
        true
    }

    /// Returns the disk space used by all files that have a directory entry.
    pub(crate) fn used(&self) -> u64 {
        self.used_by(|_| true)
    }

    pub(crate) fn used_by(&self, pick: impl Fn(&str) -> bool) -> u64 {
        let len = |node: &Node| match node {
            Node::Dir(_) => 0,
            Node::File(inode) => inode.borrow().allocated_bytes(0..usize::MAX) as u64,
        };
        self.seen.iter().filter(|(name, _)| pick(name.as_str())).map(|(_, node)| len(node)).sum()
    }

    /// Simulates a power loss. `under_way` holds the writes that were in flight.
    pub(crate) fn crash(&mut self, under_way: Vec<InFlightWrite>, random: &mut Random) {
        self.counters.crashes += 1;
        self.small_files.clear();
        let luck = WriteSurvival::draw(random);
        for (inode, write) in under_way {
            inode.borrow_mut().record_in_flight_write(write);
        }
        for i in (0..self.unsure.len()).rev() {
            let survives = match luck {
                WriteSurvival::AllLost => false,
                WriteSurvival::AllKept => true,
                WriteSurvival::Mixed => random.coin(),
            };
            if survives || self.unsure[i].synced {
                self.keep_with_earlier(i);
            }
        }
        for unsure in std::mem::take(&mut self.unsure) {
            if unsure.synced {
                apply_name(&mut self.platter, &unsure.change);
            } else {
                self.counters.names_lost += 1;
            }
        }
        self.seen = self.platter.clone();
        for node in self.seen.values() {
            // A file with two names is visited twice. The second visit has no effect, because no unflushed writes
            // remain.
            if let Node::File(inode) = node {
                inode.borrow_mut().crash(luck, random, &mut self.counters);
            }
        }
    }
}

fn apply_name(tree: &mut Tree, change: &NameChange) {
    let parent_there = |tree: &Tree, path: &str| match path.rsplit_once('/') {
        None => true,
        Some((dir, _)) => matches!(tree.get(dir), Some(Node::Dir(_))),
    };
    match change {
        NameChange::Put { path, node } => {
            if parent_there(tree, path) {
                // A directory created in place of another starts empty, because the old one must have been removed
                // first.
                if tree.get(path).is_some_and(|before| !before.is(node)) {
                    take_below(tree, path);
                }
                tree.insert(path.clone(), node.clone());
            }
        }
        NameChange::Remove { path } => {
            tree.remove(path);
            take_below(tree, path);
        }
        NameChange::Rename { from, to, node } => {
            // The entries below the old path move too, unless the power loss undid their creation.
            tree.remove(from);
            let below = take_below(tree, from);
            if parent_there(tree, to) {
                tree.insert(to.clone(), node.clone());
                tree.extend(below.into_iter().map(|(rest, node)| (format!("{to}{rest}"), node)));
            }
        }
    }
}

/// Removes all entries below `dir` from the tree, and returns them with paths relative to `dir`.
fn take_below(tree: &mut Tree, dir: &str) -> Vec<(String, Node)> {
    let prefix = format!("{dir}/");
    let paths: Vec<String> = tree
        .range(prefix.clone()..)
        .map(|(p, _)| p)
        .take_while(|p| p.starts_with(&prefix))
        .cloned()
        .collect();
    paths.into_iter().filter_map(|p| tree.remove(&p).map(|node| (p[dir.len()..].to_owned(), node))).collect()
}
