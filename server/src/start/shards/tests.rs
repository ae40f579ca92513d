use std::path::Path;
use std::time::Duration;

use engine::shard_count::{CommitMeasurement, ProbeFailure};
use runtime::data_dir::DataDir;

use super::plan::LARGE_BACKLOG_FILES;
use super::{DiskProbes, ShardPlan};
use crate::start::disk_limits::BlockDevice;
use crate::start::memory;
use crate::{Config, ConfigSources, StartError};

const MIB: u64 = 1024 * 1024;

fn config(settings: &[&str]) -> Config {
    let set = settings.iter().map(|setting| (*setting).to_owned()).collect();
    Config::load(&ConfigSources { set, ..ConfigSources::default() }).unwrap()
}

fn count(
    config: &Config,
    cpus: usize,
    memory_limit: u64,
    dirs: &[&Path],
    is_metadata_only: bool,
) -> Result<Vec<usize>, StartError> {
    ShardPlan::new(config, cpus, memory_limit, dirs, is_metadata_only).map(|plan| plan.counts())
}

fn plan_for_15_cpus(settings: &[&str], dir: &Path) -> ShardPlan {
    ShardPlan::new(&config(settings), 15, 65_536 * MIB, &[dir], false).unwrap()
}

fn create_shards(dir: &Path, count: usize) {
    for shard in 0..count {
        std::fs::create_dir_all(dir.join(format!("cores/{shard}"))).unwrap();
    }
}

/// Probes that have found the disk of `dir` to serve six shards.
fn slow_disk(dir: &Path) -> DiskProbes {
    let measurement =
        CommitMeasurement { writers: 15, commits_per_s: 3_000, lone_commit: Duration::from_millis(2) };
    DiskProbes([(BlockDevice::below(dir), Ok(measurement))].into())
}

fn busy_disk(dir: &Path) -> DiskProbes {
    DiskProbes([(BlockDevice::below(dir), Err(ProbeFailure::SlowCommits))].into())
}

fn placed(config: &Config, cpus: usize, memory_mib: u64, existing: usize) -> Result<usize, String> {
    let data = tempfile::tempdir().unwrap();
    create_shards(data.path(), existing);
    count(config, cpus, memory_mib * MIB, &[data.path()], false)
        .map(|counts| counts[0])
        .map_err(|error| error.to_string())
}

#[test]
fn the_memory_limit_reduces_only_the_automatic_shard_count() {
    let count = |memory_mib| placed(&Config::default(), 63, memory_mib, 0).unwrap();
    assert_eq!([64, 511, 512, 65_536].map(count), [1, 3, 4, 63]);
    let all = config(&["server.cores=all"]);
    assert_eq!(placed(&all, 63, 512, 0).unwrap(), 63);
}

#[test]
fn every_directory_gets_shards_within_the_memory_limit() {
    let empty = tempfile::tempdir().unwrap();
    let counts = |shards, memory_mib: u64, is_metadata_only| {
        let config = Config { shards, ..Config::default() };
        count(&config, 4, memory_mib * MIB, &[empty.path(); 3], is_metadata_only).unwrap()
    };
    assert_eq!(counts(0, 4096, false), [4, 4, 4]);
    assert_eq!(counts(0, 4096, true), [1, 4, 4]);
    assert_eq!(counts(0, 1024, false), [2, 2, 2]);
    assert_eq!(counts(0, 128, false), [1, 1, 1]);
    assert_eq!(counts(7, 4096, false), [3, 2, 2]);
    assert_eq!(counts(7, 4096, true), [1, 3, 3]);
    assert_eq!(counts(1, 4096, true), [1, 1, 1]);
}

#[test]
fn a_low_memory_limit_does_not_remove_existing_shards() {
    let count = |existing| placed(&Config::default(), 15, 512, existing).unwrap();
    assert_eq!([2, 9, 32].map(count), [4, 9, 15]);
}

#[test]
fn a_large_backlog_keeps_the_shard_count_unless_it_is_configured() {
    let data = tempfile::tempdir().unwrap();
    let counts = |shards| {
        let config = Config { shards, ..Config::default() };
        [1, 4].map(|cpus| count(&config, cpus, 4096 * MIB, &[data.path()], false).unwrap()[0])
    };
    for file in 0..=LARGE_BACKLOG_FILES {
        assert_eq!(counts(0), [1, 4]);
        let shard = data.path().join(format!("cores/{}", file % 2));
        std::fs::create_dir_all(&shard).unwrap();
        std::fs::write(shard.join(format!("map-{file}")), "").unwrap();
    }
    assert_eq!([counts(0), counts(3)], [[2, 2], [3, 3]]);
}

#[test]
fn configured_shards_share_the_cpus_and_must_fit_into_memory() {
    let config = |shards| Config { shards, ..Config::default() };
    assert_eq!(placed(&config(5), 2, 256, 0).unwrap(), 5);
    assert_eq!(placed(&config(1), 2, 256, 2).unwrap(), 1);
    assert!(placed(&config(17), 2, 256, 0).unwrap_err().contains("set it to 16 at most"));
}

#[test]
fn a_slow_disk_lowers_only_a_count_that_the_user_left_open() {
    let data = tempfile::tempdir().unwrap();

    for (setting, shards, spare_cpus, advice) in [
        ("server.cores=auto", 4, 11, None),
        ("server.cores=auto:0-14", 4, 11, None),
        ("server.cores=auto:all", 4, 11, None),
        ("server.cores=0-14", 15, 0, Some(4)),
        ("server.cores=all", 15, 0, Some(4)),
        ("server.shards=9", 9, 0, Some(4)),
        ("server.shards=2", 2, 0, None),
        ("log.flush.interval.messages=1000", 15, 0, None),
    ] {
        let plan = plan_for_15_cpus(&["disk.max_iops=2000", setting], data.path());
        assert_eq!(
            (plan.total(), plan.spare_cpus(), plan.advice()),
            (shards, spare_cpus, advice),
            "{setting}"
        );
    }
}

#[test]
fn the_shards_of_a_slow_disk_get_the_buffer_pool_of_all_cpus() {
    let data = tempfile::tempdir().unwrap();

    for (setting, pool_mib) in
        [("server.cores=auto", 480), ("server.shards=4", 128), ("memory.pool_bytes=67108864", 64)]
    {
        let settings = ["disk.max_iops=2000", setting];
        let shards = plan_for_15_cpus(&settings, data.path());

        let memory = memory::plan(&config(&settings), &shards, 65_536 * MIB).unwrap();
        assert_eq!((memory.shards, memory.pool / MIB), (4, pool_mib), "{setting}");
    }
}

#[test]
fn a_metadata_directory_takes_no_share_of_the_disk() {
    let data = tempfile::tempdir().unwrap();
    let mut plan = ShardPlan::new(&config(&[]), 15, 65_536 * MIB, &[data.path(); 3], true).unwrap();

    plan.probe_undecided_dirs(&mut slow_disk(data.path()));
    assert_eq!(plan.counts(), [1, 3, 3]);
}

#[test]
fn a_restart_has_the_same_count_and_reason_without_a_probe() {
    let data = tempfile::tempdir().unwrap();
    let mut first = plan_for_15_cpus(&[], data.path());
    first.probe_undecided_dirs(&mut slow_disk(data.path()));
    first.store();

    for created in [0, 2, 6] {
        create_shards(data.path(), created);
        let (mut next, mut probes) = (plan_for_15_cpus(&[], data.path()), DiskProbes::default());
        next.probe_undecided_dirs(&mut probes);

        assert!(probes.0.is_empty() && !next.lacks_measurement());
        assert_eq!(
            next.to_string(),
            "6 shards, to fit the disk's measured 3000 commits/s; set server.shards to change that"
        );
    }

    std::fs::write(data.path().join("shards.json"), "{").unwrap();
    assert_eq!(plan_for_15_cpus(&[], data.path()).total(), 6);
}

#[test]
fn a_busy_disk_gets_four_shards_until_a_start_can_measure_it() {
    let data = tempfile::tempdir().unwrap();
    let start = |mut probes: DiskProbes| {
        let mut plan = plan_for_15_cpus(&[], data.path());
        plan.probe_undecided_dirs(&mut probes);
        plan.store();
        create_shards(data.path(), plan.total());
        plan
    };

    for _ in 0..2 {
        let plan = start(busy_disk(data.path()));
        assert!(plan.to_string().starts_with("4 shards, until a later start can measure the disk"), "{plan}");
        assert!(plan.has_slow_probe() && plan.lacks_measurement());
        assert!(!data.path().join("shards.json").exists());
    }

    assert_eq!(start(slow_disk(data.path())).total(), 6);
    assert_eq!(start(busy_disk(data.path())).total(), 6);
}

#[test]
fn a_large_backlog_postpones_the_shards_that_a_later_probe_allows() {
    let data = tempfile::tempdir().unwrap();
    create_shards(data.path(), 4);
    for file in 0..=LARGE_BACKLOG_FILES {
        std::fs::write(data.path().join(format!("cores/0/map-{file}")), "").unwrap();
    }

    let mut plan = plan_for_15_cpus(&[], data.path());
    plan.probe_undecided_dirs(&mut slow_disk(data.path()));
    plan.store();

    assert_eq!(plan.total(), 4);
    assert!(!data.path().join("shards.json").exists());
}

#[test]
fn advice_probes_an_existing_directory_unless_its_broker_runs() {
    let data = tempfile::tempdir().unwrap();
    create_shards(data.path(), 15);
    let advise = || {
        let mut plan = plan_for_15_cpus(&[], data.path());
        plan.probe_for_advice(&mut slow_disk(data.path()));
        (plan.total(), plan.advice())
    };

    let lock = DataDir::lock(data.path()).unwrap();
    assert_eq!(advise(), (15, None));

    drop(lock);
    assert_eq!(advise(), (15, Some(6)));
}

#[test]
fn a_probe_leaves_no_file() {
    let data = tempfile::tempdir().unwrap();
    let mut probes = DiskProbes::default();
    plan_for_15_cpus(&[], &data.path().join("new")).probe_undecided_dirs(&mut probes);

    assert_eq!(probes.0.len(), 1);
    assert_eq!(data.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_disk_that_rejects_the_probe_gets_every_cpu() {
    let (mut plan, mut probes) = (plan_for_15_cpus(&[], Path::new("/proc/new")), DiskProbes::default());
    plan.probe_undecided_dirs(&mut probes);

    assert_eq!(probes.0.into_values().collect::<Vec<_>>(), [Err(ProbeFailure::Io)]);
    assert_eq!((plan.total(), plan.summary().reasons), (15, vec!["disk_unmeasured"]));
    assert!(plan.lacks_measurement());
}
