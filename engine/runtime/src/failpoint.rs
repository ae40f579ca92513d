//! Crash injection: kills the process at a chosen I/O step, as an external SIGKILL would.
//!
//! A step is an operation on a kind of file, such as `write journal` or `rename cleaned`. Every disk operation passes
//! through this module, so a test that iterates over all steps (`tools/tests/faults/crash_points`) crashes at every
//! point where data or directory entries change. The module compiles to nothing unless both the `fault-points` feature
//! and debug assertions are enabled.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `FAILPOINT` | Where to crash: `before write journal`, `inside replace swap`, `after rename cleaned` |
//! | `FAILPOINT_HIT` | Crash on the nth hit (default 1) |
//! | `FAILPOINT_WHILE` | A path; hits count only while this file exists |
//! | `FAILPOINT_TRACE` | A file to which the name of each step is appended once |

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};

use base::io::{DiskOp, FileName};

/// Whether failpoints are enabled in this build.
const COMPILED: bool = cfg!(all(feature = "fault-points", debug_assertions));

/// The point within an operation at which a failpoint fires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// The operation has not started.
    Before,
    /// The temporary file is written, but has not replaced the target yet.
    Inside,
    /// The operation has completed, but the caller has not seen the result.
    After,
}

/// An I/O step at which a crash can be injected: an operation on a kind of file, such as `write journal`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step {
    op: DiskOp,
    what: &'static str,
}

impl Step {
    /// Returns the step for `op` on `file`.
    pub(crate) fn of(op: DiskOp, file: &FileName) -> Step {
        Step { op, what: if COMPILED { kind(file) } else { "" } }
    }

    /// Like [`Step::of`], for a rename. If the source is a segment, the step is named after the target's kind of
    /// file, which is more specific.
    pub(crate) fn renames(from: &FileName, to: &FileName) -> Step {
        let step = Step::of(DiskOp::Rename, from);
        if step.what == "log" { Step::of(DiskOp::Rename, to) } else { step }
    }

    /// Kills the process if this is the configured failpoint.
    pub(crate) fn reached(self, moment: Moment) {
        if COMPILED && let Some(wanted) = &*WANTED {
            wanted.reached(&format!("{moment:?} {:?} {}", self.op, self.what).to_lowercase());
        }
    }
}

struct FailpointConfig {
    step: String,
    hit: u64,
    only_while: Option<PathBuf>,
    trace: Option<PathBuf>,
    hits: AtomicU64,
    seen: Mutex<BTreeSet<String>>,
}

static WANTED: LazyLock<Option<FailpointConfig>> = LazyLock::new(|| {
    let text = |name: &str| std::env::var(name).ok();
    let (step, trace) = (text("FAILPOINT"), text("FAILPOINT_TRACE"));
    if step.is_none() && trace.is_none() {
        return None;
    }
    Some(FailpointConfig {
        step: step.unwrap_or_default(),
        hit: text("FAILPOINT_HIT").map_or(1, |hit| hit.parse().expect("FAILPOINT_HIT is a number")),
        only_while: text("FAILPOINT_WHILE").map(PathBuf::from),
        trace: trace.map(PathBuf::from),
        hits: AtomicU64::new(0),
        seen: Mutex::default(),
    })
});

impl FailpointConfig {
    fn reached(&self, step: &str) {
        if self.only_while.as_ref().is_some_and(|file| !file.exists()) {
            return;
        }
        if let Some(trace) = &self.trace
            && self.seen.lock().expect("the lock is never poisoned").insert(step.to_owned())
        {
            let mut out = OpenOptions::new()
                .create(true)
                .append(true)
                .open(trace)
                .expect("failed to open the failpoint trace file");
            // Use a single write, because other threads append to the same file.
            out.write_all(format!("{step}\n").as_bytes()).expect("traced");
        }
        if step == self.step && self.hits.fetch_add(1, Ordering::Relaxed) + 1 == self.hit {
            let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
        }
    }
}

/// Classifies a file by its name.
fn kind(file: &FileName) -> &'static str {
    const STARTS: [(&str, &str); 7] = [
        ("dead-", "dead"),
        ("journal-", "journal"),
        ("damaged-", "damaged"),
        ("checkpoint-", "checkpoint"),
        ("map-", "map"),
        ("snapshot", "metadata-snapshot"),
        // A partition's small files, before they are renamed into place.
        ("tmp-", "unnamed"),
    ];
    const ENDS: [(&str, &str); 6] = [
        (".cleaned", "cleaned"),
        (".deleted", "deleted"),
        (".log", "log"),
        (".timeindex", "timeindex"),
        (".index", "index"),
        (".snapshot", "snapshot"),
    ];
    const WHOLE: [(&str, &str); 8] = [
        ("start-counter", "start-counter"),
        ("manifest", "manifest"),
        ("clock", "clock"),
        ("ballast", "ballast"),
        ("swap", "swap"),
        ("scrub", "scrub"),
        ("leader-epoch-checkpoint", "leader-epochs"),
        ("partition.metadata", "partition-metadata"),
    ];
    let (path, base) = (file.as_str(), file.base());
    let found = WHOLE.iter().find(|(name, _)| base == *name);
    let found = found.or_else(|| ENDS.iter().find(|(end, _)| base.ends_with(end)));
    let found = found.or_else(|| STARTS.iter().find(|(start, _)| base.starts_with(start)));
    match (found, path.split('/').next(), path.matches('/').count()) {
        (Some((_, kind)), _, _) => kind,
        (None, Some("meta"), 0) => "metadata-dir",
        (None, Some("meta"), _) => "metadata",
        (None, Some("inventory"), _) => "inventory",
        (None, Some("set-aside"), _) => "set-aside",
        (None, Some("cores"), _) => "core-dir",
        (None, Some("topics"), 1) => "topic-dir",
        (None, Some("topics"), _) => "partition-dir",
        _ => "data-dir",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_classified_by_name() {
        let of = |name: &str| kind(&FileName::new(name));
        assert_eq!(of("cores/0/journal-00000001"), "journal");
        assert_eq!(of("cores/0/checkpoint-1"), "checkpoint");
        assert_eq!(of("topics/5f0c/0/00000000000000000000.index"), "index");
        assert_eq!(of("topics/5f0c/0/00000000000000000000.timeindex"), "timeindex");
        assert_eq!(of("topics/5f0c/0/00000000000000000000.index.cleaned"), "cleaned");
        assert_eq!(of("topics/5f0c/0/leader-epoch-checkpoint"), "leader-epochs");
        assert_eq!([of("topics/5f0c/0"), of("topics/5f0c")], ["partition-dir", "topic-dir"]);
        assert_eq!([of("meta"), of("meta/log-00000000000000000001")], ["metadata-dir", "metadata"]);
    }
}
