//! `ringlog log salvage`: makes incomplete log directories usable again, and reports what is lost.

use std::io::Write;
use std::path::PathBuf;

use super::lines::LinePrinter;

/// `ringlog log salvage`
#[derive(clap::Args, Clone, Debug)]
pub(super) struct SalvageArgs {
    /// Data directories of a stopped broker (comma-separated)
    path: PathBuf,
}

pub(super) fn salvage<W: Write>(args: &SalvageArgs, out: &mut LinePrinter<W>) -> anyhow::Result<()> {
    let report = server::salvage(&args.path)?;
    let mut is_end_unknown = report.accepted_stale;

    for (topic, partition) in &report.partitions {
        let mut line = |kind, lead, fields: &[(&str, serde_json::Value)]| {
            let name = [("topic", topic.as_str().into()), ("partition", partition.key.index.into())];
            out.line(kind, lead, &[&name, fields].concat())
        };
        if partition.has_other_copy && partition.offsets.is_empty() {
            line("replicate", "will be copied from another broker:", &[])?;
            continue;
        }
        let offsets = &partition.offsets;
        line(
            "partition",
            "rebuilt",
            &[("startOffset", offsets.start.0.into()), ("endOffset", offsets.end.0.into())],
        )?;
        for lost in &partition.lost {
            line(
                "lost",
                "LOST",
                &[("firstOffset", lost.start.0.into()), ("lastOffset", (lost.end.0 - 1).into())],
            )?;
        }
        if partition.aborted_transactions > 0 {
            line("aborted", "ABORTED", &[("transactions", partition.aborted_transactions.into())])?;
        }
        is_end_unknown |= partition.is_end_unknown && !partition.has_other_copy;
    }

    if report.has_lost_commits() {
        let warning = "WARNING: a group whose last commit is lost resumes at an earlier one, or as auto.offset.reset says; \
                       before consumers resume, check `ringlog group describe` and set the offsets with `ringlog group \
                       reset-offsets`";
        out.line("commits_lost", warning, &[])?;
    }
    if report.accepted_stale {
        out.line("accepted", "accepted a directory or metadata that is older than the rest", &[])?;
    }
    if is_end_unknown {
        let warning = "WARNING: the logs may have been longer, and new records will reuse any lost offsets at their ends; \
                       before producers resume, reset the groups whose offsets are past the end, and repeat any DeleteRecords \
                       above the start offsets";
        out.line("end_unknown", warning, &[])?;
    }
    for directory in &report.directories {
        let lead = "salvaged; the replaced files are kept in set-aside/ of";
        out.line("salvaged", lead, &[("directory", directory.to_string_lossy().into())])?;
    }
    if report.directories.is_empty() && !report.accepted_stale {
        out.line("complete", "nothing to salvage: no file is missing or known to be corrupt", &[])?;
    }
    Ok(())
}
