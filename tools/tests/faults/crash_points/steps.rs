//! The table of I/O steps at which the broker is killed, and the phases in which each is tested.

use std::collections::BTreeSet;
use std::fmt;

use super::sample::Sample;

/// The activity of the broker while the failpoint is armed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// The broker starts on an empty directory and serves its first requests.
    First,
    /// Clients produce, commit offsets, and create and delete topics.
    Load,
    /// Like `Load`, with a nearly full metadata log.
    Full,
    /// The broker recovers from a kill.
    Start,
    /// The broker recovers from a kill that interrupted the installation of a compacted segment.
    Swap,
    /// The broker shuts down.
    Stop,
    /// The broker recovers a directory that has a half-deleted file, and checkpoint files that are much longer than
    /// their current contents.
    Leftovers,
    /// The broker recovers with fewer cores.
    Shrink,
    /// The broker recovers a partition that its metadata does not know, and sets it aside.
    Stray,
    /// The broker deletes a topic with a segment that is too large to remove at once.
    Delete,
    /// The broker copies deferred records from journal files to segments, after the maps of those journal files were
    /// lost. The `backlog` tests run these cases, because they need a slow disk.
    Backfill,
}
use Phase::{Backfill, Delete, First, Full, Leftovers, Load, Shrink, Start, Stop, Stray, Swap};

/// One crash point to test.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub(crate) phase: Phase,
    /// The step's name in `runtime::failpoint`.
    pub(crate) step: String,
    /// The occurrence of the step at which the broker dies, starting at 1.
    pub(crate) hit: u64,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {} ({})", self.phase, self.step, self.hit)
    }
}

/// The I/O steps that modify the disk. Each entry lists the phases in which the step occurs, and for each phase the
/// highest occurrence of the step at which a case may crash.
#[rustfmt::skip]
const STEPS: &[(&str, &[(Phase, u64)])] = &[
    ("makedir core-dir", &[(First, 2)]),
    ("makedir metadata-dir", &[(First, 1)]),
    ("makedir partition-dir", &[(Load, 3)]),
    ("syncdir core-dir", &[(First, 2), (Load, 2), (Start, 1)]),
    ("syncdir metadata-dir", &[(First, 1), (Full, 1)]),
    ("syncdir partition-dir", &[(Load, 3)]),
    ("syncdir topic-dir", &[(Load, 1)]),
    ("syncdir data-dir", &[(Stop, 1)]),
    ("open journal", &[(First, 2)]),
    ("allocate journal", &[(First, 2)]),
    ("write journal", &[(First, 1), (Load, 60)]),
    ("flush journal", &[(First, 1), (Load, 60)]),
    // A clean shutdown removes the journal files of relaxed topics.
    ("remove journal", &[(Stop, 2)]),
    ("replace map", &[(Backfill, 1)]),
    ("rename map", &[(Backfill, 1)]),
    ("open checkpoint", &[(First, 2)]),
    ("write checkpoint", &[(Load, 3), (Start, 2), (Stop, 2)]),
    ("flush checkpoint", &[(Load, 3), (Start, 2), (Stop, 2)]),
    ("truncate checkpoint", &[(Leftovers, 1)]),
    ("makedir inventory", &[(First, 1)]),
    ("syncdir inventory", &[(First, 1)]),
    ("write inventory", &[(First, 1), (Load, 3)]),
    ("flush inventory", &[(Start, 1)]),
    ("remove inventory", &[(Shrink, 1)]),
    ("remove core-dir", &[(Shrink, 1)]),
    ("replace start-counter", &[(First, 1), (Load, 2)]),
    ("makedir set-aside", &[(Stray, 1)]),
    ("replace manifest", &[(Stray, 1)]),
    ("rename partition-dir", &[(Load, 2), (Stray, 1), (Delete, 1)]),
    ("syncdir set-aside", &[(Stray, 1)]),
    ("open log", &[(Load, 6), (Start, 2)]),
    ("allocate log", &[(Load, 6)]),
    ("write log", &[(Load, 40), (Start, 4)]),
    ("flush log", &[(Load, 8), (Start, 1), (Stop, 2)]),
    ("truncate log", &[(Load, 3), (Stop, 3), (Delete, 1)]),
    ("open index", &[(Load, 2)]),
    ("write index", &[(Load, 2), (Stop, 1)]),
    ("truncate index", &[(Load, 2)]),
    ("flush index", &[(Load, 2)]),
    ("rename index", &[(Load, 2)]),
    ("remove index", &[(Load, 2)]),
    ("open timeindex", &[(Load, 1)]),
    ("write timeindex", &[(Stop, 1)]),
    ("truncate timeindex", &[(Load, 1)]),
    ("flush timeindex", &[(Load, 1)]),
    ("rename timeindex", &[(Load, 1)]),
    ("remove timeindex", &[(Load, 1)]),
    ("write snapshot", &[(Load, 3)]),
    ("truncate snapshot", &[(Load, 3)]),
    ("flush snapshot", &[(Load, 3)]),
    ("rename snapshot", &[(Load, 3)]),
    ("remove snapshot", &[(Load, 2)]),
    ("write unnamed", &[(Stop, 4)]),
    ("rename unnamed", &[(Stop, 4)]),
    ("remove partition-dir", &[(Load, 2)]),
    ("remove topic-dir", &[(Load, 1)]),
    ("open cleaned", &[(Load, 2)]),
    ("write cleaned", &[(Load, 3)]),
    ("truncate cleaned", &[(Load, 2)]),
    ("flush cleaned", &[(Load, 3)]),
    ("rename deleted", &[(Load, 1)]),
    ("rename cleaned", &[(Load, 4)]),
    ("remove cleaned", &[(Load, 1)]),
    ("remove deleted", &[(Swap, 1)]),
    ("replace swap", &[(Load, 4)]),
    ("remove swap", &[(Load, 2)]),
    ("open metadata", &[(First, 1), (Full, 1)]),
    ("write metadata", &[(First, 1), (Load, 4), (Start, 1)]),
    ("flush metadata", &[(First, 1), (Load, 4), (Start, 1)]),
    ("remove metadata", &[(Full, 1)]),
    ("replace metadata-snapshot", &[(Full, 1)]),
    ("open ballast", &[(First, 1)]),
    ("allocate ballast", &[(First, 1)]),
    ("replace clock", &[(First, 1)]),
    ("rename dead", &[(Load, 6)]),
    ("truncate dead", &[(Leftovers, 1)]),
    ("remove dead", &[(Load, 3), (Leftovers, 1)]),
    ("replace scrub", &[(Stop, 1)]),
    // This step writes the list of relaxed topics.
    ("replace metadata", &[(First, 1)]),
];

/// The steps that do not modify the disk.
const READS: [&str; 3] = ["read", "list", "open"];

/// Returns all crash points.
pub(crate) fn cases() -> Vec<Case> {
    sampled_cases(Sample::All)
}

/// Returns the crash points of a sample. A numbered sample has one moment of each step in each of its phases.
pub(super) fn sampled_cases(sample: Sample) -> Vec<Case> {
    let mut cases = Vec::new();
    let mut random = 0x2545_f491_4f6c_dd1d_u64;

    for (step, phases) in STEPS {
        assert!(!phases.is_empty(), "no case crashes at `{step}`");
        for &(phase, hits) in *phases {
            let (moments, mut candidates) = (moments(step), Vec::new());
            for moment in moments {
                // Use xorshift to pick an occurrence that varies between cases but is the same in every run.
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                candidates.push(Case { phase, step: format!("{moment} {step}"), hit: 1 + random % hits });
            }

            let offset = cases.len();
            cases.extend(sample.draw(candidates, moments.len(), offset));
        }
    }
    cases
}

/// Returns when to crash relative to an I/O step: before, inside or after it. Crashing after a step usually equals
/// crashing before the same task's next step, so by default "after" is tested only if other code relies on the step
/// immediately. `EVERY_DEATH=1` tests "after" for all steps.
fn moments(step: &str) -> &'static [&'static str] {
    let (action, _) = step.split_once(' ').expect("an action and a file");
    match action {
        "replace" => &["before", "inside", "after"],
        "flush" | "rename" | "remove" => &["before", "after"],
        _ if std::env::var_os("EVERY_DEATH").is_some() => &["before", "after"],
        _ => &["before"],
    }
}

/// Returns whether a step is in the table or is read-only.
pub(crate) fn knows(step: &str) -> bool {
    let (_, step) = step.split_once(' ').expect("a moment and a step");
    let reads = READS.iter().any(|read| step.split(' ').next() == Some(read));
    reads || STEPS.iter().any(|(known, _)| *known == step)
}

#[test]
fn samples_crash_once_at_each_step_and_together_at_every_crash_point() {
    let steps: usize = STEPS.iter().map(|(_, phases)| phases.len()).sum();
    let all: BTreeSet<String> = cases().iter().map(Case::to_string).collect();

    // A step has up to three moments, so the samples repeat after six.
    let mut drawn = BTreeSet::new();
    for sample in (0..6).map(Sample::Numbered) {
        let cases = sampled_cases(sample);
        assert_eq!(cases.len(), steps, "{sample:?}");
        drawn.extend(cases.iter().map(Case::to_string));
    }

    assert_eq!(drawn, all);
}
