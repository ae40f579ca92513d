//! Derives the possible operator mistakes from the files on disk, so that a new kind of file is covered without a new
//! test.

use std::collections::{BTreeMap, BTreeSet};

use super::deployment::{AFFECTED, Deployment, directory_id};
use super::history::History;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    Remove,
    /// Truncates a file to half of its used bytes, like an interrupted copy.
    Shorten,
    Empty,
    RestoreOlder,
}

#[derive(Debug)]
pub(super) struct Mistake {
    pub(super) action: Action,
    pub(super) disk: usize,
    /// The affected files or directories, all of one kind. If the list is empty, the mistake applies to the whole
    /// disk.
    pub(super) paths: Vec<String>,
    /// The kind of the affected files: their path without numbers, and with the topic's name in place of its ID.
    pub(super) kind: String,
}

fn kind_of(path: &str, history: &History) -> String {
    let named = history.topics.iter().fold(path.to_owned(), |path, (id, name)| path.replace(id, name));
    named.replace(|c: char| c.is_ascii_digit(), "")
}

pub(super) fn enumerate(history: &History) -> Vec<Mistake> {
    let mut mistakes = Vec::new();
    for (disk, current) in history.current.disks[AFFECTED].iter().enumerate() {
        let older = &history.older.disks[AFFECTED][disk];
        let mut kinds: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for file in current.file_names() {
            for path in file.match_indices('/').map(|(end, _)| &file[..end]).chain([file]) {
                kinds.entry(kind_of(path, history)).or_default().insert(path);
            }
        }
        for action in [Action::Remove, Action::RestoreOlder] {
            mistakes.push(Mistake { action, disk, paths: Vec::new(), kind: "disk".to_owned() });
        }
        for (kind, paths) in kinds {
            for action in [Action::Remove, Action::Shorten, Action::Empty, Action::RestoreOlder] {
                let applies = |path: &&&str| match (action, current.content(path)) {
                    (Action::Remove, _) | (Action::RestoreOlder, None) => true,
                    (Action::RestoreOlder, Some(bytes)) => {
                        older.content(path).is_some_and(|older| older != bytes)
                    }
                    (Action::Shorten | Action::Empty, bytes) => bytes.is_some_and(|bytes| !bytes.is_empty()),
                };
                let paths: Vec<String> = paths.iter().filter(applies).map(ToString::to_string).collect();
                // Also test these files one at a time, because each has a distinct role, such as the newer checkpoint
                // or the active segment.
                let is_individual =
                    (kind.starts_with("cores/") || kind.ends_with(".log")) && action != Action::Empty;
                let mut selections: BTreeSet<Vec<String>> =
                    paths.iter().filter(|_| is_individual).map(|path| vec![path.clone()]).collect();
                selections.extend((!paths.is_empty()).then_some(paths));
                mistakes.extend(selections.into_iter().map(|paths| Mistake {
                    action,
                    disk,
                    paths,
                    kind: kind.clone(),
                }));
            }
        }
    }
    mistakes
}

impl Mistake {
    pub(super) fn make(&self, deployment: &mut Deployment, history: &History) {
        let (disk, older) = (deployment.disk(self.disk), &history.older.disks[AFFECTED][self.disk]);
        match (self.action, self.paths.is_empty()) {
            (Action::Remove, true) => {
                disk.swap_in_empty_disk();
                if self.disk == 0 && history.layout.disks == 1 {
                    deployment.cluster.give_directory(AFFECTED);
                }
            }
            (_, true) => disk.restore_disk(older),
            _ => {}
        }
        for path in &self.paths {
            match self.action {
                Action::Remove => disk.remove_file(path),
                Action::Shorten => disk.edit_file(path, |bytes| {
                    bytes.truncate(last_nonzero(bytes).unwrap_or(bytes.len()) / 2);
                }),
                Action::Empty => disk.edit_file(path, Vec::clear),
                Action::RestoreOlder => disk.restore_path(older, path),
            }
        }
    }

    pub(super) fn undo(&self, deployment: &mut Deployment, history: &History) {
        let (disk, original) = (deployment.disk(self.disk), &history.current.disks[AFFECTED][self.disk]);
        if self.paths.is_empty() {
            disk.restore_disk(original);
            deployment.cluster.directories[AFFECTED] = Some(directory_id(AFFECTED));
        }
        self.paths.iter().for_each(|path| disk.restore_path(original, path));
    }

    /// The names and contents of the files that [`Mistake::undo`] would replace.
    pub(super) fn files(&self, deployment: &Deployment) -> Vec<(String, Option<Vec<u8>>)> {
        let disk = deployment.disk(self.disk).snapshot_disk();
        let is_affected =
            |name: &&str| self.paths.is_empty() || self.paths.iter().any(|path| name.starts_with(path));
        disk.file_names().filter(is_affected).map(|name| (name.to_owned(), disk.content(name))).collect()
    }

    /// Whether a message points the operator to the affected files or their directory.
    pub(super) fn is_named_in(&self, message: &str) -> bool {
        let is_named =
            |path: &String| message.contains(path.rsplit_once('/').map_or(path.as_str(), |(dir, _)| dir));
        self.paths.iter().any(is_named) || (self.paths.is_empty() && message.contains("director"))
    }
}

/// Compares whole blocks first, because unoptimised code is slow to scan the zeros of a preallocated file.
fn last_nonzero(bytes: &[u8]) -> Option<usize> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let block = bytes.chunks(ZEROS.len()).rposition(|block| block != &ZEROS[..block.len()])?;
    bytes[..bytes.len().min((block + 1) * ZEROS.len())].iter().rposition(|byte| *byte != 0)
}
