//! Reports the broker's health, with one problem per line.
//!
//! `GET /health` returns 503 for problems that prevent serving clients. Other problems are listed as warnings after
//! `ok`, so that they do not cause the broker to be restarted.

use std::fmt::Write;

use engine::node::LogDir;

use super::log_dirs::with_cores;
use super::state::CoreReport;
use super::tiering;
use crate::runtime::DirectoryStatus;

/// The result of a health check.
pub(super) struct Health {
    /// Problems that prevent serving clients. Empty if there are none.
    pub(super) faults: String,
    /// Problems that need attention but do not fail the health check.
    pub(super) warnings: String,
}

impl Health {
    /// Returns the response body: `ok` or the faults, followed by the warnings.
    pub(super) fn text(&self) -> String {
        let ok = if self.faults.is_empty() { "ok\n" } else { "" };
        format!("{ok}{}{}", self.faults, self.warnings)
    }
}

/// Checks the broker's health. The failure of a log directory other than the metadata directory is only a warning,
/// because a failing probe would also take the replicas on the other disks out of service.
pub(super) fn of(dirs: &[LogDir], cores: &[CoreReport]) -> Health {
    let mut health = of_storage(dirs, cores);
    if let Some(fault) = cores.iter().find_map(|core| core.membership_fault) {
        let _ = writeln!(health.warnings, "warning: {fault}");
    }
    health
}

fn of_storage(dirs: &[LogDir], cores: &[CoreReport]) -> Health {
    let (mut health, mut first_core) = (Health { faults: String::new(), warnings: warnings(cores) }, 0);
    for (index, (dir, cores)) in with_cores(dirs, cores).enumerate() {
        let needs_path = dirs.len() > 1 && dir.status.lost_reason().is_none();
        let path = if needs_path { format!("{}: ", dir.path) } else { String::new() };
        let (out, level) =
            if index == 0 { (&mut health.faults, "") } else { (&mut health.warnings, "warning: ") };
        for fault in faults(&dir.status, cores, first_core).lines() {
            let _ = writeln!(out, "{level}{path}{fault}");
        }
        first_core += cores.len();
    }
    health
}

/// Like [`of`], but also fails if this node's replicas are out of sync or its quorum vote is unavailable, so that a
/// rolling restart waits.
pub(super) fn in_sync(dirs: &[LogDir], cores: &[CoreReport]) -> Health {
    let mut health = of_storage(dirs, cores);
    if let Some(fault) = cores.iter().find_map(|core| core.membership_fault) {
        let _ = writeln!(health.faults, "{fault}");
    }
    let sum = |of: fn(&CoreReport) -> u64| cores.iter().map(of).sum::<u64>();
    for (replicas, problem) in [
        (sum(|core| core.partitions.out_of_sync), "are not in the ISR"),
        (sum(|core| core.partitions.leaderless), "have no leader"),
        (sum(|core| core.partitions.unopened), "are in an offline log directory"),
        (sum(|core| core.shard.partitions_offline + core.shard.partitions_quarantined), "reject writes"),
    ] {
        if replicas > 0 {
            let _ = writeln!(health.faults, "{replicas} replicas on this broker {problem}");
        }
    }
    health
}

fn warnings(cores: &[CoreReport]) -> String {
    let mut out = String::new();
    let sum = |of: fn(&CoreReport) -> u64| cores.iter().map(of).sum::<u64>();
    let mut warn = |count: u64, what: &str| {
        if count > 0 {
            let _ = writeln!(out, "warning: {count} {what}");
        }
    };
    // Partitions without a leader are only a warning, because other brokers are the cause. Restarting this broker
    // would take more replicas offline.
    warn(
        sum(|core| core.partitions.leaderless),
        "partitions have no leader until a replica with all committed records returns: see `ringlog cluster status`",
    );
    warn(
        sum(|core| core.partitions.under_min_isr),
        "partitions have fewer in-sync replicas than min.insync.replicas and reject acks=all: see `ringlog cluster status`",
    );
    warn(sum(|core| core.shard.corrupt_ranges), "corrupt segment ranges are quarantined: see /damage");
    warn(
        sum(|core| core.shard.partitions_quarantined),
        "partitions are offline or read-only because files are missing or corrupt: see /damage and the broker log",
    );
    warn(
        sum(|core| core.settings_ignored as u64),
        "stored settings are no longer valid and are ignored: see the broker log",
    );
    if cores.iter().any(|core| core.clock.held) {
        out.push_str("warning: the wall clock jumped; time-based retention ignores the jump until it is accepted: see /clock\n");
    }
    tiering::write_warnings(&mut out, cores);
    out
}

fn faults(standing: &DirectoryStatus, cores: &[CoreReport], first_core: usize) -> String {
    let mut out = String::new();
    if let Some(lost) = standing.lost_reason() {
        // Report only the lost directory, because it causes all other failures.
        let _ = writeln!(out, "{lost}");
        return out;
    }
    if standing.is_read_only() {
        out.push_str("the data directory's file system is read-only: writes are rejected\n");
    }
    let offline: Vec<usize> = (0..cores.len())
        .filter(|&core| cores[core].shard.offline != 0)
        .map(|core| first_core + core)
        .collect();
    if !offline.is_empty() && !standing.is_read_only() {
        let _ = writeln!(out, "the journal cannot be written: writes are rejected on cores {offline:?}");
    }
    let partitions: u64 = cores.iter().map(|core| core.shard.partitions_offline).sum();
    if partitions > 0 {
        let _ = writeln!(out, "{partitions} partitions are offline because their files cannot be written");
    }
    let level = cores.iter().map(|core| core.shard.disk_level).max().unwrap_or(0);
    if level > 0 {
        let of = |value: fn(&CoreReport) -> u64| cores.iter().map(value).max().unwrap_or(0) >> 20;
        let (free, floor) = (of(|core| core.shard.disk_bytes_free), of(|core| core.shard.disk_bytes_floor));
        let rejected = if level > 1 { "produce requests and offset commits" } else { "produce requests" };
        let _ = writeln!(
            out,
            "the disk is nearly full: {rejected} are rejected ({free} MiB free, {floor} MiB required)"
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(path: &str, cores: u16) -> LogDir {
        LogDir::new(uuid::Uuid::nil(), path.to_owned(), cores)
    }

    #[test]
    fn lagging_replicas_fail_only_the_in_sync_check() {
        let (dirs, mut cores) = ([dir("/a", 2)], vec![CoreReport::default(); 2]);
        assert_eq!(in_sync(&dirs, &cores).text(), "ok\n");
        cores[1].partitions.out_of_sync = 2;
        assert_eq!(of(&dirs, &cores).text(), "ok\n");
        assert_eq!(in_sync(&dirs, &cores).text(), "2 replicas on this broker are not in the ISR\n");
    }

    #[test]
    fn an_offline_or_corrupt_replica_fails_only_the_in_sync_check() {
        let counters: [fn(&mut CoreReport) -> &mut u64; 4] = [
            |core| &mut core.partitions.leaderless,
            |core| &mut core.partitions.unopened,
            |core| &mut core.shard.partitions_quarantined,
            |core| &mut core.shard.partitions_offline,
        ];
        for counter in counters {
            let (dirs, mut cores) = ([dir("/a", 1), dir("/b", 1)], vec![CoreReport::default(); 2]);
            *counter(&mut cores[1]) = 1;
            assert!(of(&dirs, &cores).faults.is_empty() && !in_sync(&dirs, &cores).faults.is_empty());
        }
    }

    #[test]
    fn a_failed_log_directory_fails_the_check_only_if_it_holds_the_metadata() {
        let (dirs, mut cores) = ([dir("/a", 1), dir("/b", 2)], vec![CoreReport::default(); 3]);
        cores[2].shard.offline = 1;
        let text = of(&dirs, &cores).text();
        assert!(text.starts_with("ok\nwarning: /b: the journal") && text.contains("cores [2]"), "{text}");
        cores[0].shard.offline = 1;
        assert!(of(&dirs, &cores).text().starts_with("/a: the journal"));
    }

    #[test]
    fn each_fault_is_reported_on_its_own_line() {
        let standing = DirectoryStatus::default();
        let mut cores = vec![CoreReport::default(); 2];
        assert_eq!(faults(&standing, &cores, 0), "");
        cores[1].shard.offline = 1;
        cores[0].shard.disk_level = 1;
        cores[0].shard.partitions_offline = 3;
        let said = faults(&standing, &cores, 0);
        assert_eq!(said.lines().count(), 3, "{said}");
        assert!(said.contains("on cores [1]") && said.contains("produce requests are rejected"), "{said}");
    }

    #[test]
    fn problems_that_do_not_affect_clients_are_warnings() {
        let mut cores = vec![CoreReport::default(); 2];
        assert_eq!(of(&[dir("/a", 2)], &cores).text(), "ok\n");
        cores[1].shard.corrupt_ranges = 2;
        cores[0].clock.held = true;
        let said = of(&[dir("/a", 2)], &cores).text();
        assert!(
            said.starts_with("ok\nwarning: 2 corrupt segment ranges") && said.contains("clock jumped"),
            "{said}"
        );
        cores[0].shard.offline = 1;
        let said = of(&[dir("/a", 2)], &cores).text();
        assert!(!said.contains("ok\n") && said.lines().count() == 3, "{said}");
    }

    #[test]
    fn problems_of_the_bucket_fail_no_check() {
        let (dirs, mut cores) = ([dir("/a", 2)], vec![CoreReport::default(); 2]);
        cores[1].tiering.upload_lag_seconds = 300;
        assert_eq!(of(&dirs, &cores).text(), "ok\n");
        cores[1].tiering.upload_lag_seconds = 301;
        cores[1].tiering.upload_lag_bytes = 3 << 20;
        cores[1].tiering.is_store_unusable = true;
        cores[1].tiering.bucket.unreadable_objects = 2;
        cores[0].tiering.is_deletion_blocked = true;
        let text = in_sync(&dirs, &cores).text();
        assert!(text.starts_with("ok\n") && text.matches("\nwarning: ").count() == 4, "{text}");
        assert!(text.contains("lag by 301 s and 3 MiB"), "{text}");
    }

    #[test]
    fn unavailable_peers_cause_warnings_but_no_failure() {
        let mut cores = vec![CoreReport::default(); 2];
        cores[0].partitions.leaderless = 1;
        cores[1].partitions.under_min_isr = 4;
        let said = of(&[dir("/a", 2)], &cores).text();
        let lines: Vec<&str> = said.lines().collect();
        assert!(lines[0] == "ok" && lines[1].starts_with("warning: 1 partitions have no leader"), "{said}");
        assert!(
            lines[2].contains("4 partitions have fewer in-sync replicas than min.insync.replicas"),
            "{said}"
        );
    }
}
