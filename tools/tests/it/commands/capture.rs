//! `ringlog bench capture`, and the replay of its file.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};

use base::record::{BatchBuilder, Codec};
use serde_json::Value;
use wire::{ApiKey, ErrorCode};

use super::{Running, World};
use crate::harness::{directory, until};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Starts a capture and waits until it has the first end offsets.
fn start(world: &World, file: &Path, options: &str) -> Running {
    let line = format!("bench capture --format json {options} --out");
    let mut running = world.spawn(&[words(&line), vec![file.to_str().unwrap()]].concat());
    let mut first = String::new();
    BufReader::new(running.0.as_mut().unwrap().stderr.as_mut().unwrap()).read_line(&mut first).unwrap();
    assert!(first.starts_with("watching"), "{first}");
    running
}

/// Ends a capture with Ctrl-C.
fn finish(running: Running) -> Value {
    let pid = rustix::process::Pid::from_child(running.0.as_ref().unwrap());
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let said = running.finish();
    assert_eq!(said.code, Some(130), "{}", said.err);
    serde_json::from_str(&said.out).unwrap()
}

fn batch(codec: Codec, records: u64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(codec);
    for record in 1..=records {
        let id = record.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let value =
            format!(r#"{{"customer": "secret-{id:x}", "status": "confirmed", "total": {}}}"#, id % 9973);
        builder.push(load::clock::wall_ms(), Some(b"secret-key"), Some(value.as_bytes()), &[]);
    }
    builder.finish()
}

/// Forwards connections to the broker, and records the API key of each request.
fn record_apis(listener: TcpListener, broker: SocketAddr) -> Arc<Mutex<BTreeSet<i16>>> {
    let apis = Arc::new(Mutex::new(BTreeSet::new()));
    let recorded = Arc::clone(&apis);
    std::thread::spawn(move || {
        for mut client in listener.incoming().map(Result::unwrap) {
            let (mut server, apis) = (TcpStream::connect(broker).unwrap(), Arc::clone(&apis));
            let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            std::thread::spawn(move || std::io::copy(&mut from, &mut to));
            std::thread::spawn(move || {
                let mut size = [0; 4];
                while client.read_exact(&mut size).is_ok() {
                    let mut frame = vec![0; u32::from_be_bytes(size) as usize];
                    client.read_exact(&mut frame)?;
                    apis.lock().unwrap().insert(i16::from_be_bytes([frame[0], frame[1]]));
                    server.write_all(&[&size[..], &frame].concat())?;
                }
                server.shutdown(Shutdown::Both)
            });
        }
    });
    recorded
}

#[test]
fn a_capture_sends_only_read_requests_respects_max_bytes_and_stores_no_record_contents() {
    let (dir, listener) = (directory(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (file, proxy) = (dir.path().join("load.toml"), listener.local_addr().unwrap());
    let advertised = format!("advertised.listeners=PLAINTEXT://{proxy}");
    let mut world = World::with("0", &[&advertised, "auto.create.topics.enable=true"]);
    let apis = record_apis(listener, world.broker.addr());
    world.address = proxy.to_string();
    world.ok(&words("topic create orders -p 1 --config cleanup.policy=compact"));
    world.topic("other", &[1]);
    world.ok(&words("consume -t other -g abandoned -e"));
    apis.lock().unwrap().clear();

    let out = file.to_str().unwrap();
    world.refused(&["bench", "capture", "-t", "typo", "-o", out], 3, "no topic matches typo");
    world.refused(&["bench", "capture", "--duration", "1s", "-o", out], 3, "no new records");
    let capture = start(&world, &file, "--duration 1h --max-bytes 20000 --exclude oth*");
    let mut client = world.broker.client();
    for _ in 0..20 {
        assert_eq!(client.produce("orders", 0, -1, &batch(Codec::None, 50)).0, ErrorCode::None);
    }
    let summary = finish(capture);

    let expected = [
        ApiKey::ApiVersions,
        ApiKey::Metadata,
        ApiKey::ListOffsets,
        ApiKey::Fetch,
        ApiKey::DescribeConfigs,
        ApiKey::ListGroups,
        ApiKey::ConsumerGroupDescribe,
        ApiKey::DescribeGroups,
        ApiKey::OffsetFetch,
    ];
    assert_eq!(*apis.lock().unwrap(), BTreeSet::from(expected.map(|api| api as i16)));
    assert!(!world.ok(&["topic", "list"]).contains("typo"));
    assert!((1..=20_000).contains(&summary["bytes_read"].as_u64().unwrap()), "{summary}");
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(text.contains("without compaction: orders") && !text.contains("# other"), "{text}");
    assert!(!format!("{text}{summary}").contains("secret"));
    world.refused(&["bench", "capture", "-o", out], 2, "already exists");
}

#[test]
fn the_record_rate_of_a_topic_is_captured_even_without_read_permission() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let (dir, world) = (directory(), World::with("0", &[authorizer, "allow.everyone.if.no.acl.found=true"]));
    world.topic("orders", &[0]);
    world.ok(&words("acl add --allow-principal User:ANONYMOUS --operation Write --topic orders"));
    let capture = start(&world, &dir.path().join("load.toml"), "--duration 1h");
    world.broker.client().produce("orders", 0, -1, &batch(Codec::None, 5));
    let summary = finish(capture);
    let traffic = &summary["traffic"];
    assert!(traffic["records_per_s"].as_f64() > Some(0.0) && traffic["record_bytes"].is_null(), "{summary}");
    assert!(
        summary["approximations"].to_string().contains("Read permission is missing: orders"),
        "{summary}"
    );
}

#[test]
fn a_replay_resembles_its_source_and_leaves_the_source_topics_alone() {
    let (dir, world) = (directory(), World::start());
    let file = dir.path().join("load.toml");
    for (name, partitions) in [("orders", 3), ("clicks", 1), ("idle", 2)] {
        world.topic(name, &vec![0; partitions]);
    }
    let capture = start(&world, &file, "--duration 1h");
    let mut client = world.broker.client();
    for round in 0..24 {
        client.produce("orders", i32::from(round % 4 == 0), -1, &batch(Codec::Zstd, 10 + round));
        client.produce("clicks", 0, -1, &batch(Codec::Lz4, 8));
    }
    world.ok(&words("consume -t orders -g billing --from-beginning -e"));
    let source = finish(capture);
    assert_eq!(source["topics"][0]["groups"], 1, "{source}");
    let before = client.batches("orders", 0);

    // The open loop uses a large `--depth`, so that it does not run out of in-flight requests even on a slow machine.
    // The closed loop sends full batches.
    for (name, rate, records) in
        [("open", "3000 --arrivals fixed --depth 1000", 2_500), ("closed", "0 --rtt 20ms", 30_000)]
    {
        let options = format!(
            "bench --topic {name} --rate {rate} --relaxed --warmup 0 --duration 5m --unpinned --json"
        );
        let report = dir.path().join(name);
        let paths = vec!["--workload", file.to_str().unwrap(), "--out", report.to_str().unwrap()];
        let replay = world.spawn(&[words(&options), paths].concat());
        let mut end = || client.list_offset(&format!("{name}-1"), 0, wire::list_offsets::LATEST).offset;
        until("the replay runs", || end() > 100);
        let capture = start(&world, &report.with_extension("toml"), &format!("--duration 1h -t {name}-*"));
        let first = end();
        until("the replay has written enough", || end() > first + records);
        let (copy, report) = (finish(capture), finish(replay));
        assert!(report["check"]["lost"] == 0 && report["check"]["foreign"] == 0, "{}", report["check"]);
        assert_eq!((&copy["groups"], &copy["topics"][2]["partitions"]), (&1.into(), &2.into()), "{copy}");
        for topic in 0..2 {
            let ratio = |path: &str| {
                let figure = |summary: &Value| summary.pointer(path).and_then(Value::as_f64).expect(path);
                figure(&copy) / figure(&source)
            };
            let [skew, record, batch, compression] =
                ["skew", "traffic/record_bytes", "traffic/batch_bytes", "traffic/compression_ratio"]
                    .map(|figure| ratio(&format!("/topics/{topic}/{figure}")));
            let share =
                ratio(&format!("/topics/{topic}/traffic/bytes_per_s")) / ratio("/traffic/bytes_per_s");
            let are_close = |ratios: &[f64]| ratios.iter().all(|ratio| (0.9..1.1).contains(ratio));
            assert!(are_close(&[skew, record, share]), "{name} {topic}: {skew} {record} {share}");
            let has_expected_batches =
                if name == "open" { are_close(&[batch, compression]) } else { batch > 2.0 };
            assert!(has_expected_batches, "{name} {topic}: {batch} {compression}");
        }
    }
    let existing = [
        words("bench --existing-topic --topic orders --out"),
        vec![dir.path().to_str().unwrap(), "--workload", file.to_str().unwrap()],
    ];
    world.refused(&existing.concat(), 2, "creates its own topics");
    assert_eq!(client.batches("orders", 0), before);
}
