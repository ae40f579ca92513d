//! Metrics for each log directory.

use std::fmt::Write;

use engine::node::LogDir;
use engine::telemetry::escape_label;
use storage::shard::{RateLimit, iops_per_shard};

use super::core_metrics::family;
use super::state::CoreReport;

/// A metric's name, type, description and value.
type DirMetric = (&'static str, &'static str, &'static str, fn(&LogDir, &[CoreReport]) -> u64);

const METRICS: &[DirMetric] = &[
    ("log_dir_offline", "gauge", "1 if the log directory is missing or cannot be written.", |dir, cores| {
        u64::from(dir.status.lost_reason().is_some() || cores.iter().any(|core| core.shard.offline != 0))
    }),
    ("log_dir_free_bytes", "gauge", "Free space on the log directory's file system.", |_, cores| {
        cores.iter().map(|core| core.shard.disk_bytes_free).min().unwrap_or(0)
    }),
    ("log_dir_partitions", "gauge", "Partition replicas in the log directory.", |_, cores| {
        cores.iter().map(|core| core.shard.partitions).sum()
    }),
];

/// Pairs each directory with the reports of its cores.
pub(super) fn with_cores<'a>(
    dirs: &'a [LogDir],
    mut cores: &'a [CoreReport],
) -> impl Iterator<Item = (&'a LogDir, &'a [CoreReport])> {
    dirs.iter().map(move |dir| (dir, cores.split_off(..usize::from(dir.cores)).unwrap_or_default()))
}

pub(super) fn render(out: &mut String, dirs: &[LogDir], cores: &[CoreReport]) {
    for (name, kind, doc, value) in METRICS {
        family(out, name, kind, doc);
        for (dir, cores) in with_cores(dirs, cores) {
            let _ = writeln!(
                out,
                "ringlog_{name}{{log_dir=\"{}\"}} {}",
                escape_label(&dir.path),
                value(dir, cores)
            );
        }
    }
    render_limits(out, dirs);
    render_iops_needed(out, dirs);
    let doc =
        "Always 1. Names the log directory of each core, so that per-core metrics can be grouped by disk.";
    family(out, "log_dir_info", "gauge", doc);
    for (core, dir) in dirs.iter().flat_map(|dir| std::iter::repeat_n(dir, dir.cores.into())).enumerate() {
        let _ = writeln!(
            out,
            "ringlog_log_dir_info{{core=\"{core}\",log_dir=\"{}\"}} 1",
            escape_label(&dir.path)
        );
    }
}

fn render_limits(out: &mut String, dirs: &[LogDir]) {
    let mut render = |name: &str, doc: &str, value: fn(RateLimit) -> u64| {
        family(out, name, "gauge", doc);
        for dir in dirs {
            let (limits, path) = (dir.scheduler.limits(), escape_label(&dir.path));
            for (io, limit) in [("read", limits.read), ("write", limits.write), ("total", limits.total)] {
                let _ = writeln!(out, "ringlog_{name}{{log_dir=\"{path}\",io=\"{io}\"}} {}", value(limit));
            }
        }
    };
    let doc = "The configured or cgroup IOPS limit of the log directory's disk, or 0 if none is known.";
    render("log_dir_iops_limit", doc, |limit| limit.ops);
    let doc = "The configured or cgroup limit of the log directory's disk in bytes per second, or 0 if none is known.";
    render("log_dir_bandwidth_limit_bytes", doc, |limit| limit.bytes);
}

fn render_iops_needed(out: &mut String, dirs: &[LogDir]) {
    let doc = "The IOPS that the shards on the log directory's disk need so that their commits rarely wait for its limit.";
    family(out, "log_dir_iops_needed", "gauge", doc);
    for dir in dirs {
        let on_disk = dirs.iter().filter(|other| other.scheduler.is_same_disk(&dir.scheduler));
        let shards: u64 = on_disk.map(|other| u64::from(other.cores)).sum();
        let needed = shards * iops_per_shard(dir.scheduler.is_write_through());
        let _ =
            writeln!(out, "ringlog_log_dir_iops_needed{{log_dir=\"{}\"}} {needed}", escape_label(&dir.path));
    }
}
