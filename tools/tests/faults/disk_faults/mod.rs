//! Tests a real broker on a disk that hangs, is slow, or loses power.
//!
//! These tests need root, loop devices, and the Debian packages nbdkit, libnbd-bin, fuse3 and e2fsprogs.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::checked_producer::{Lane, Log, Shape};
use crate::faulty_disk::{Fault, Rig};
use crate::harness::{Client, Want, batch, samples, until, until_within, values};
use crate::process::Process;
use rustix::process::Signal;
use wire::{ApiKey, ErrorCode};

const SETTINGS: [&str; 5] = [
    "memory.pool_bytes=33554432",
    "journal.first_file_bytes=4194304",
    "journal.file_bytes=8388608",
    "ringlog.disk.ballast.bytes=1048576",
    "log.scrub.io.max.bytes.per.second=0",
];

/// Returns a client whose timeout is longer than the broker's disk I/O timeout.
fn patient(process: &Process) -> Client {
    let client = process.client();
    client.stream.set_read_timeout(Some(crate::process::PATIENCE * 2)).expect("a timeout");
    client
}

#[test]
fn the_first_start_after_an_unreported_write_error_succeeds() {
    let rig = Rig::with(Fault::Errors);
    let mut process = Process::start(&rig.data(), "0", &SETTINGS);
    for (topic, flush_messages) in [("durable", "1"), ("relaxed", "1000000")] {
        assert_eq!(
            process.client().create_topic(topic, 1, &[("flush.messages", flush_messages)]),
            ErrorCode::None
        );
    }
    for (offset, is_synced_by_another_process) in (0..).zip([false, true]) {
        assert_eq!(process.client().produce("durable", 0, -1, &batch(&[b"kept"])), (ErrorCode::None, offset));
        assert_eq!(process.client().produce("relaxed", 0, -1, &batch(&[b"cached"])).0, ErrorCode::None);
        process.kill();
        rig.fail_writes(true);
        let files = std::fs::read_dir(rig.data().join("cores/0")).expect("the core's directory");
        let files = files.map(|entry| entry.expect("an entry").path().display().to_string());
        let failed = files.filter(|path| path.contains("journal-relaxed-")).filter(|path| {
            // Another test's sync may have written the pages, so dirty one page again. A direct read then forces that
            // page's writeback, which fails and leaves the error pending for the next flush.
            let dd = |args: [&str; 2]| {
                let output = Command::new("dd")
                    .args([&format!("if={path}"), "bs=4096", "count=1"])
                    .args(args)
                    .output();
                output.expect("dd runs").status.success()
            };
            assert!(dd([&format!("of={path}"), "conv=notrunc"]));
            !dd(["of=/dev/null", "iflag=direct"])
        });
        assert!(failed.count() > 0, "no writeback failed");
        rig.fail_writes(false);
        if is_synced_by_another_process {
            let data = std::fs::File::open(rig.data()).expect("the data directory");
            assert_eq!(rustix::fs::syncfs(data), Err(rustix::io::Errno::IO));
        }
        process = Process::start(&rig.data(), "0", &SETTINGS);
        until("the error is logged", || process.said().contains("failed before startup"));
    }
    assert_eq!(values(&process.client().fetch("durable", 0, 0, Want::default()).2).len(), 2);
    process.stop();
}

#[test]
fn hung_disk_is_detected_by_timeout_and_the_broker_recovers_with_it() {
    let rig = Rig::with(Fault::Hang);
    let process = Process::start(&rig.data(), "0,1", &SETTINGS);
    let mut client = patient(&process);
    assert_eq!(client.create_topic("t", 2, &[]), ErrorCode::None);
    let mut acknowledged = Vec::new();
    for i in 0..20_u8 {
        for partition in [0, 1] {
            let (error, offset) = client.produce("t", partition, -1, &batch(&[&[i]]));
            assert_eq!(error, ErrorCode::None);
            acknowledged.push((partition, offset, vec![i]));
        }
    }

    let hang = rig.hang();
    let mut waiting = [patient(&process), patient(&process)];
    for (partition, client) in (0..).zip(&mut waiting) {
        client.send_produce(9, "t", partition, -1, &batch(&[b"during"]));
    }
    // Reads are still served from memory.
    let readable = |partition| {
        let (error, _, records) = process.client().fetch("t", partition, 0, Want::default());
        assert_eq!(error, ErrorCode::None);
        values(&records).len()
    };
    assert_eq!([readable(0), readable(1)], [20, 20]);
    for client in &mut waiting {
        // A connection on the partition's own core is closed, because that core has already encoded the response. A
        // connection on another core gets an error response instead.
        if let Some(body) = client.receive_unless_closed(ApiKey::Produce, 9) {
            assert_eq!(
                crate::harness::produced(9, &body).0,
                ErrorCode::KafkaStorageError,
                "nothing was flushed"
            );
        }
    }
    until("both cores say so", || process.metric("ringlog_offline") == 2);
    assert_eq!([readable(0), readable(1)], [20, 20], "reads go on");
    assert!(process.said().contains("timed out"), "{}", process.said());

    drop(hang);
    until("both cores are online again", || process.metric("ringlog_offline") == 0);
    for partition in [0, 1] {
        let (error, offset) = client.produce("t", partition, -1, &batch(&[b"after"]));
        assert_eq!(error, ErrorCode::None);
        acknowledged.push((partition, offset, b"after".to_vec()));
    }
    process.stop();
    let process = Process::start(&rig.data(), "0,1", &SETTINGS);
    for (partition, offset, value) in acknowledged {
        let (error, _, records) = process.client().fetch("t", partition, offset, Want::default());
        assert_eq!(error, ErrorCode::None);
        assert_eq!(values(&records)[0], (offset, value));
    }
    process.stop();
}

#[test]
fn shutdown_on_a_hung_disk_completes_once_the_disk_recovers() {
    let rig = Rig::with(Fault::Hang);
    let mut process = Process::start(&rig.data(), "0", &SETTINGS);
    let mut client = process.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    for i in 0..20_u8 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&[i]])).0, ErrorCode::None);
    }
    drop(client);
    let hang = rig.hang();
    process.signal(Signal::TERM);
    assert_eq!(process.ended_within(Duration::from_secs(3)), None, "the segment is not written yet");
    drop(hang);
    let status = process.ended_within(crate::process::PATIENCE).expect("its end");
    assert!(status.success(), "{}", process.said());
    let process = Process::start(&rig.data(), "0", &SETTINGS);
    let log = Log::read(&mut process.client(), "t", 0);
    assert_eq!(log.len(), 20);
    process.stop();
}

#[test]
fn metrics_are_updated_while_group_lag_waits_for_a_hung_disk() {
    let rig = Rig::with(Fault::Hang);
    let settings = [&SETTINGS[..], &["offsets.topic.num.partitions=1"]].concat();
    let process = Process::start(&rig.data(), "0", &settings);
    let mut client = process.client();
    assert_eq!(client.create_topic("t", 1, &[]), ErrorCode::None);
    let value = vec![7_u8; 64_000];
    for offset in 0..3 {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&value])), (ErrorCode::None, offset));
    }
    until("the coordinator is available", || client.committed("g", "t").is_some());
    until("the offset is committed", || client.commit("g", "t", 1) == ErrorCode::None);
    drop(client);
    // After a restart the records are only on disk. A scrape before the disk hangs would cache their timestamp.
    process.stop();
    let process = Process::start(&rig.data(), "0", &settings);
    let mut client = process.client();
    until("the group is loaded", || client.committed("g", "t") == Some(1));
    until("the partition is online", || client.list_offset("t", 0, -1).offset == 3);

    let hang = rig.hang();
    let has_lag = |page: &str| page.contains("ringlog_group_lag{");
    assert!(!has_lag(&process.page("/metrics")), "group lag did not wait for the disk");
    let second_client = process.client();
    // Give up before the read times out, because that also ends the wait for group lag.
    until_within(crate::harness::PATIENCE, "the second connection is counted", || {
        let page = process.page("/metrics");
        assert!(!has_lag(&page), "group lag no longer waits for the disk");
        samples(&page, "ringlog_connections")[0] >= 2.0
    });

    drop(hang);
    until("group lag is reported", || has_lag(&process.page("/metrics")));
    drop((client, second_client));
    process.stop();
}

#[test]
fn slow_disk_is_not_treated_as_failed() {
    let rig = Rig::slow(Fault::Errors, 20);
    let process = Process::start(&rig.data(), "0,1", &SETTINGS);
    let mut client = process.client();
    assert_eq!(client.create_topic("t", 2, &[]), ErrorCode::None);
    for i in 0..30_u8 {
        assert_eq!(client.produce("t", i32::from(i % 2), -1, &batch(&[&[i]])).0, ErrorCode::None);
    }
    assert_eq!(process.metric("ringlog_offline") + process.metric("ringlog_journals_failed_total"), 0);
    process.kill();
    let process = Process::start(&rig.data(), "0,1", &SETTINGS);
    for partition in [0, 1] {
        assert_eq!(Log::read(&mut process.client(), "t", partition).len(), 15);
    }
    process.stop();
}

#[test]
fn power_loss_under_load_loses_no_acknowledged_records() {
    let mut rig = Rig::with(Fault::PowerLoss);
    let process = Process::start(&rig.data(), "0,1", &SETTINGS);
    let mut client = process.client();
    assert_eq!(client.create_topic("t", 3, &[("segment.bytes", "1048576")]), ErrorCode::None);
    let rest = Duration::from_millis(1);
    let shape = |partition, bytes| Shape { topic: "t", partition, bytes, keys: 0, rest, may_fail: true };
    let shapes = [shape(0, 200), shape(1, 20_000), shape(2, 420_000)];
    let mut lanes: Vec<Lane> =
        shapes.into_iter().enumerate().map(|(i, shape)| Lane::open(&mut client, i, shape)).collect();
    let (addr, acknowledged) = (process.addr, [const { AtomicU64::new(0) }; 3]);
    std::thread::scope(|scope| {
        for (lane, acknowledged) in lanes.iter_mut().zip(&acknowledged) {
            scope.spawn(move || lane.run(addr, acknowledged));
        }
        let counts = || acknowledged.each_ref().map(|count| count.load(Ordering::Relaxed));
        // If a producer fails, its error surfaces when its thread is joined.
        let end = Instant::now() + Duration::from_secs(120);
        while (counts().contains(&0) || counts().iter().sum::<u64>() < 300) && Instant::now() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
        rig.cut_power();
        process.kill();
    });
    let data = rig.after_power_cut();
    let process = Process::start(&data, "0,1", &SETTINGS);
    for (partition, lane) in (0..).zip(&mut lanes) {
        assert!(!lane.acknowledged.is_empty(), "the cut came too early for {:?}", lane.shape);
        lane.resume(process.addr);
        lane.check(&Log::read(&mut process.client(), "t", partition));
    }
    process.stop();
}

/// These batches are written directly to a reused segment file (as extents), and rely on the journal's flush for
/// durability. The test uses one producer and one core, because any other flush would also flush the disk's cache and
/// hide a missing flush.
#[test]
fn power_loss_loses_no_extents_in_a_reused_segment_file() {
    let mut rig = Rig::with(Fault::PowerLoss);
    // Disable deferred segment writes, because the file of a segment with deferred blocks is never reused.
    let settings =
        [&SETTINGS[..], &["log.retention.check.interval.ms=50", "journal.backlog_bytes=0"]].concat();
    let process = Process::start(&rig.data(), "0", &settings);
    let mut client = process.client();
    // Files below 1 MiB are not kept for reuse. A segment of this size holds 23 records.
    let segments = ("segment.bytes", "1500000");
    let brief = [segments, ("retention.bytes", "1"), ("file.delete.delay.ms", "0")];
    assert_eq!(client.create_topic("old", 1, &brief), ErrorCode::None);
    assert_eq!(client.create_topic("t", 1, &[segments]), ErrorCode::None);
    let value = |offset: i64| vec![offset as u8; 64_000];
    let mut end = 0;
    let mut append = |client: &mut Client| {
        assert_eq!(client.produce("t", 0, -1, &batch(&[&value(end)])), (ErrorCode::None, end));
        end += 1;
    };
    (0..20).for_each(|_| append(&mut client));
    // Wait until the first segment has its own file. Otherwise it could take the recycled file that is meant for the
    // next segment.
    until("the first segment has a file", || process.metric("ringlog_segment_bytes_total") > 0);
    for _ in 0..30 {
        assert_eq!(client.produce("old", 0, -1, &batch(&[&value(255)])).0, ErrorCode::None);
    }
    until("a file is kept", || process.metric("ringlog_reusable_bytes") > 0);
    (0..8).for_each(|_| append(&mut client));
    until("the next segment has taken it", || process.metric("ringlog_reusable_bytes") == 0);
    // Append more records, so that the last records are not made durable by the flushes of the segment roll.
    (0..10).for_each(|_| append(&mut client));
    rig.cut_power();
    process.kill();
    let process = Process::start(&rig.after_power_cut(), "0", &SETTINGS);
    let mut client = process.client();
    assert_eq!(client.list_offset("t", 0, -1).offset, end, "the end of what was acknowledged");
    for offset in end - 20..end {
        let (error, _, records) = client.fetch("t", 0, offset, Want::default());
        assert_eq!(error, ErrorCode::None);
        assert!(values(&records)[0] == (offset, value(offset)), "the record at {offset} is another");
    }
    process.stop();
}
