//! Tests `ringlog log` on complete data directories, written by shards on the simulated disk.

mod backlog;
mod corruption_reports;
mod swap;

use std::fs;
use std::path::{Path, PathBuf};

use base::io::{Disk, FileName, IO_BYTES_MAX, Open};
use base::record::{BatchBuilder, Codec};
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, TopicId};
use cluster::quorum::Voter;
use metadata::config::TopicSettings;
use metadata::{MetadataRecord, PartitionState, ReplicaKey};
use serde_json::Value;
use sim_machine::{SimDisk, World, recover};
use storage::partition::HostedPartition;
use storage::shard::{AppendError, Shard, ShardSettings};

use crate::ringlog::ringlog;

fn verify(dir: &Path) -> (u64, Value) {
    let (damages, lines) = ringlog(&["verify", dir.to_str().expect("text")]);
    let report = lines.iter().find(|line| line["kind"] == "report").expect("a report").clone();
    (damages, report)
}

const POOL: usize = 8 << 20;
const PARTITIONS: i32 = 3;
const BATCHES: u64 = 900;

fn key(index: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(uuid::Uuid::from_u128(7)), index }
}

async fn create_topic(disk: SimDisk) {
    let own = ReplicaKey { node: NodeId(1), directory: uuid::Uuid::from_u128(1) };
    let mut log = Voter::open(disk, own, &[own]).await.expect("an empty directory");
    let mut records = vec![MetadataRecord::TopicCreated { id: key(0).topic, name: "events".to_owned() }];
    records.extend((0..PARTITIONS).map(|index| MetadataRecord::PartitionCreated {
        key: key(index),
        state: PartitionState::new(vec![NodeId(0)], CoreId(0)),
    }));
    log.append(&records).await.expect("a fitting change");
}

/// Opens a shard on the simulated disk's current contents.
async fn open_shard(world: &World) -> Shard<SimDisk> {
    let settings = TopicSettings { segment_bytes: 1 << 20, ..TopicSettings::default() };
    let hosted: Vec<_> = (0..PARTITIONS)
        .map(|index| HostedPartition {
            topic_name: "test".to_owned(),
            key: key(index),
            core: CoreId(0),
            leader_epoch: LeaderEpoch(0),
            settings: settings.clone(),
        })
        .collect();
    let disk = world.disk(POOL);
    let mut recovered = recover(&disk, &hosted, 1, world.now()).await.expect("recovery");
    let journals =
        ShardSettings { journal_bytes: 1 << 20, journal_bytes_first: 1 << 20, ..ShardSettings::default() };
    let shard = recovered.cores.remove(0).open(journals, world.now()).await.expect("open");
    world.run_shard(&shard);
    shard
}

/// Appends `BATCHES` batches of up to 9 KB sequentially, spread over all partitions.
async fn run_shard(world: &World) -> Shard<SimDisk> {
    create_topic(world.disk(POOL)).await;
    let shard = open_shard(world).await;
    for i in 0..BATCHES as usize {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1_000 + i as i64, None, Some(&vec![i as u8; 10 + (i * 37) % 9_000]), &[]);
        let batch = builder.finish();
        let ticket = loop {
            match shard.append(world.now(), key(i as i32 % PARTITIONS), &batch) {
                Ok(appended) => break appended.ticket,
                Err(AppendError::Backpressure) => shard.wait_for_capacity().await,
                Err(error) => panic!("{error}"),
            }
        };
        shard.until_durable(ticket).await.expect("online");
    }
    shard
}

/// Copies every file of the simulated disk to a real directory.
async fn export(disk: SimDisk, to: PathBuf) {
    let mut dirs: Vec<FileName> = ["meta", "inventory", "cores", "topics"].map(FileName::new).into();
    while let Some(dir) = dirs.pop() {
        fs::create_dir_all(to.join(dir.as_str())).expect("a writable directory");
        for entry in disk.list(&dir).await.expect("listed") {
            if entry.is_dir {
                dirs.push(entry.name);
                continue;
            }
            let file = disk.open(&entry.name, Open::Existing).await.expect("there");
            let mut bytes = Vec::new();
            while (bytes.len() as u64) < entry.len {
                let chunk = disk.read(&file, bytes.len() as u64, IO_BYTES_MAX).await.expect("readable");
                bytes.extend_from_slice(&chunk);
            }
            bytes.truncate(entry.len as usize);
            fs::write(to.join(entry.name.as_str()), bytes).expect("a writable directory");
        }
    }
}

/// Returns the data directory of a shard that shut down cleanly or, if `clean` is false, crashed.
fn data_dir(seed: u64, clean: bool) -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let world = World::new(seed);
    world.run(|inner| async move {
        let shard = run_shard(&inner).await;
        if clean {
            shard.close(inner.now()).await.expect("closed");
        }
    });
    world.crash();
    let (inner, to) = (world.clone(), dir.path().to_owned());
    world.run_until(async move { export(inner.disk(POOL), to).await });
    dir
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).expect("there");
    bytes[at] ^= 0x10;
    fs::write(path, bytes).expect("a writable directory");
}

fn first_segment(dir: &Path) -> PathBuf {
    dir.join(FileName::partition_dir(key(0)).as_str()).join("00000000000000000000.log")
}

#[test]
fn cleanly_closed_directory_verifies_without_the_journal() {
    let dir = data_dir(1, true);
    let (damages, report) = verify(dir.path());
    assert_eq!(damages, 0);
    assert_eq!((report["batches"].as_u64(), report["batchesInJournal"].as_u64()), (Some(BATCHES), Some(0)));
    assert_eq!(report["partitions"], PARTITIONS);
    assert!(report["segments"].as_u64() > Some(PARTITIONS as u64), "a roll was tested: {report}");
}

#[test]
fn crashed_directory_verifies_with_its_journal() {
    for seed in 2..6 {
        let dir = data_dir(seed, false);
        let (damages, report) = verify(dir.path());
        assert_eq!(damages, 0, "seed {seed}");
        let (batches, journal) = (report["batches"].as_u64(), report["batchesInJournal"].as_u64());
        assert_eq!(batches.zip(journal).map(|(b, j)| b + j), Some(BATCHES), "seed {seed}: {report}");
        assert!(journal > Some(0) && batches > Some(0), "both were tested: {report}");
    }
}

#[test]
fn verify_detects_corrupt_and_missing_data() {
    let dir = data_dir(7, false);
    flip(&first_segment(dir.path()), 3_000);
    assert_eq!(verify(dir.path()).0, 1, "a batch in a segment");

    let dir = data_dir(7, false);
    fs::remove_file(first_segment(dir.path())).expect("there");
    assert_eq!(verify(dir.path()).0, 1, "a segment");

    let dir = data_dir(7, false);
    for slot in 0..2 {
        flip(&dir.path().join(format!("cores/0/checkpoint-{slot}")), 60);
    }
    assert!(verify(dir.path()).0 > 0, "both checkpoints");

    let dir = data_dir(7, false);
    let logs = fs::read_dir(dir.path().join("meta")).expect("there");
    for log in logs {
        fs::remove_file(log.expect("listed").path()).expect("there");
    }
    let (_, report) = verify(dir.path());
    assert_eq!(report["partitions"], 0, "without metadata nothing is hosted: {report}");
}

#[test]
fn verify_and_doctor_report_a_missing_cores_directory() {
    let dir = data_dir(7, true);
    let stored_files = || {
        let mut doctor = std::process::Command::new(env!("CARGO_BIN_EXE_ringlog"));
        let output =
            doctor.args(["doctor", "--json", "--data"]).arg(dir.path()).output().expect("doctor runs");
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let mut findings = report["findings"].as_array().expect("a list").iter();
        findings.find(|finding| finding["condition"] == "stored files").expect("a finding")["current"]
            .to_string()
    };
    assert_eq!(stored_files(), "\"complete\"");
    for (lost, message) in [("cores", "cores/0 is missing"), ("inventory", ".log holds records")] {
        fs::remove_dir_all(dir.path().join(lost)).expect("removed");
        assert!(verify(dir.path()).0 > 0, "without {lost}");
        assert!(stored_files().contains(message), "{}", stored_files());
    }
}

#[test]
fn bad_flushed_frame_is_corruption_but_bad_last_frame_is_a_torn_write() {
    let dir = data_dir(8, false);
    let (_, lines) = ringlog(&["dump", dir.path().join("cores/0").to_str().expect("text")]);
    let sound = verify(dir.path()).1["batchesInJournal"].as_u64().expect("a count");
    // The newest file is the one whose header has the highest incarnation.
    let (mut newest, mut file, mut frames) = (0, String::new(), Vec::new());
    let mut current = String::new();
    for line in &lines {
        match line["kind"].as_str() {
            Some("file") => current = line["file"].as_str().expect("text").to_owned(),
            Some("journal") if line["incarnation"].as_u64() > Some(newest) => {
                newest = line["incarnation"].as_u64().expect("a number");
                (file, frames) = (current.clone(), Vec::new());
            }
            Some("frame") if current == file => {
                frames.push(line["position"].as_u64().expect("a number") as usize);
            }
            _ => {}
        }
    }
    assert!(frames.len() > 10, "the newest journal holds {} frames", frames.len());

    let last = *frames.last().expect("not empty");
    flip(Path::new(&file), last + 40);
    let (damages, report) = verify(dir.path());
    assert_eq!(damages, 0, "the last frame has no later flush mark: torn, not damaged");
    assert_eq!(report["batchesInJournal"].as_u64(), Some(sound - 1));

    flip(Path::new(&file), frames[frames.len() - 5] + 40);
    assert!(verify(dir.path()).0 > 0, "a later frame says that this one was flushed");
}

#[test]
fn corruption_found_by_the_broker_is_listed_from_its_data_directory() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let world = World::new(11);
    world.run(|inner| async move {
        run_shard(&inner).await.close(inner.now()).await.expect("closed");
    });
    world.kill();
    let (found, next) = world.run(|inner| async move {
        let disk = inner.disk(POOL);
        let segment = FileName::partition_dir(key(0)).join("00000000000000000000.log");
        let file = disk.open(&segment, Open::Existing).await.expect("there");
        let read = disk.read(&file, 8192, 4096).await.expect("readable");
        let mut block = disk.take(4096).expect("memory");
        block[..4096].copy_from_slice(&read);
        block[1_000] ^= 2;
        disk.write(&file, 8192, disk.seal(block, 4096)).await.expect("written");
        disk.flush(&file).await.expect("flushed");
        let shard = open_shard(&inner).await;
        let mut from = base::Offset(0);
        let fenced = loop {
            match shard.read(key(0), from, 4096, true).await {
                Ok(fetched) => {
                    let first = fetched.slices.first().expect("a record");
                    from = base::record::BatchHeader::peek(first).expect("a header").next_offset();
                }
                Err(storage::shard::FetchError::Quarantined(range)) => break range,
                Err(error) => panic!("{error}"),
            }
        };
        shard.close(inner.now()).await.expect("closed");
        (fenced.first.0, fenced.end.0)
    });
    let (inner, to) = (world.clone(), dir.path().to_owned());
    world.run_until(async move { export(inner.disk(POOL), to).await });
    let (damages, lines) = ringlog(&["damage", dir.path().to_str().expect("text")]);
    assert_eq!(damages, 1, "{lines:?}");
    let line = lines.iter().find(|line| line["kind"] == "damage").expect("a line");
    assert_eq!((&line["topic"], &line["partition"]), (&Value::from("events"), &Value::from(0)));
    assert_eq!((line["firstOffset"].as_i64(), line["nextReadable"].as_i64()), (Some(found), Some(next)));
    assert!(verify(dir.path()).0 > 0, "it is still there");
}

#[test]
fn a_truncation_in_the_journal_is_not_reported_as_corruption() {
    let (dir, world) = (tempfile::tempdir().expect("a temporary directory"), World::new(2));
    world.run(|world| async move {
        run_shard(&world).await.truncate(key(0), Offset(5), LeaderEpoch(1)).await.expect("truncated");
    });
    world.crash();
    world.run_until(export(world.disk(POOL), dir.path().to_owned()));
    let (corruptions, report) = verify(dir.path());
    assert_eq!(corruptions, 0, "{report}");
}
