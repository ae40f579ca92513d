//! Loads a core's two checkpoints, selects the one that recovery would use, and reports invalid ones.

use std::io::Write;
use std::path::{Path, PathBuf};

use base::CoreId;
use futures_util::FutureExt;
use runtime::ReadOnlyDisk;
use storage::partition::PartitionState;
use storage::shard::{Checkpoint, CheckpointCoverage, CheckpointDecodeError, JournalReader, LossPolicy};

use super::files::read_small;
use super::lines::LinePrinter;
use super::verify::Report;

/// Returns the partition snapshots (state entries) that were journaled after a core's checkpoint, and that supersede
/// the checkpoint's states. Journal errors are ignored, because `verify` reports them.
pub(super) fn journaled_states(
    disk: &ReadOnlyDisk,
    core: u16,
    coverage: &CheckpointCoverage,
) -> Vec<PartitionState> {
    let read =
        async { JournalReader::open(disk, CoreId(core), coverage, LossPolicy::Refuse).await?.states().await };
    read.now_or_never().expect("a read-only disk never waits").unwrap_or_default()
}

/// The checkpoint files of one core.
#[derive(Default)]
pub(super) struct Checkpoints {
    /// The newest valid checkpoint.
    pub(super) newest: Option<Checkpoint>,
    /// The invalid checkpoint files, each with its error.
    broken: Vec<(PathBuf, CheckpointDecodeError)>,
}

impl Checkpoints {
    /// Reads both checkpoint files of a core.
    pub(super) fn read(core_dir: &Path) -> anyhow::Result<Checkpoints> {
        let mut found = Checkpoints::default();
        for slot in 0..2 {
            let path = core_dir.join(format!("checkpoint-{slot}"));
            if !path.exists() {
                continue;
            }
            match Checkpoint::try_decode(&read_small(&path)?) {
                Ok(read) if found.newest.as_ref().is_none_or(|n| n.generation < read.generation) => {
                    found.newest = Some(read);
                }
                Ok(_) => {}
                Err(flaw) => found.broken.push((path, flaw)),
            }
        }
        Ok(found)
    }

    /// The part of the journal that the newest valid checkpoint covers.
    pub(super) fn included(&self) -> CheckpointCoverage {
        self.newest
            .as_ref()
            .map(|newest| CheckpointCoverage::of(newest, !self.broken.is_empty()))
            .unwrap_or_default()
    }

    /// Reports the invalid checkpoints. A single invalid checkpoint counts as a torn write, because recovery can use
    /// the other checkpoint or replay the journal, which is verified separately. Two invalid checkpoints count as
    /// corruption, because nothing else describes the segments.
    pub(super) fn tell<W: Write>(&self, report: &mut Report, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
        for (path, flaw) in &self.broken {
            let file = path.display().to_string();
            let lost =
                (self.newest.is_none() && self.broken.len() == 2) || *flaw == CheckpointDecodeError::Newer;
            if lost {
                let what = format!("{flaw}: no checkpoint of this core is valid");
                let what = if *flaw == CheckpointDecodeError::Newer { flaw.to_string() } else { what };
                report.damage(out, &file, Some(flaw.position()), &what)?;
                continue;
            }
            let counts = if self.newest.is_some() {
                "recovery uses the other checkpoint"
            } else {
                "recovery replays the whole journal"
            };
            let fields = [
                ("file", file.into()),
                ("position", flaw.position().into()),
                ("what", format!("{flaw}: {counts}").into()),
            ];
            out.line("torn", "Torn", &fields)?;
        }
        Ok(())
    }
}
