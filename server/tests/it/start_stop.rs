//! Tests broker startup, startup errors and shutdown.

use std::net::{SocketAddr, TcpListener};

use crate::harness::{Broker, batch, directory};
use server::cores::CpuSelection;
use server::{Config, ConfigSources, StartError};
use wire::ErrorCode;

fn start(set: &[String]) -> Result<server::RunningBroker, StartError> {
    server::start(Config::load(&ConfigSources { set: set.to_vec(), ..ConfigSources::default() }).unwrap())
}

fn settings(data: &std::path::Path, listen: &str) -> Vec<String> {
    vec![
        format!("log.dirs={}", data.display()),
        format!("listeners=PLAINTEXT://{listen}"),
        "server.cores=0".to_owned(),
        "memory.pool_bytes=8388608".to_owned(),
    ]
}

#[test]
fn startup_rejects_a_directory_in_use_and_names_the_process() {
    let broker = Broker::start(&[]);
    let error = start(&settings(broker.data(), "127.0.0.1:0")).unwrap_err();
    assert_eq!(error.exit_code(), 3);
    assert!(error.to_string().contains("in use by process"), "{error}");
}

#[test]
fn startup_rejects_a_port_used_by_another_process_or_broker() {
    let dir = directory();
    let stranger = TcpListener::bind("127.0.0.1:0").unwrap();
    let broker = Broker::start(&[]);
    for addr in [stranger.local_addr().unwrap(), broker.addr()] {
        let error = start(&settings(dir.path(), &addr.to_string())).unwrap_err();
        assert_eq!(error.exit_code(), 3);
        assert!(error.to_string().contains("another port"), "{error}");
    }
}

#[test]
fn startup_rejects_a_nonexistent_cpu() {
    let dir = directory();
    let mut set = settings(dir.path(), "127.0.0.1:0");
    set.push("server.cores=1000".to_owned());
    assert_eq!(start(&set).unwrap_err().exit_code(), 3);
}

#[test]
fn startup_rejects_the_directory_of_another_node() {
    let mut broker = Broker::start(&[]);
    broker.stop();
    let mut set = settings(broker.data(), "127.0.0.1:0");
    set.push("node.id=2".to_owned());
    let error = start(&set).unwrap_err();
    assert!(error.to_string().contains("node.id=1"), "{error}");
}

#[test]
fn data_survives_a_change_of_core_count() {
    let dir = directory();
    for (round, cores) in ["0,1", "0", "1,0"].into_iter().enumerate() {
        let mut set = settings(dir.path(), "127.0.0.1:0");
        set.push(format!("server.cores={cores}"));
        let running = start(&set).unwrap();
        let mut client = crate::harness::Client::connect(running.bound()[0]);
        client.create_topic("t", 4, &[]);
        for partition in 0..4 {
            let mut sent = (ErrorCode::None, -1);
            // The broker moves partitions to an added core while it serves clients.
            crate::harness::until("the partition has a leader", || {
                sent = client.produce("t", partition, -1, &batch(&[b"x"]));
                sent.0 != ErrorCode::NotLeaderOrFollower
            });
            assert_eq!(sent, (ErrorCode::None, round as i64), "partition {partition} on cores {cores}");
        }
        drop(client);
        running.stop().unwrap();
    }
}

/// Starts and stops a broker that has this many CPUs, and returns its number of shards.
fn shards_of_start(data: &std::path::Path, cpus: usize, setting: &str) -> u16 {
    let mut set = settings(data, "127.0.0.1:0");
    set.push(setting.to_owned());
    set.extend(
        ["server.cores=auto", "memory.pool_bytes=33554432", "journal.first_file_bytes=1048576"]
            .map(str::to_owned),
    );
    let config = Config::load(&ConfigSources { set, ..ConfigSources::default() }).unwrap();

    let running = server::start(Config { cores: CpuSelection::These(vec![0; cpus]), ..config }).unwrap();
    let count = running.log_dirs()[0].cores;
    running.stop().unwrap();
    count
}

#[test]
fn a_directory_follows_added_cpus_only_if_its_first_start_found_a_fast_disk() {
    for (iops, expected) in [(3_000, [4, 4]), (80_000, [5, 7])] {
        let dir = directory();
        let shards = |cpus, iops: u64| shards_of_start(dir.path(), cpus, &format!("disk.max_iops={iops}"));
        assert_eq!([shards(5, iops), shards(7, 0)], expected, "{iops} IOPS");
    }
}

#[test]
fn a_directory_without_an_allowance_regains_its_shards_after_a_start_with_fewer() {
    for (cpus, setting) in [(2, "server.shards=0"), (7, "server.shards=2"), (2, "server.read_only=true")] {
        let dir = directory();
        assert_eq!(shards_of_start(dir.path(), 7, "server.shards=6"), 6);
        assert!(!dir.path().join("shards.json").exists());

        assert_eq!(shards_of_start(dir.path(), cpus, setting), 2);
        assert_eq!(shards_of_start(dir.path(), 7, "server.shards=0"), 6, "{cpus} CPUs, {setting}");
    }
}

#[test]
fn shutdown_responds_to_requests_in_flight() {
    let (mut broker, mut client) = Broker::with_topic(&[], "t", 1);
    // The shutdown must complete this long poll without waiting for its timeout.
    client.send_fetch("t", 0, 0, crate::harness::Want { max_wait_ms: 60_000, ..Default::default() });
    // Once a later request on another connection has completed, the fetch is in flight.
    assert_eq!(broker.client().metadata_of("t").0, ErrorCode::None);
    broker.stop();
    let body = client.receive(wire::ApiKey::Fetch, 12, client.correlation());
    assert_eq!(crate::harness::fetched(&body), (ErrorCode::None, 0, &[][..]));
    assert!(client.is_closed());
}

/// Polls the metrics page until it contains `sample`, and returns the page.
fn page_with(admin: SocketAddr, sample: &str) -> String {
    let mut page = String::new();
    for _ in 0..100 {
        page = crate::harness::page(admin, "/metrics");
        assert!(page.starts_with("HTTP/1.1 200 OK"));
        if page.contains(sample) {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    page
}

#[test]
fn produce_latency_stages_are_counted_once_and_sum_to_the_total() {
    const REQUESTS: usize = 20;
    let free = TcpListener::bind("127.0.0.3:0").unwrap().local_addr().unwrap();
    let (_broker, mut client) = Broker::with_topic(&[&format!("admin.listen={free}")], "t", 1);
    for _ in 0..REQUESTS {
        assert_eq!(client.produce("t", 0, -1, &batch(&[b"x"])).0, ErrorCode::None);
    }
    client.fetch("t", 0, 0, crate::harness::Want::default());
    let series = |api: &str, stage: &str, end: &str| {
        format!("ringlog_request_seconds_{end}{{core=\"0\",api=\"{api}\",stage=\"{stage}\"}} ")
    };
    let page = page_with(free, &format!("{}1\n", series("fetch", "total", "count")));
    let value = |series: &str| -> f64 {
        let line = page.lines().find_map(|line| line.strip_prefix(series));
        line.unwrap_or_else(|| panic!("no {series} in {page}")).parse().unwrap()
    };
    let stages = ["parse", "append", "commit", "journal", "flush", "acknowledge"];
    for stage in stages.iter().chain(&["total"]) {
        assert_eq!(value(&series("produce", stage, "count")), REQUESTS as f64, "{stage}");
    }
    let parts: f64 = stages.iter().map(|stage| value(&series("produce", stage, "sum"))).sum();
    let total = value(&series("produce", "total", "sum"));
    // Each sample has a precision of 1%.
    assert!((parts / total - 1.0).abs() < 0.02, "{parts} s in parts, {total} s in all");
    assert_eq!(value("ringlog_acks_per_flush_count{core=\"0\"} "), REQUESTS as f64);
    assert!(value("ringlog_flush_bytes_sum{core=\"0\"} ") >= (REQUESTS * 4096) as f64 * 0.98);
    for stage in ["parse", "read_hot", "send"] {
        assert_eq!(value(&series("fetch", stage, "count")), 1.0, "{stage}");
    }
    assert_eq!(value(&series("fetch", "read_cold", "count")), 0.0);
    assert!(value("ringlog_core_busy_seconds_total{core=\"0\"} ") > 0.0);
    let buckets = page.lines().filter_map(|line| {
        let rest = line
            .strip_prefix("ringlog_request_seconds_bucket{core=\"0\",api=\"produce\",stage=\"total\",le=")?;
        rest.rsplit(' ').next()?.parse::<u64>().ok()
    });
    let buckets: Vec<u64> = buckets.collect();
    assert!(buckets.is_sorted() && buckets.last() == Some(&(REQUESTS as u64)), "{buckets:?}");
}

#[test]
fn metrics_reflect_broker_activity() {
    // Use a separate loopback address, because other tests constantly take free ports on 127.0.0.1.
    let free = TcpListener::bind("127.0.0.2:0").unwrap().local_addr().unwrap();
    let broker = Broker::start(&[&format!("admin.listen={free}")]);
    let mut client = broker.client();
    client.create_topic("relaxed", 1, &[("flush.messages", "1000")]);
    client.produce("relaxed", 0, -1, &batch(&[b"x"]));
    let page = page_with(free, "ringlog_produce_batches_total{core=\"0\"} 1\n");
    assert!(page.contains("ringlog_produce_batches_total{core=\"0\"} 1\n"), "{page}");
    assert!(page.contains("ringlog_topic_relaxed{topic=\"relaxed\"} 1\n"), "{page}");
}
