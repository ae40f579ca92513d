//! Metrics for each log directory.

use std::fmt::Write;

use engine::node::LogDir;
use engine::shard_count::{DirSizing, DiskCapacity, advised_total, iops_needed};
use engine::telemetry::escape_label;
use storage::shard::RateLimit;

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

pub(super) fn render(out: &mut String, dirs: &[LogDir], cores: &[CoreReport], has_durable_replicas: bool) {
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

    let is_durable = |dir: &&LogDir| has_durable_replicas && !dir.is_metadata_only && dir.cores > 0;
    let durable: Vec<&LogDir> = dirs.iter().filter(is_durable).collect();
    render_limits(out, dirs);
    render_iops_needed(out, dirs, &durable);
    render_shards_advised(out, dirs, &durable);

    let doc =
        "Always 1. Names the log directory of each shard, so that per-shard metrics can be grouped by disk.";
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

/// `durable` has the directories in which producers wait for commits by default.
fn render_iops_needed(out: &mut String, dirs: &[LogDir], durable: &[&LogDir]) {
    let doc = "The IOPS that the shards on the log directory's disk need so that their commits rarely wait for its limit. \
               A metadata-only directory needs none, and nor does a broker whose default durability is relaxed.";
    family(out, "log_dir_iops_needed", "gauge", doc);

    for dir in dirs {
        let on_disk = on_disk_of(dir, durable);
        let needed =
            iops_needed(shards_in(on_disk.iter().copied()), on_disk.len(), dir.scheduler.is_write_through());
        let _ =
            writeln!(out, "ringlog_log_dir_iops_needed{{log_dir=\"{}\"}} {needed}", escape_label(&dir.path));
    }
}

fn render_shards_advised(out: &mut String, dirs: &[LogDir], durable: &[&LogDir]) {
    let sizing = |dir: &LogDir| {
        let is_write_through = dir.scheduler.is_write_through();
        let stated =
            dir.scheduler.limits().write_iops().map(|iops| DiskCapacity::Stated { iops, is_write_through });
        DirSizing::running(dir.cores.into(), on_disk_of(dir, durable).len(), stated)
    };
    let sizings: Vec<DirSizing> = durable.iter().copied().map(sizing).collect();

    let running = shards_in(dirs.iter());
    let exempt = running - shards_in(durable.iter().copied());
    let advised = advised_total(&sizings).map_or(running, |total| total + exempt);

    let doc = "The number of shards that suits the known IOPS limits of the disks, up to the number that is running.";
    family(out, "shards_advised", "gauge", doc);
    let _ = writeln!(out, "ringlog_shards_advised {advised}");
}

fn on_disk_of<'a>(dir: &LogDir, dirs: &[&'a LogDir]) -> Vec<&'a LogDir> {
    dirs.iter().copied().filter(|other| other.scheduler.is_same_disk(&dir.scheduler)).collect()
}

fn shards_in<'a>(dirs: impl Iterator<Item = &'a LogDir>) -> usize {
    dirs.map(|dir| usize::from(dir.cores)).sum()
}

#[cfg(test)]
mod tests {
    use storage::shard::{DiskLimits, DiskScheduler};
    use uuid::Uuid;

    use super::*;

    /// Directories with these numbers of shards on one write-through disk.
    fn disk(ops: u64, shards: &[u16]) -> Vec<LogDir> {
        let scheduler = DiskScheduler::default();
        scheduler.set_write_through(true);
        scheduler.set_limits(DiskLimits { total: RateLimit { ops, bytes: 0 }, ..DiskLimits::default() });

        let dir = |&cores| LogDir {
            scheduler: scheduler.clone(),
            ..LogDir::new(Uuid::nil(), "/a".to_owned(), cores)
        };
        shards.iter().map(dir).collect()
    }

    #[test]
    fn the_needed_iops_and_the_advice_agree_with_the_default_count() {
        let with_metadata_dir = |ops, shards| {
            let mut dirs = disk(ops, &[1, shards]);
            dirs[0].is_metadata_only = true;
            dirs
        };

        for (dirs, needed, advised) in [
            (disk(3_000, &[15]), 11_250, 4),
            (disk(0, &[15]), 11_250, 15),
            (with_metadata_dir(3_000, 4), 3_000, 5),
            (with_metadata_dir(6_000, 15), 11_250, 9),
            (disk(3_000, &[2, 2, 2]), 3_000, 6),
            (disk(3_000, &[4, 0]), 3_000, 4),
            ([disk(1_500, &[4]), disk(1_500, &[4])].concat(), 3_000, 8),
        ] {
            let mut page = String::new();
            render(&mut page, &dirs, &[], true);

            assert!(page.contains(&format!("iops_needed{{log_dir=\"/a\"}} {needed}\n")), "{needed}: {page}");
            assert!(page.contains(&format!("shards_advised {advised}\n")), "{advised}: {page}");
        }
    }
}
