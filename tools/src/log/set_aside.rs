//! `ringlog log set-aside`: lists the records that a broker keeps because they may exist nowhere else.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use server::StoredDirs;
use storage::log::set_aside::{MANIFEST_FILE, SET_ASIDE_DIR, SetAsideManifest};

use super::files::{files, read_small};
use super::lines::LinePrinter;

/// `ringlog log set-aside`
#[derive(clap::Args, Clone, Debug)]
pub(super) struct SetAsideArgs {
    /// Data directories of a running or stopped broker (comma-separated)
    #[arg(required = true, value_delimiter = ',')]
    paths: Vec<PathBuf>,
}

pub(super) fn list<W: Write>(args: &SetAsideArgs, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    StoredDirs::require_all(&args.paths)?;

    let mut entries = Vec::new();
    for path in &args.paths {
        let root = path.join(SET_ASIDE_DIR);
        match fs::read_dir(&root) {
            Err(error) if error.kind() == ErrorKind::NotFound => anyhow::ensure!(
                path.join("node.json").exists(),
                "{} is not an initialized data directory: cannot read node.json",
                path.display()
            ),
            listing => {
                for entry in listing.with_context(|| root.display().to_string())? {
                    entries.push(entry?.path());
                }
            }
        }
    }
    entries.sort();
    entries.iter().try_for_each(|entry| print_entry(entry, out))?;
    Ok(out.line("summary", "", &[("entries", entries.len().into())])?)
}

/// Returns the manifest of an entry, if it has a valid one.
pub(super) fn read_manifest(entry: &Path) -> Option<SetAsideManifest> {
    SetAsideManifest::decode(&read_small(&entry.join(MANIFEST_FILE)).ok()?)
}

fn print_entry<W: Write>(entry: &Path, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    let mut fields: Vec<(&str, serde_json::Value)> = Vec::new();
    if let Some(manifest) = read_manifest(entry) {
        fields.extend([
            ("reason", manifest.reason.name().into()),
            ("topic", manifest.topic.into()),
            ("topicId", manifest.key.topic.to_string().into()),
            ("partition", manifest.key.index.into()),
            ("firstOffset", manifest.first.0.into()),
        ]);
        if manifest.first < manifest.end {
            fields.push(("lastOffset", (manifest.end.0 - 1).into()));
        }
    }
    let bytes: u64 = files(entry)?.iter().filter_map(|file| Some(fs::metadata(file).ok()?.len())).sum();
    fields.extend([("bytes", bytes.into()), ("path", entry.display().to_string().into())]);
    Ok(out.line("set-aside", "", &fields)?)
}
