//! One of a broker's log directories is full, corrupt, stale or lost at startup, or loses its journal at run time.

use std::time::Duration;

use base::io::{Disk, FileName};
use base::{Site, decide};
use sim::SimNode;
use sim::node::{POOL_BYTES, setup, with_log_dirs};
use sim_machine::World;
use sim_machine::faults::{CrashPoint, StepSide};
use storage::shard::StartCounters;
use uuid::Uuid;

use crate::cluster::{BROKERS, Cluster, SETTLED};
use crate::txn_client::create;

/// The unreplicated topics on disks 0 and 1 of machine 0.
const TOPICS: [&str; 2] = ["on-metadata-disk", "on-data-disk"];

/// Longer than the interval at which a busy broker increments the start counter, which detects stale copies of a log
/// directory.
const COUNTER_ADVANCED: Duration = Duration::from_secs(6);

type Files = Vec<(String, Vec<u8>)>;

/// Machine 0 with two disks, and one record in each topic.
struct Fixture(Cluster);

impl Fixture {
    fn standalone() -> Fixture {
        let mut fixture = Fixture(Cluster::with_layout(1, 0, vec![1], 2, &[]));
        fixture.0.give_directory(0);
        fixture.start().expect("the first start");
        fixture.with_topics()
    }

    fn member() -> Fixture {
        Fixture(Cluster::with_layout(2, BROKERS, vec![1; BROKERS], 2, &[])).with_topics()
    }

    fn with_topics(self) -> Fixture {
        TOPICS.iter().for_each(|topic| create(&self.0, topic, &[0], &[]));
        assert_eq!(self.produce(), [Some(0); 2]);
        self
    }

    fn launch(&self) -> impl Future<Output = Result<SimNode, String>> + use<> {
        let (world, mut setup) = (self.disk(0), setup(1, &[("node.id", "1")]));
        setup.directory = self.0.directories[0].expect("a directory");
        setup.settings.backlog_limit = metadata::config::BacklogLimit::Bytes(1 << 30);
        with_log_dirs(&mut setup, &world, &self.0.log_dirs[0]);
        async move { SimNode::start(&world, setup).await }
    }

    /// Cuts the power, and starts the broker.
    fn start(&mut self) -> Result<(), String> {
        self.0.crash(0);
        if self.0.nodes.len() == 1 {
            self.0.nodes[0] = Some(self.0.universe.run_until(0, self.launch())?);
        } else {
            self.0.start_all();
            self.0.universe.pass(SETTLED);
        }
        Ok(())
    }

    fn stop(&mut self) {
        let node = self.0.nodes[0].take().expect("the broker runs");
        self.0.universe.run_until(0, async move { node.stop().await }).expect("a clean shutdown");
        self.0.crash(0);
    }

    fn disk(&self, number: usize) -> World {
        self.0.universe.machine(0).log_dir(number)
    }

    fn files(&self, disk: usize, prefix: &str) -> Files {
        self.disk(disk).files(|name| name.starts_with(prefix))
    }

    fn replace_files(&self, disk: usize, files: Files) {
        let disk = self.disk(disk).disk(POOL_BYTES);
        self.0.universe.run_until(0, async move {
            for (name, bytes) in files {
                disk.replace(&FileName::new(name), bytes).await.expect("a healthy disk");
            }
        });
    }

    fn produce(&self) -> [Option<i64>; 2] {
        TOPICS.map(|topic| self.0.produce(topic, "record"))
    }

    /// Produces to the topic on the data disk up to offset `end`. The records stay in the journal, with their segment
    /// writes deferred, until `decide(None)` is called.
    fn build_backlog(&self, end: i64) {
        decide(Some(Box::new(|site| matches!(site, Site::DeferCopy | Site::HoldBackfill))));
        for offset in 1..end {
            assert_eq!(self.0.produce(TOPICS[1], &"x".repeat(20_000)), Some(offset));
        }
        let shard = self.0.nodes[0].as_ref().expect("the broker runs").cores[1].shard.clone();
        self.0.universe.run_until(0, async move {
            assert_eq!(shard.checkpointer().checkpoint_both().await, Ok(true));
            assert!(shard.stats().backlog_bytes > 0);
        });
    }

    #[track_caller]
    fn assert_starts_at(&mut self, offsets: [i64; 2]) {
        self.start().expect("the broker starts");
        assert_eq!(self.produce(), offsets.map(Some));
        assert_eq!(TOPICS.map(|topic| self.0.consume(topic).len() as i64 - 1), offsets);
    }

    #[track_caller]
    fn assert_starts_without_data_disk(&mut self, cause: &str) {
        self.start().expect("the broker starts");
        assert_eq!(self.produce().map(|offset| offset.is_some()), [true, false]);
        let dirs = &self.0.nodes[0].as_ref().expect("the broker runs").cores[0].node.log_dirs;
        let reason = dirs[1].status.lost_reason().expect("a cause");
        assert!(reason.contains(cause), "{reason}");
        self.0.kill(0);
    }

    #[track_caller]
    fn assert_refuses_metadata(&mut self) {
        self.0.crash(0);
        let before = [0, 1].map(|disk| self.files(disk, ""));
        let error = self.start().expect_err("stale metadata");
        assert!(error.contains("the metadata is older") && error.contains("log salvage"), "{error}");
        assert!(before == [0, 1].map(|disk| self.files(disk, "")), "a refused start modified files");
    }
}

#[test]
fn a_full_data_disk_takes_only_its_own_partitions_offline() {
    for mut fixture in [Fixture::standalone(), Fixture::member()] {
        assert_eq!(fixture.0.produce(TOPICS[1], &"x".repeat(10_000)), Some(1));
        fixture.0.crash(0);
        fixture.disk(1).faults(|faults| faults.capacity = Some(1));
        fixture.assert_starts_without_data_disk("NoSpace");
        fixture.disk(1).faults(|faults| faults.capacity = None);
        fixture.assert_starts_at([2, 2]);
    }
}

#[test]
fn a_data_disk_with_corrupt_checkpoints_is_offline_and_untouched() {
    let mut fixture = Fixture::standalone();
    fixture.stop();
    let checkpoints = fixture.files(1, "cores/0/checkpoint-");
    checkpoints.iter().for_each(|(name, _)| fixture.disk(1).edit_file(name, |bytes| bytes.fill(0x55)));
    let before = fixture.files(1, "");
    fixture.assert_starts_without_data_disk("checkpoint");
    assert!(fixture.files(1, "") == before);
    fixture.replace_files(1, checkpoints);
    fixture.assert_starts_at([2, 1]);
}

#[test]
fn a_stale_disk_is_detected_after_a_restart_a_shutdown_or_a_few_seconds_of_load() {
    let events: [fn(&mut Fixture); 3] = [
        |fixture| fixture.start().expect("a restart"),
        Fixture::stop,
        |fixture| fixture.0.universe.pass(COUNTER_ADVANCED),
    ];
    for (event, number) in events.into_iter().flat_map(|event| [(event, 0), (event, 1)]) {
        let mut fixture = Fixture::standalone();
        let disk = fixture.disk(number);
        let stale = disk.snapshot_disk();
        assert_eq!(fixture.produce(), [Some(1); 2]);
        event(&mut fixture);
        fixture.0.crash(0);
        let current = disk.snapshot_disk();
        disk.restore_disk(&stale);
        if number == 0 {
            fixture.assert_refuses_metadata();
        } else {
            let before = fixture.files(1, "");
            fixture.assert_starts_without_data_disk("/data1 is older");
            assert!(fixture.files(1, "") == before);
        }
        disk.restore_disk(&current);
        fixture.assert_starts_at([2 + number as i64, 2]);
    }
}

#[test]
fn a_disk_copy_without_a_start_counter_is_stale_until_the_operator_accepts_it() {
    let mut fixture = Fixture::standalone();
    fixture.stop();
    for disk in [0, 1] {
        ["start-counter", "inventory"].iter().for_each(|name| fixture.disk(disk).remove_file(name));
    }
    let stale = fixture.disk(1).snapshot_disk();
    fixture.assert_starts_at([1, 1]);
    fixture.0.kill(0);
    fixture.disk(1).restore_disk(&stale);
    fixture.assert_starts_without_data_disk("log salvage /data,/data1");
    for disk in [0, 1].map(|disk| fixture.disk(disk).disk(POOL_BYTES)) {
        fixture.0.universe.run_until(0, async move { StartCounters::accept(&disk).await }).expect("accepted");
    }
    fixture.assert_starts_at([3, 1]);
}

#[test]
fn a_disk_is_not_stale_after_being_absent_or_after_a_run_without_counter_updates() {
    let mut fixture = Fixture::standalone();
    for disks in [&[0][..], &[0, 2], &[0, 1]] {
        fixture.0.log_dirs[0] = disks.to_vec();
        fixture.start().expect("the broker starts");
    }
    fixture.stop();
    let counters = [0, 1].map(|disk| fixture.files(disk, "start-counter"));
    fixture.assert_starts_at([1, 1]);
    create(&fixture.0, "later", &[0], &[]);
    fixture.stop();
    counters.into_iter().enumerate().for_each(|(disk, files)| fixture.replace_files(disk, files));
    fixture.assert_starts_at([2, 2]);
}

#[test]
fn a_power_loss_during_a_start_counter_update_makes_no_directory_stale() {
    let world = World::new(3);
    let start = || {
        let (machine, mut setup) = (world.clone(), setup(1, &[]));
        with_log_dirs(&mut setup, &world, &[0, 1, 2]);
        let node =
            world.run_until(async move { SimNode::start(&machine, setup).await }).expect("the broker starts");
        assert_eq!(node.cores.len(), 3, "a directory is offline");
        world.pass(Duration::from_secs(1));
        node
    };
    for (disk, step) in [(0, 1), (1, 1), (2, 1), (0, 2)] {
        for side in [StepSide::Before, StepSide::After] {
            let (node, disk) = (start(), world.log_dir(disk));
            disk.set_crash_point(Some(CrashPoint { step: disk.persist_steps() + step, side }));
            assert_eq!(
                world.run_until_crash_point(async move { node.cores[0].record_shutdown().await }),
                None
            );
            world.crash();
            disk.set_crash_point(None);
        }
    }
    start();
    world.kill();
}

#[test]
fn stale_metadata_log_is_rejected_or_replaced_and_no_partition_is_dropped() {
    for (mut fixture, prefix) in [(Fixture::standalone(), "meta/log-"), (Fixture::member(), "meta/quorum")] {
        let stale = fixture.files(0, prefix);
        create(&fixture.0, "later", &[0], &[]);
        assert_eq!(fixture.0.produce("later", "record"), Some(0));
        fixture.0.crash(0);
        let current = fixture.files(0, prefix);
        fixture.replace_files(0, stale);
        if fixture.0.nodes.len() == 1 {
            fixture.assert_refuses_metadata();
            fixture.replace_files(0, current);
        }
        fixture.assert_starts_at([1, 1]);
        assert_eq!(fixture.0.produce("later", "record"), Some(1));
    }
}

#[test]
fn broker_serves_its_data_disk_while_its_metadata_disk_is_lost_and_after_it_returns() {
    let mut fixture = Fixture::member();
    fixture.0.crash(0);
    let (original, id) = (fixture.disk(0).snapshot_disk(), fixture.0.directories[0].expect("a directory"));
    fixture.disk(0).swap_in_empty_disk();
    // Give the metadata directory a new ID by inverting both halves. The IDs of the data directories derive from the
    // XOR of the halves, so they stay the same.
    let (high, low) = id.as_u64_pair();
    fixture.0.directories[0] = Some(Uuid::from_u64_pair(!high, !low));
    fixture.start().expect("the broker starts");
    assert_eq!(fixture.0.produce(TOPICS[1], "record"), Some(1));
    fixture.0.crash(0);
    fixture.disk(0).restore_disk(&original);
    fixture.0.directories[0] = Some(id);
    fixture.assert_starts_at([1, 2]);
}

#[test]
fn records_survive_the_loss_of_the_journal_files_of_a_running_broker() {
    let delete: fn(&Fixture, &str) = |fixture, name| fixture.disk(1).remove_file(name);
    let replace: fn(&Fixture, &str) = |fixture, name| fixture.replace_files(1, fixture.files(1, name));
    let truncate: fn(&Fixture, &str) = |fixture, name| fixture.disk(1).edit_file(name, Vec::clear);
    for (mistake, has_backlog) in [(delete, false), (replace, false), (truncate, false), (delete, true)] {
        let mut fixture = Fixture::standalone();
        let count = if has_backlog { 10 } else { 1 };
        if has_backlog {
            fixture.build_backlog(count);
        }
        fixture
            .disk(1)
            .file_names(|name| name.contains("/journal-"))
            .iter()
            .for_each(|name| mistake(&fixture, name));
        assert_eq!(fixture.produce(), [Some(1), Some(count)]);
        fixture.0.universe.pass(SETTLED);
        assert_eq!(fixture.produce(), [Some(2), Some(count + 1)]);
        decide(None);
        fixture.assert_starts_at([3, count + 2]);
    }
}

#[test]
fn a_retained_journal_file_that_is_moved_away_at_run_time_can_be_put_back() {
    const OLDEST: &str = "cores/0/journal-00000000";
    let mut fixture = Fixture::standalone();
    fixture.build_backlog(60);
    let moved = fixture.files(1, OLDEST);
    fixture.disk(1).remove_file(OLDEST);
    decide(None);
    fixture.0.universe.pass(SETTLED);
    fixture.replace_files(1, moved);
    fixture.assert_starts_at([1, 60]);
}
