//! Finds the reports below a directory. Only their JSON documents are read, one at a time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use serde::Serialize;

use super::entry::{IndexEntry, ReportKind};
use crate::compare::saved_sweep;
use crate::compare::trend::history::read_report;
use crate::{curve, folder, saved};

/// The maximum number of reports, which keeps the page below about 25 MB.
const ENTRIES_MAX: usize = 20_000;

/// Ends the search if a symbolic link leads into a large unrelated tree.
const DIRECTORIES_MAX: usize = 200_000;

const DOCUMENT_BYTES_MAX: u64 = 64 << 20;

const DOCUMENTS: [(&str, ReportKind); 5] = [
    ("report.json", ReportKind::Run),
    ("curve.json", ReportKind::Curve),
    ("comparison.json", ReportKind::Comparison),
    ("sweep.json", ReportKind::Sweep),
    ("versus.json", ReportKind::Versus),
];

/// The reports below one directory.
#[derive(Debug, Serialize)]
pub struct RunIndex {
    schema_version: u32,
    kind: &'static str,
    /// The canonical path of the directory.
    #[serde(skip)]
    pub root: PathBuf,
    /// Newest first. Unreadable reports come before all others.
    pub entries: Vec<IndexEntry>,
    /// The directories that could not be listed.
    pub warnings: Vec<String>,
}

impl RunIndex {
    /// Reads all reports below `dir`, following symbolic links.
    ///
    /// # Errors
    /// `dir` cannot be listed, or has no report or too many.
    pub fn read(dir: &Path) -> anyhow::Result<RunIndex> {
        let root = fs::read_dir(dir).and_then(|_| dir.canonicalize());
        let root = root.with_context(|| format!("cannot list {}", dir.display()))?;
        let mut queue = VecDeque::from([root.clone()]);
        let mut index =
            RunIndex { schema_version: 1, kind: "index", root, entries: Vec::new(), warnings: Vec::new() };
        // Treat the root's ancestors as visited, or a symbolic link to one of them would add reports from outside the
        // root.
        let mut seen: BTreeSet<_> = index.root.ancestors().skip(1).filter_map(inode).collect();
        while let Some(next) = queue.pop_front() {
            if inode(&next).is_some_and(|inode| !seen.insert(inode)) {
                continue;
            }
            index.add_reports(&next);
            if let Err(error) = enqueue_children(&next, &mut queue) {
                index.warnings.push(format!("cannot list {}: {error}", index.relative(&next)));
            }
            ensure!(
                index.entries.len() <= ENTRIES_MAX && seen.len() <= DIRECTORIES_MAX,
                "{} contains more than {ENTRIES_MAX} reports or {DIRECTORIES_MAX} directories; index a subdirectory",
                dir.display()
            );
        }
        ensure!(!index.entries.is_empty(), "no report was found in {} or its subdirectories", dir.display());
        index.link_nested_runs();
        index
            .entries
            .sort_by_cached_key(|entry| (entry.readable, Reverse(entry.started_unix_ms), entry.path.clone()));
        Ok(index)
    }

    fn relative(&self, dir: &Path) -> String {
        let path = dir.strip_prefix(&self.root).unwrap_or(dir).display().to_string();
        if path.is_empty() { ".".to_owned() } else { path }
    }

    fn add_reports(&mut self, dir: &Path) {
        let found = DOCUMENTS.into_iter().filter_map(|(name, kind)| {
            let file = folder::current(dir, name);
            Some((file.symlink_metadata().ok()?.modified().ok(), file, kind))
        });
        // Sort the documents newest first. If a directory holds several kinds of report, its `index.html` belongs to
        // the newest.
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|(modified, ..)| Reverse(*modified));
        let mut page = Some(folder::current(dir, "index.html")).filter(|page| page.is_file());
        for (_, file, kind) in found {
            let entry = summarize(dir, &file, kind).unwrap_or_else(|error| {
                IndexEntry::unreadable(kind, format!("{error:#}").replace(&format!("{}/", dir.display()), ""))
            });
            self.entries.push(IndexEntry {
                path: self.relative(dir),
                link: page.take().unwrap_or(file),
                ..entry
            });
        }
    }

    /// Marks the runs that belong to another report, and gives each comparison or sweep the workload name and start
    /// time of its runs.
    fn link_nested_runs(&mut self) {
        let dir = |entry: &IndexEntry| self.root.join(&entry.path);
        let (runs, parents): (Vec<_>, Vec<_>) =
            self.entries.iter_mut().partition(|entry| entry.kind == ReportKind::Run);
        let mut parents: BTreeMap<_, _> = parents.into_iter().map(|entry| (dir(entry), entry)).collect();
        for run in runs {
            let path = dir(run);
            let nearest = path.ancestors().skip(1).find(|path| parents.contains_key(*path));
            let Some(parent) = nearest.and_then(|path| parents.get_mut(path)) else { continue };
            run.nested = true;
            if let Some((_, badge)) = parent.rate_badges.iter().find(|(name, _)| path.ends_with(name)) {
                run.badges.push(*badge);
            }
            if matches!(parent.kind, ReportKind::Comparison | ReportKind::Sweep) && run.readable {
                parent.workload.clone_from(&run.workload);
                parent.started_unix_ms = parent.started_unix_ms.into_iter().chain(run.started_unix_ms).min();
            }
        }
    }
}

fn inode(dir: &Path) -> Option<(u64, u64)> {
    dir.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()))
}

/// Queues the subdirectories of `dir`. Symbolic links go last, so that a run is listed under its own name rather than
/// under one such as `latest`.
fn enqueue_children(dir: &Path, queue: &mut VecDeque<PathBuf>) -> std::io::Result<()> {
    for child in fs::read_dir(dir)? {
        let child = child?;
        let (kind, path) = (child.file_type()?, child.path());
        // Skip `.ringlog-` directories, which hold reports that are still being written.
        if kind.is_dir() && !child.file_name().as_encoded_bytes().starts_with(b".ringlog-") {
            queue.push_front(path);
        } else if kind.is_symlink() && path.is_dir() {
            queue.push_back(path);
        }
    }
    Ok(())
}

fn summarize(dir: &Path, file: &Path, kind: ReportKind) -> anyhow::Result<IndexEntry> {
    // Accept only regular files, because opening a named pipe would block.
    ensure!(
        file.metadata().is_ok_and(|metadata| metadata.is_file() && metadata.len() <= DOCUMENT_BYTES_MAX),
        "{} is not a regular file of at most {DOCUMENT_BYTES_MAX} bytes",
        file.display()
    );
    Ok(match kind {
        ReportKind::Run => IndexEntry::of_run(&read_report(file)?),
        ReportKind::Curve | ReportKind::Search => IndexEntry::of_curve(&curve::read(dir)?),
        ReportKind::Sweep => {
            IndexEntry::of_sweep(&saved_sweep::read(dir).context("sweep.json is not a valid sweep")?)
        }
        ReportKind::Versus => IndexEntry::of_versus(&saved::read_versus(dir)?),
        ReportKind::Comparison => IndexEntry::of_comparison(&saved::read_comparison(file)?),
    })
}
