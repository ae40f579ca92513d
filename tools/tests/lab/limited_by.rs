//! Imposes each limit on a real run, and checks that `ringlog bench` names it.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use report::RunReport;
use report::run::limit::LimitingPart;

use crate::bench_dir::directory;
use crate::harness::Broker;

const CLOSED_LOOP: &str = "--mode produce --no-read-back --rate 0 --partitions 1 --producers 1";

fn bench(dir: &Path, flags: &str) -> RunReport {
    let line = format!("bench --unpinned --warmup 1s --duration 3s --out run {flags}");
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
    let output = command.current_dir(dir).args(line.split_whitespace()).output().unwrap();
    let summary = String::from_utf8_lossy(&output.stdout);
    println!("{summary}{}", String::from_utf8_lossy(&output.stderr));

    let report: RunReport =
        serde_json::from_slice(&std::fs::read(dir.join("run/report.json")).unwrap()).unwrap();
    let limit = report.limited_by.as_ref().unwrap();
    assert_eq!(summary.matches(&limit.to_string()).count(), usize::from(limit.part != LimitingPart::Nothing));
    report
}

fn limit(flags: &str) -> LimitingPart {
    bench(directory().path(), flags).limited_by().part
}

/// Forwards connections to `broker`, and their requests at 100 kB/s each.
fn narrow_link(listener: &TcpListener, broker: SocketAddr) -> io::Result<()> {
    loop {
        let (mut client, mut server) = (listener.accept()?.0, TcpStream::connect(broker)?);
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;

        let (mut responses, mut to_client) = (server.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut responses, &mut to_client));
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(bytes @ 1..) = client.read(&mut buffer) {
                thread::sleep(Duration::from_micros(10 * bytes as u64));
                server.write_all(&buffer[..bytes])?;
            }
            server.shutdown(Shutdown::Both)
        });
    }
}

#[test]
fn a_narrow_link_is_named_only_if_the_broker_reports_its_own_time() {
    let dir = directory();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let link = listener.local_addr().unwrap();
    let broker =
        Broker::start(&["admin.listen=127.0.0.1:0", &format!("advertised.listeners=PLAINTEXT://{link}")]);
    let (address, port) = (broker.addr(), broker.admin().unwrap().port().to_string());
    thread::spawn(move || narrow_link(&listener, address));

    for (admin, part) in [(port.as_str(), LimitingPart::Network), ("none", LimitingPart::Unknown)] {
        let dir = tempfile::tempdir_in(dir.path()).unwrap();
        let report = bench(dir.path(), &format!("{CLOSED_LOOP} -b {link} --broker-admin {admin}"));
        assert_eq!(report.limited_by().part, part);
    }
}

#[test]
fn a_long_round_trip_exhausts_the_client_window() {
    let load = "--rate 100 --record-size 1KiB --batch-size 16KiB --partitions 1 --producers 1";
    assert_eq!(
        limit(&format!("--null --mode produce {load} --depth 1 --rtt 300ms")),
        LimitingPart::ClientWindow
    );
}

#[test]
fn an_iops_limit_is_the_disk() {
    assert_eq!(
        limit(&format!("{CLOSED_LOOP} --data data --depth 1 --set disk.max_iops=30")),
        LimitingPart::Disk
    );
}

#[test]
fn compressing_in_the_producer_exhausts_the_generator() {
    let flags = format!("{CLOSED_LOOP} --null --compression gzip --batch-size 256KiB --depth 64");
    assert_eq!(limit(&flags), LimitingPart::Generator);
}

#[test]
fn compressing_in_the_broker_exhausts_its_cpu() {
    let topic = "--topic-config compression.type=gzip --topic-config flush.messages=1000000000";
    let load = "--mode produce --no-read-back --rate 0 --batch-size 256KiB --payload-pool 256";
    let report = bench(directory().path(), &format!("--data data {load} {topic}"));

    let taken = report.validity.others_share.unwrap_or(0.0) + report.validity.steal_share.unwrap_or(0.0);
    assert_eq!(report.limited_by().part, LimitingPart::BrokerCpu, "CPU share of other programs: {taken:.2}");
}

#[test]
fn slow_processing_is_the_consumers() {
    let flags =
        "--data data --workload queue --rate 100 --arrivals fixed --consumers 1 --processing-time 20ms";
    assert_eq!(limit(flags), LimitingPart::Consumers);
}

#[test]
fn a_light_load_has_no_limit() {
    assert_eq!(limit("--null --mode produce --rate 20 --arrivals fixed"), LimitingPart::Nothing);
}

#[test]
fn a_quota_is_named_from_the_responses_alone() {
    for (quota, is_produce) in [("producer_byte_rate=30000", true), ("consumer_byte_rate=30000", false)] {
        let broker = Broker::start(&[]);
        let address = broker.addr().to_string();
        let set_quota = ["quota", "set", "--default", "client-id", quota, "-b", &address];
        assert!(Command::new(env!("CARGO_BIN_EXE_ringlog")).args(set_quota).status().unwrap().success());

        let flags = format!("--rate 150 --record-size 1KiB -b {address} --broker-admin none");
        let report = bench(directory().path(), &flags);
        let throttling = report.throttling.unwrap();
        assert_eq!(report.limited_by().part, LimitingPart::Quota);
        assert_eq!(
            [throttling.produce.time_s > 0.0, throttling.fetch.time_s > 0.0],
            [is_produce, !is_produce]
        );
    }
}

#[test]
fn a_search_says_that_a_quota_limited_its_maximum_rate() {
    let broker = Broker::start(&[]);
    let dir = directory();
    let run = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringlog"));
        command.current_dir(dir.path()).args(line.split(' ')).args(["-b", &broker.addr().to_string()]);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    run("quota set --default client-id producer_byte_rate=200000");

    let output =
        run("bench search --duration 1s --warmup 0s --slo p50<5s --steps 1 --repeats 1 --batch-size 4KiB");
    assert!(output.contains("a client quota limited the maximum rate"), "{output}");
}
