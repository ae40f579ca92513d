//! Manages the folder of a report. A command moves earlier results aside, and never overwrites the user's files.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use anyhow::Context;
use text::exit::UsageError;
use text::{default_dirs, terminal};

/// The name of a file that lists the files that runs may write. It lets a command be repeated in a folder where an
/// earlier run left logs but no report.
const MANIFEST: &str = ".ringlog-files";

/// Holds the files of a report while they are written. It is discarded after a crash.
const STAGING: &str = ".ringlog-staging";

/// Holds the files of a complete report that have not yet been moved into place.
const COMMITTED: &str = ".ringlog-committed";

/// The subdirectory for the results of an earlier command. Further ones get a number, as in `earlier.2`.
const EARLIER: &str = "earlier";

/// Text near the start of every JSON document of a report.
const JSON_SIGNATURE: &str = "\"schema_version\"";

/// The names of a report's pages and documents, each with text that every release writes near the start and that
/// identifies the file as Ringlog's.
const SIGNATURES: [(&str, &str); 5] = [
    ("index.html", "content=\"default-src 'none'; style-src 'unsafe-inline'"),
    ("report.json", JSON_SIGNATURE),
    ("curve.json", JSON_SIGNATURE),
    ("comparison.json", JSON_SIGNATURE),
    ("versus.json", JSON_SIGNATURE),
];

const SIGNATURE_WITHIN_BYTES: u64 = 1024;

/// Creates the folder given with `--out`, or else a new one that is named after `default_name`.
pub fn create(out: Option<&Path>, default_name: &str) -> anyhow::Result<PathBuf> {
    let Some(dir) = out else {
        let dir = default_dirs::report(default_name);
        return default_dirs::create_unique_dir(&dir)
            .with_context(|| format!("cannot create {}", dir.display()));
    };
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    check_documents(dir).map_err(UsageError::because)?;
    Ok(dir.to_path_buf())
}

/// Reserves `dir` for one benchmark until the returned file is closed.
pub fn lock(dir: &Path) -> anyhow::Result<File> {
    let folder = File::open(dir).with_context(|| format!("cannot open {}", dir.display()))?;
    // Ignore other errors, which mean that the file system cannot lock directories.
    if let Err(TryLockError::WouldBlock) = folder.try_lock() {
        let advice = "choose another folder with --out";
        anyhow::bail!(UsageError::new(format!(
            "another benchmark is writing to {}; {advice}",
            dir.display()
        )));
    }
    Ok(folder)
}

/// Moves `files`, which are below `dir`, to a new subdirectory. They keep their layout, so their links still work.
pub fn move_aside(dir: &Path, files: &[PathBuf]) -> anyhow::Result<()> {
    if files.is_empty() {
        return Ok(());
    }

    let target = default_dirs::create_unique_dir(&dir.join(EARLIER))
        .with_context(|| format!("cannot create a directory in {}", dir.display()))?;
    for from in files {
        let to = target.join(from.strip_prefix(dir)?);
        fs::create_dir_all(to.parent().unwrap_or(&target))
            .and_then(|()| fs::rename(from, &to))
            .with_context(|| format!("cannot move {} to {}", from.display(), to.display()))?;
    }

    terminal::note(&format!("note    earlier results were moved to {}", target.display()));
    Ok(())
}

/// Returns whether `dir` has a name that [`move_aside`] chooses. Its results do not belong to those beside it.
pub fn is_moved_aside(dir: &Path) -> bool {
    let is_number = |text: &OsStr| text.as_encoded_bytes().iter().all(u8::is_ascii_digit);
    dir.file_stem().is_some_and(|stem| stem == EARLIER) && dir.extension().is_none_or(is_number)
}

/// Replaces a file in one step, so that a killed process leaves either the old or the new content.
pub fn write_atomically(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let temporary = path.with_added_extension("ringlog-tmp");
    fs::write(&temporary, content).and_then(|()| fs::rename(&temporary, path)).inspect_err(|_| {
        let _ = fs::remove_file(&temporary);
    })
}

/// Replaces several files of `dir` together. `write` creates them in the directory that it is given.
///
/// If the process is killed, every file is complete, and [`current`] yields either all old or all new files. Nothing is
/// flushed, because that would disturb a broker on the same disk.
pub fn publish(dir: &Path, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    move_committed_files(dir)?;
    let staging = dir.join(STAGING);
    let _ = fs::remove_dir_all(&staging);
    fs::create_dir(&staging)?;
    write(&staging).inspect_err(|_| {
        let _ = fs::remove_dir_all(&staging);
    })?;
    fs::rename(&staging, dir.join(COMMITTED))?;
    move_committed_files(dir)
}

/// Completes a [`publish`] that was interrupted after its commit point.
pub fn move_committed_files(dir: &Path) -> io::Result<()> {
    let committed = dir.join(COMMITTED);
    if !committed.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
        return Ok(());
    }
    for file in fs::read_dir(&committed)?.collect::<io::Result<Vec<_>>>()? {
        fs::rename(file.path(), dir.join(file.file_name()))?;
    }
    fs::remove_dir(committed)
}

/// The path of the latest version of a file that [`publish`] wrote.
pub fn current(dir: &Path, name: &str) -> PathBuf {
    Some(dir.join(COMMITTED).join(name)).filter(|path| path.exists()).unwrap_or_else(|| dir.join(name))
}

/// Returns whether `dir` has a page or JSON document called `name` that Ringlog wrote.
pub fn has_document(dir: &Path, name: &str) -> bool {
    let signature = SIGNATURES.iter().find(|entry| entry.0 == name).map_or(JSON_SIGNATURE, |entry| entry.1);
    has_signature(&dir.join(name), signature) == Some(true)
}

/// Fails if `dir` contains a file that has the name of a report's page or document but was not written by Ringlog.
pub fn check_documents(dir: &Path) -> io::Result<()> {
    let foreign = SIGNATURES.iter().find(|(name, text)| has_signature(&dir.join(name), text) == Some(false));
    foreign.map_or(Ok(()), |(name, _)| Err(would_overwrite(&dir.join(name))))
}

/// Fails if the JSON document at `path` was not written by Ringlog.
pub fn check_json(path: &Path) -> io::Result<()> {
    if has_signature(path, JSON_SIGNATURE) == Some(false) { Err(would_overwrite(path)) } else { Ok(()) }
}

/// Reserves `name` in the manifest and returns its path. It is meant for logs and other files whose content does not
/// identify them as Ringlog's. Fails if the file exists, unless the manifest already lists it or `dir` holds a report
/// from a release that wrote no manifest.
pub fn claim(dir: &Path, name: &str) -> io::Result<PathBuf> {
    let path = dir.join(name);
    let manifest = fs::read_to_string(dir.join(MANIFEST)).ok();
    let holds_report =
        || SIGNATURES.iter().any(|(name, text)| has_signature(&dir.join(name), text) == Some(true));
    match manifest {
        Some(names) if names.lines().any(|claimed| claimed == name) => {}
        None if holds_report() => {}
        _ if path.exists() => return Err(would_overwrite(&path)),
        names => fs::write(dir.join(MANIFEST), format!("{}{name}\n", names.unwrap_or_default()))?,
    }
    Ok(path)
}

/// Returns whether a run has reserved `name` with [`claim`], or `None` if `dir` has no manifest.
pub fn is_claimed(dir: &Path, name: &str) -> Option<bool> {
    Some(fs::read_to_string(dir.join(MANIFEST)).ok()?.lines().any(|claimed| claimed == name))
}

/// Returns whether `signature` appears near the start of the file, or `None` if the file is missing or empty.
/// Redirecting `--json` output in the shell creates an empty file before the run starts.
pub fn has_signature(path: &Path, signature: &str) -> Option<bool> {
    let mut start = Vec::new();
    File::open(path).ok()?.take(SIGNATURE_WITHIN_BYTES).read_to_end(&mut start).ok()?;
    (!start.is_empty()).then(|| String::from_utf8_lossy(&start).contains(signature))
}

fn would_overwrite(path: &Path) -> io::Error {
    let advice =
        "is not part of a Ringlog report and would be overwritten: move it, or choose another folder";
    io::Error::new(io::ErrorKind::AlreadyExists, format!("{} {advice}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_update_never_mixes_two_reports() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        let write = |to: &Path, text| ["a", "b"].iter().try_for_each(|name| fs::write(to.join(name), text));
        let read = || ["a", "b"].map(|name| fs::read_to_string(current(dir, name)).unwrap());
        publish(dir, |to| write(to, "1")).unwrap();
        publish(dir, |to| fs::write(to.join("a"), "2").and(Err(io::ErrorKind::StorageFull.into())))
            .unwrap_err();
        assert_eq!(read(), ["1", "1"]);

        // Replace `b` with a directory, so that the update fails after its commit point.
        fs::remove_file(dir.join("b")).and_then(|()| fs::create_dir(dir.join("b"))).unwrap();
        publish(dir, |to| write(to, "3")).unwrap_err();
        assert_eq!(read(), ["3", "3"]);

        fs::remove_dir(dir.join("b")).unwrap();
        publish(dir, |to| write(to, "4")).unwrap();
        assert_eq!(read(), ["4", "4"]);
        assert_eq!(fs::read_dir(dir).unwrap().count(), 2);
    }

    #[test]
    fn a_log_is_replaced_only_if_an_earlier_run_wrote_it() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(claim(dir.path(), "broker.log").unwrap(), "ours").unwrap();
        fs::write(dir.path().join("report.json"), "{\"schema_version\": 1}").unwrap();
        fs::write(dir.path().join("perf.data"), "the user's").unwrap();
        assert!(claim(dir.path(), "broker.log").is_ok());
        assert!(claim(dir.path(), "perf.data").is_err());
        fs::remove_file(dir.path().join(MANIFEST)).unwrap();
        assert!(claim(dir.path(), "broker.log").is_ok(), "the report of an earlier release");
    }
}
