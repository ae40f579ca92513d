//! Tests unreadable blocks at startup. Recovery must fail if such a block may hold acknowledged records, and succeed
//! otherwise.

use std::time::Duration;

use ::storage::journal::{FILE_HEADER_BYTES, FileHeader, FrameHeader, FrameView, file_number};
use ::storage::partition::HostedPartition;
use ::storage::shard::{Checkpoint, RecoveryError, RecoveryReport, Shard, ShardSettings};
use base::CoreId;
use base::io::{BLOCK, Disk, DiskOp, FileName, IO_BYTES_MAX, Open};
use metadata::config::TopicSettings;
use sim_machine::script::{batch, fills, journals, key};
use sim_machine::{SimDisk, World, script as storage};

const POOL: usize = 8 << 20;
const JOURNAL: u64 = 64 * 1024;
const SEED: u64 = 5;

fn hosted() -> Vec<HostedPartition> {
    storage::hosted(1, &TopicSettings { segment_bytes: 128 * 1024, ..TopicSettings::default() })
}

async fn start(world: &World) -> Result<(Shard<SimDisk>, RecoveryReport), RecoveryError> {
    let settings = ShardSettings { journal_files: 3, ..journals(JOURNAL) };
    let started = storage::start(world, POOL, &hosted(), settings).await?;
    world.run_clock(&started.0, Duration::from_millis(50));
    Ok(started)
}

async fn produce(world: &World, shard: &Shard<SimDisk>, fill: u8) {
    let batch = batch(fill, 500 + usize::from(fill) * 211 % 9_000);
    storage::produce(world, shard, key(0), &batch).await;
}

/// Returns a machine that was killed after a failed flush, and its acknowledged batches, each identified by the byte
/// that its record value repeats. The journal spans two files, and the failed frame is in both.
fn killed_after_a_move() -> (World, Vec<u8>) {
    let world = World::new(SEED);
    let acknowledged = world.run(|w| async move {
        let (shard, _) = start(&w).await.expect("an empty directory");
        for fill in 0..60 {
            produce(&w, &shard, fill).await;
        }
        w.sleep(Duration::from_secs(2)).await;
        for fill in 60..63 {
            produce(&w, &shard, fill).await;
        }
        w.sleep(Duration::from_millis(300)).await;
        let flush = w.counters().ops + 2;
        w.faults(|f| f.eio_at = [flush].into());
        for fill in 63..66 {
            produce(&w, &shard, fill).await;
        }
        assert_eq!(shard.stats().journals_failed, 1);
        (0..66).collect()
    });
    world.kill();
    (world, acknowledged)
}

/// Returns the name and contents of each file in the core's directory.
async fn files(disk: &SimDisk) -> Vec<(FileName, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in disk.list(&FileName::core_dir(CoreId(0))).await.expect("listed") {
        let file = disk.open(&entry.name, Open::Existing).await.expect("there");
        let mut bytes = Vec::new();
        while (bytes.len() as u64) < entry.len {
            bytes.extend_from_slice(&disk.read(&file, bytes.len() as u64, IO_BYTES_MAX).await.expect("read"));
        }
        files.push((entry.name, bytes));
    }
    files
}

/// Returns the journal blocks that recovery needs: those of frames that are neither checkpointed nor superseded by
/// the next file, and the block after the last frame of the last file.
fn needed(files: &[(FileName, Vec<u8>)]) -> Vec<(FileName, u64)> {
    let checkpoints = files.iter().filter_map(|(_, bytes)| Checkpoint::decode(bytes));
    let included = checkpoints.max_by_key(|c| c.generation).expect("a checkpoint").included;
    let journals = files.iter().filter(|(name, _)| file_number(name.base()).is_some());
    let mut used: Vec<(FileHeader, &(FileName, Vec<u8>))> =
        journals.filter_map(|file| Some((FileHeader::read(&file.1)?, file))).collect();
    used.sort_by_key(|(header, _)| header.incarnation());
    let mut needed = Vec::new();
    for (i, (header, (name, bytes))) in used.iter().enumerate() {
        let next = used.get(i + 1).map(|(header, _)| header.first_sequence());
        let (mut at, mut sequence) = (FILE_HEADER_BYTES, header.first_sequence());
        while next.is_none_or(|next| sequence < next) {
            let Ok(view) = FrameView::verify(&bytes[at as usize..], header.incarnation(), sequence) else {
                if next.is_none() {
                    needed.push((name.clone(), at));
                }
                break;
            };
            let end = at + view.header.disk_bytes() as u64;
            if sequence > included {
                needed.extend((at..end).step_by(BLOCK).map(|block| (name.clone(), block)));
            }
            (at, sequence) = (end, sequence + 1);
        }
    }
    needed
}

/// Runs recovery with the given file positions unreadable. Returns the report and the recovered batches, each
/// identified by the byte that its record value repeats.
fn started_without(bad: &[(FileName, u64)]) -> Result<(RecoveryReport, Vec<u8>), RecoveryError> {
    let (world, _) = killed_after_a_move();
    world.faults(|f| {
        for (name, at) in bad {
            f.bad_blocks.entry(name.clone()).or_default().insert(at / BLOCK as u64);
        }
    });
    let before = world.run(|w| async move {
        let (shard, report) = start(&w).await?;
        for fill in 66..70 {
            produce(&w, &shard, fill).await;
        }
        let read = fills(&shard, key(0)).await;
        Ok::<_, RecoveryError>((report, read))
    })?;
    // A second recovery must also succeed on the files that the first one left.
    world.crash();
    world.faults(|f| f.bad_blocks.clear());
    let again = world.run(|w| async move {
        let (shard, report) = start(&w).await.expect("a sound disk");
        assert_eq!(report.frames_corrupt, 0);
        fills(&shard, key(0)).await
    });
    assert_eq!(again, before.1);
    Ok(before)
}

#[test]
fn unreadable_journal_block_fails_recovery_only_if_it_may_hold_a_record() {
    let (world, mut all) = killed_after_a_move();
    let files = world.run(|w| async move { files(&w.disk(POOL)).await });
    let needed = needed(&files);
    all.extend(66..70);
    let (mut refused, mut in_used, mut headers) = (0, 0, 0);
    for (name, bytes) in files.iter().filter(|(name, _)| file_number(name.base()).is_some()) {
        let used = FileHeader::read(bytes).is_some();
        for at in (0..bytes.len() as u64).step_by(BLOCK) {
            let bad = (name.clone(), at);
            match started_without(std::slice::from_ref(&bad)) {
                Ok((report, read)) => {
                    assert!(!needed.contains(&bad), "{bad:?} was needed: {report:?}");
                    assert_eq!(read, all, "{bad:?}");
                    assert_eq!(
                        (report.frames_corrupt, report.partitions_quarantined.len()),
                        (0, 0),
                        "{bad:?}"
                    );
                    headers += usize::from(at == 0);
                    in_used += usize::from(used && at > 0);
                }
                Err(RecoveryError::Disk(error)) => {
                    assert_eq!((error.op, &error.file), (DiskOp::Read, name));
                    assert!(needed.contains(&bad), "{bad:?} was not needed");
                    refused += 1;
                }
                Err(error) => panic!("{bad:?}: {error}"),
            }
        }
    }
    assert_eq!(refused, needed.len());
    assert!(refused >= 5 && in_used > 10 && headers >= 3, "{refused} {in_used} {headers}");
}

/// The frame whose flush failed is still in the old journal file, but all blocks from that frame onward are
/// unreadable.
#[test]
fn failed_journal_file_may_be_unreadable_from_the_failed_frame_on() {
    let (world, mut all) = killed_after_a_move();
    let files = world.run(|w| async move { files(&w.disk(POOL)).await });
    let needed = needed(&files);
    let first = &needed[0].0;
    let (_, bytes) = files.iter().find(|(name, _)| name == first).expect("the one that failed");
    let last = needed.iter().filter(|(name, _)| name == first).map(|(_, at)| *at).max().expect("a frame");
    assert!(FrameHeader::peek(&bytes[last as usize + BLOCK..]).is_some(), "the frame that failed");
    let bad: Vec<_> = (last + BLOCK as u64..bytes.len() as u64)
        .step_by(BLOCK)
        .chain([0])
        .map(|at| (first.clone(), at))
        .collect();
    let (report, read) = started_without(&bad).expect("a start");
    all.extend(66..70);
    assert_eq!(read, all);
    assert_eq!(
        (report.frames_corrupt, report.unreadable_skipped),
        (0, 2),
        "its header, and what is behind its frames"
    );
}

#[test]
fn unreadable_checkpoint_is_skipped_if_the_journal_covers_the_other_checkpoint() {
    let (world, mut all) = killed_after_a_move();
    let files = world.run(|w| async move { files(&w.disk(POOL)).await });
    all.extend(66..70);
    let slots: Vec<FileName> = files
        .iter()
        .filter(|(name, _)| name.base().starts_with("checkpoint-"))
        .map(|(name, _)| name.clone())
        .collect();
    assert_eq!(slots.len(), 2);
    let mut whole = 0;
    for slot in &slots {
        match started_without(&[(slot.clone(), 0)]) {
            Ok((report, read)) => {
                assert_eq!(read, all);
                assert!(report.unreadable_skipped > 0);
                whole += 1;
            }
            Err(RecoveryError::JournalGap { .. }) => {}
            Err(error) => panic!("{slot}: {error}"),
        }
    }
    assert!(whole > 0);
    let both: Vec<_> = slots.iter().map(|slot| (slot.clone(), 0)).collect();
    let refused = started_without(&both);
    assert!(matches!(&refused, Err(RecoveryError::Disk(error)) if error.op == DiskOp::Read), "{refused:?}");
}
