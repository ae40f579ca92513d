use std::time::Duration;

use super::*;

fn new_dir(cpus: usize) -> DirSizing {
    DirSizing {
        ceiling: cpus,
        ceiling_reason: ShardReason::Cpus,
        existing: 0,
        dirs_on_disk: 1,
        stated: None,
        stored: None,
        probed: None,
    }
}

fn limit(iops: u64) -> Option<DiskCapacity> {
    Some(DiskCapacity::Stated { iops, is_write_through: true })
}

fn measurement(writers: usize, commits_per_s: u64, lone_us: u64) -> CommitMeasurement {
    CommitMeasurement { writers, commits_per_s, lone_commit: Duration::from_micros(lone_us) }
}

fn probed(cpus: usize, commits_per_s: u64, lone_us: u64) -> DirSizing {
    DirSizing { probed: Some(Ok(measurement(cpus, commits_per_s, lone_us))), ..new_dir(cpus) }
}

fn disturbed(cpus: usize) -> DirSizing {
    DirSizing { probed: Some(Err(ProbeFailure::SlowCommits)), ..new_dir(cpus) }
}

fn restarted(first: DirSizing, cpus: usize) -> DirSizing {
    DirSizing { existing: first.choose().0, stored: first.new_allowance(), ..new_dir(cpus) }
}

fn chosen(dir: DirSizing) -> (usize, &'static str) {
    let (count, reason) = dir.choose();
    (count, reason.name())
}

#[test]
fn a_stated_limit_gives_between_four_shards_and_one_per_cpu() {
    let count = |cpus, stated| DirSizing { stated, ..new_dir(cpus) }.choose().0;

    assert_eq!([100, 3_000, 7_000, 16_000, 80_000].map(|iops| count(47, limit(iops))), [4, 4, 9, 21, 47]);
    assert_eq!(count(47, Some(DiskCapacity::Stated { iops: 16_000, is_write_through: false })), 7);
    assert_eq!(count(3, limit(100)), 3);
}

#[test]
fn a_measured_disk_gets_the_shards_that_do_not_queue() {
    for (disk, commits_per_s, lone_us, expected) in [
        ("small volume", 3_020, 1_000, (4, "disk_measured")),
        ("medium volume", 12_000, 600, (16, "disk_measured")),
        ("distant volume", 3_000, 4_000, (12, "disk_measured")),
        ("distant volume without a limit", 10_000, 4_000, (47, "cpus")),
        ("NVMe", 300_000, 30, (47, "cpus")),
    ] {
        assert_eq!(chosen(probed(47, commits_per_s, lone_us)), expected, "{disk}");
    }
}

#[test]
fn a_probe_with_slow_lone_commits_gives_four_shards_and_is_not_stored() {
    for (case, commits_per_s, before_ms, after_ms, expected, is_stored) in [
        ("file copy", 1_093, 19, Some(19), 4, false),
        ("file copy that makes the disk look distant", 337, 107, Some(107), 4, false),
        ("load that begins during the probe", 9_000, 1, Some(16), 4, false),
        ("load that ends during the probe", 9_000, 16, Some(1), 4, false),
        ("hard disk", 150, 8, None, 4, false),
        ("volume at the limit", 3_000, 4, Some(4), 12, true),
        ("volume that stalls at the end", 3_000, 1, None, 4, true),
        ("NVMe that stalls at the end", 300_000, 0, None, 47, true),
    ] {
        let times = CommitTimes {
            lone_before: Duration::from_millis(before_ms),
            lone_after: after_ms.map(Duration::from_millis),
        };

        let probed = Some(CommitMeasurement::from_probe(47, commits_per_s, times));
        let dir = DirSizing { probed, ..new_dir(47) };
        assert_eq!((dir.choose().0, dir.new_allowance().is_some()), (expected, is_stored), "{case}");
    }
}

#[test]
fn only_a_slow_probe_is_repeated() {
    let good: ProbeResult = Ok(measurement(15, 90_000, 50));
    let slow: ProbeResult = Err(ProbeFailure::SlowCommits);
    let failed: ProbeResult = Err(ProbeFailure::Io);

    for (attempts, expected) in [
        (vec![good], good),
        (vec![failed], failed),
        (vec![slow, good], good),
        (vec![slow, slow, good], good),
        (vec![slow, slow, slow], slow),
        (vec![slow, failed, failed], slow),
    ] {
        let mut made = 0;
        let result = repeat_slow_probe(|attempt| {
            made += 1;
            attempts[attempt]
        });
        assert_eq!((result, made), (expected, attempts.len()), "{attempts:?}");
    }
}

#[test]
fn the_start_after_a_slow_probe_probes_again() {
    let second = restarted(disturbed(31), 31);
    assert!(second.needs_probe());
    assert_eq!(chosen(second), (4, "existing"));

    for failure in [ProbeFailure::SlowCommits, ProbeFailure::Io, ProbeFailure::ShortOfCpu] {
        let dir = DirSizing { probed: Some(Err(failure)), ..second };
        assert_eq!((chosen(dir), dir.new_allowance()), ((4, "disk_unmeasured"), None), "{failure:?}");
    }

    let measured = DirSizing { probed: Some(Ok(measurement(31, 9_000, 500))), ..second };
    assert_eq!(chosen(measured), (12, "disk_measured"));

    let third = restarted(measured, 31);
    assert!(!third.needs_probe());
    assert_eq!(chosen(third), (12, "disk_measured"));
}

#[test]
fn a_slow_probe_divides_four_shards_and_removes_none() {
    let count = |dirs_on_disk, existing| DirSizing { dirs_on_disk, existing, ..disturbed(15) }.choose().0;
    assert_eq!([count(2, 0), count(3, 0), count(6, 0), count(2, 3), count(1, 9)], [2, 1, 1, 3, 9]);
}

#[test]
fn a_slow_probe_neither_changes_nor_questions_a_configured_count() {
    let dir = DirSizing { ceiling_reason: ShardReason::Configured, ..disturbed(32) };

    assert_eq!((chosen(dir), advised_total(&[dir])), ((32, "configured"), None));
    assert!(dir.lacks_measurement());
}

#[test]
fn a_probe_without_a_result_does_not_lower_the_count() {
    let after = |commits_per_s, cpu_share| {
        let probed = Some(measurement(15, commits_per_s, 500).validate(cpu_share));
        DirSizing { probed, ..new_dir(15) }.choose()
    };

    assert_eq!(after(4_500, 0.1).0, 6);
    assert_eq!(after(4_500, 0.5), (15, ShardReason::Unmeasured(ProbeFailure::ShortOfCpu)));
    assert_eq!(after(0, 0.0), (15, ShardReason::Unmeasured(ProbeFailure::Io)));
    assert_eq!(after(90_000, 0.9), (15, ShardReason::Cpus));
}

#[test]
fn only_an_undecided_directory_that_could_have_more_than_four_shards_is_probed() {
    assert!(new_dir(5).needs_probe());

    for dir in [
        new_dir(4),
        DirSizing { stated: limit(3_000), ..new_dir(15) },
        DirSizing { existing: 7, ..new_dir(15) },
        DirSizing { stored: probed(15, 3_000, 900).new_allowance(), ..new_dir(15) },
        DirSizing { ceiling_reason: ShardReason::ChosenCpus, ..new_dir(15) },
    ] {
        assert!(!dir.needs_probe(), "{dir:?}");
    }
}

#[test]
fn directories_divide_their_disk() {
    let count =
        |iops, dirs_on_disk| DirSizing { stated: limit(iops), dirs_on_disk, ..new_dir(15) }.choose().0;
    assert_eq!([count(3_000, 2), count(3_000, 3), count(3_000, 6), count(16_000, 2)], [2, 2, 1, 10]);
}

#[test]
fn an_existing_directory_keeps_its_shards_when_the_limit_changes() {
    let second = restarted(DirSizing { stated: limit(6_000), ..new_dir(15) }, 15);

    for (stated, reason, advice) in [
        (limit(6_000), "disk_limit", None),
        (None, "existing", None),
        (limit(3_000), "existing", Some(4)),
        (limit(9_000), "existing", Some(12)),
    ] {
        let dir = DirSizing { stated, ..second };
        assert_eq!((chosen(dir), advised_total(&[dir])), ((8, reason), advice), "{stated:?}");
    }
}

#[test]
fn added_cpus_get_shards_only_as_far_as_the_disk_is_known_to_serve_them() {
    assert_eq!(chosen(restarted(probed(7, 100_000, 40), 47)), (47, "cpus"));
    assert_eq!(chosen(restarted(probed(7, 9_000, 500), 47)), (12, "disk_measured"));
    assert_eq!(chosen(DirSizing { stated: limit(7_500), ..restarted(probed(7, 100_000, 40), 47) }).0, 10);

    let unknown = |existing| DirSizing { existing, ..new_dir(15) }.choose().0;
    assert_eq!([2, 7, 15, 31].map(unknown), [4, 7, 15, 15]);
}

#[test]
fn a_first_start_that_created_only_some_shards_is_completed() {
    let failed = DirSizing { probed: Some(Err(ProbeFailure::Io)), ..new_dir(31) };

    for (first, expected) in [(probed(31, 9_000, 500), 12), (failed, 31)] {
        assert_eq!(DirSizing { existing: 6, ..restarted(first, 31) }.choose().0, expected);
    }
}

#[test]
fn advice_ignores_noise_and_follows_the_slowest_disk() {
    let dir = |commits_per_s| DirSizing { existing: 12, ..probed(47, commits_per_s, 500) };
    let advice = [4_500, 8_000, 10_000, 18_000].map(|commits_per_s| advised_total(&[dir(commits_per_s)]));

    assert_eq!(advice, [Some(6), None, None, Some(24)]);
    assert_eq!(advised_total(&[dir(4_500), dir(18_000)]), Some(12));
    assert_eq!(advised_total(&[probed(15, 3_000, 900), probed(15, 90_000, 50)]), None);
}

#[test]
fn more_shards_help_if_many_are_busy_and_cpus_are_idle() {
    assert!(needs_more_shards(&[0.97, 0.95, 0.93, 0.6], 9.0));
    assert!(!needs_more_shards(&[0.97, 0.95, 0.93, 0.6], 0.5));
    assert!(!needs_more_shards(&[0.99, 0.3, 0.2, 0.2], 9.0));
    assert!(!needs_more_shards(&[0.7; 4], 9.0));
}
