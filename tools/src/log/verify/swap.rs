//! Reports the state of a compaction that a crash interrupted.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;

use base::PartitionKey;
use base::io::FileName;
use storage::log::cleaner::Swap;
use storage::log::names::SegmentFile;

use super::Report;
use super::data_dir::ReplayedPartition;
use crate::log::files::read_small;
use crate::log::lines::LinePrinter;

/// Reads and reports `cores/<core>/swap`. If the swap is committed, the compacted segment replaces the old ones for
/// verification.
pub(super) fn swap<W: Write>(
    root: &Path,
    dir: &Path,
    known: &mut BTreeMap<PartitionKey, ReplayedPartition>,
    report: &mut Report,
    out: &mut LinePrinter<W>,
) -> anyhow::Result<()> {
    let path = dir.join("swap");
    if !path.exists() {
        return Ok(());
    }
    let swap = match Swap::decode(&read_small(&path)?) {
        Ok(swap) => swap,
        Err(error) => {
            let what =
                format!("{error}: the next start quarantines this file and uses the existing segments");
            return Ok(report.damage(out, &path.display().to_string(), Some(error.at as u64), &what)?);
        }
    };
    let what = match (known.get_mut(&swap.key), &swap.segment) {
        (None, _) => "the topic was deleted: the next start removes the leftover files".to_owned(),
        (Some(_), None) => format!(
            "compaction of offsets {} to {} was interrupted: the old segments remain valid, and the \
             next start removes the partial output",
            swap.base,
            swap.end.plus(-1)
        ),
        (Some(known), Some(segment)) => {
            let partition = root.join(FileName::partition_dir(swap.key).as_str());
            let waits = partition.join(SegmentFile::Log.cleaned_name(swap.base)).exists();
            if known.state.segments.replace(segment, swap.end) {
                known.head.replace(segment, swap.end);
                known.swapped = Some(segment.base);
                let (from, to) = (swap.base, swap.end.plus(-1));
                if waits {
                    format!(
                        "compaction was about to replace offsets {from} to {to}: the new segment is \
                         complete, and the next start finishes the swap"
                    )
                } else {
                    format!(
                        "compaction has replaced offsets {from} to {to}: the next start removes the \
                         old segments"
                    )
                }
            } else {
                "retention deleted the segments being compacted: the next start removes the leftover \
                 files"
                    .to_owned()
            }
        }
    };
    let fields = [
        ("partition", swap.key.to_string().into()),
        ("file", path.display().to_string().into()),
        ("what", what.into()),
    ];
    Ok(out.line("swap", "Compaction", &fields)?)
}
