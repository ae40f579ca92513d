//! `ringlog log damage`, which lists the corruption that a broker has already detected.
//!
//! For a stopped broker, the list comes from its latest checkpoints. For a running broker, it comes from the admin
//! endpoint. This command does not scan any data, unlike `verify`.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use client::address::admin_address;
use client::security::SecurityArgs;
use serde_json::Value;

use super::checkpoints::Checkpoints;
use super::files::{core_dirs, data_dirs};
use super::lines::LinePrinter;
use super::verify::Report;
use super::verify::data_dir::image;

/// The arguments of `ringlog log damage`.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct DamageArgs {
    /// Data directories of a stopped broker (comma-separated)
    #[arg(required_unless_present = "admin")]
    path: Option<PathBuf>,
    /// Query a running broker at this admin endpoint (`admin.listen`) instead; use https://HOST:PORT for TLS
    #[arg(long, value_name = "HOST:PORT", value_parser = admin_address, conflicts_with = "path")]
    admin: Option<String>,
    #[command(flatten)]
    security: SecurityArgs,
}

/// Lists the known corruption, and returns the number of entries.
pub(super) fn damage<W: Write>(args: &DamageArgs, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let damages = match (&args.admin, &args.path) {
        (Some(admin), _) => ask(admin, &args.security, out)?,
        (None, Some(path)) => read(path, out)?,
        (None, None) => anyhow::bail!("specify a data directory, or a running broker with --admin"),
    };
    let lead = if damages == 0 { "No corruption recorded;" } else { "DAMAGED" };
    out.line("report", lead, &[("damages", damages.into())])?;
    Ok(damages)
}

fn read<W: Write>(list: &Path, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let (dirs, mut cores) = (data_dirs(list)?, Vec::new());
    for (root, _) in &dirs.all {
        cores.extend(core_dirs(root)?);
    }
    let mut unread = Report::default();
    let image = image(&dirs.metadata, &mut unread, out)?;
    let mut damages = 0;
    for (_, dir) in cores {
        let checkpoints = Checkpoints::read(&dir)?;
        checkpoints.tell(&mut unread, out)?;
        for state in checkpoints.newest.into_iter().flat_map(|c| c.partitions) {
            // A checkpoint can still list a partition of a deleted topic.
            let Some(topic) = image.topic_by_id(state.key.topic) else { continue };
            let whose = [("topic", Value::from(topic.name.as_str())), ("partition", state.key.index.into())];
            for range in state.corrupt_ranges.as_slice() {
                let mut fields = whose.to_vec();
                fields.extend([
                    ("cause", range.cause.name().into()),
                    ("firstOffset", range.first.0.into()),
                    ("nextReadable", range.end.0.into()),
                    ("segment", range.segment.0.into()),
                    ("position", range.position.into()),
                    ("bytes", (range.end_position - range.position).into()),
                    ("foundMs", range.found_at.0.into()),
                ]);
                out.line("damage", "DAMAGE", &fields)?;
                damages += 1;
            }
            if state.quarantined {
                let mut fields = whose.to_vec();
                let end = state.segments.end().0;
                fields.extend([("cause", "journal".into()), ("firstOffset", end.into())]);
                out.line("damage", "DAMAGE", &fields)?;
                damages += 1;
            }
        }
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("damaged-") {
                out.line("kept", "Quarantined", &[("file", entry.path().display().to_string().into())])?;
            }
        }
    }
    Ok(damages + unread.damages)
}

/// Prints the entries from a running broker's `/damage` endpoint, and returns their number.
fn ask<W: Write>(admin: &str, security: &SecurityArgs, out: &mut LinePrinter<W>) -> anyhow::Result<u64> {
    let body = client::admin::ask(admin, security, "GET", "/damage")?;
    let mut damages = 0;
    for line in body.lines() {
        let Value::Object(object) = serde_json::from_str(line)? else {
            anyhow::bail!("{admin} returned an invalid /damage response: {line:?}");
        };
        // Print the same fields, in the same order, as for a data directory. `topicId` is omitted, since it matters
        // only for deleted topics.
        let names = [
            "topic",
            "partition",
            "cause",
            "firstOffset",
            "nextReadable",
            "segment",
            "position",
            "bytes",
            "foundMs",
        ];
        let fields: Vec<(&str, Value)> =
            names.into_iter().filter_map(|name| Some((name, object.get(name)?.clone()))).collect();
        out.line("damage", "DAMAGE", &fields)?;
        damages += 1;
    }
    Ok(damages)
}
