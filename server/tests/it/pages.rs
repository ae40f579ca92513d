//! Tests the admin HTTP endpoint, as used by operators, browsers and Prometheus.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use wire::ErrorCode;

use crate::harness::{self, Broker, batch, until};

fn ask(broker: &Broker, pieces: &[&str]) -> String {
    let port = broker.admin().expect("admin.listen is set").port();
    harness::ask(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), pieces)
}

fn broker() -> Broker {
    broker_on("127.0.0.1")
}

fn broker_on(admin_ip: &str) -> Broker {
    let (broker, mut client) = Broker::with_topic(&[&format!("admin.listen={admin_ip}:0")], "orders", 2);
    client.produce("orders", 1, -1, &batch(&[b"one", b"two"]));
    broker
}

#[test]
fn http_request_with_a_query_or_in_fragments_is_served() {
    let broker = broker();
    for pieces in [
        &["GET /metrics?x=1 HTTP/1.1\r\nHost: x\r\n\r\n"][..],
        &["GET /met", "rics HTTP/1.1\r\nHo", "st: x\r\n\r\n"],
    ] {
        let page = ask(&broker, pieces);
        assert!(page.starts_with("HTTP/1.1 200 OK") && page.contains("ringlog_partitions{"), "{page}");
    }
    let head = ask(&broker, &["HEAD /health HTTP/1.1\r\n\r\n"]);
    assert!(head.starts_with("HTTP/1.1 200 OK") && head.ends_with("\r\n\r\n"), "no body: {head}");
}

#[test]
fn idle_and_slow_clients_are_disconnected() {
    let broker = broker();
    let admin = broker.admin().expect("admin.listen is set");

    // These connections occupy every thread until they time out.
    let _idle: Vec<_> = (0..8).map(|_| TcpStream::connect(admin).unwrap()).collect();
    assert!(harness::page(admin, "/health").starts_with("HTTP/1.1 200 OK"));

    // This client never pauses for as long as the socket's timeout.
    let mut slow = TcpStream::connect(admin).unwrap();
    slow.write_all(b"GET /health HTTP/1.1\r\nCookie: ").unwrap();
    let is_closed = (0..150).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        slow.write_all(b"a").is_err()
    });
    assert!(is_closed, "the request has no deadline");
}

#[test]
fn only_a_loopback_port_refuses_domain_names() {
    let loopback = broker();
    let wildcard = broker_on("0.0.0.0");
    for (host, status) in [
        ("rebound.example:1", "403"),
        ("rebound.example.", "403"),
        ("localhost.rebound.example:1", "403"),
        ("127.0.0.1.rebound.example:1", "403"),
        ("127.0.0.1:1", "200"),
        ("[::ffff:127.0.0.1]:1", "200"),
        ("broker:1", "200"),
        ("LocalHost.:1", "200"),
        ("broker.localhost:1", "200"),
        ("localhost.localdomain", "200"),
    ] {
        let request = format!("GET /topics HTTP/1.1\r\nhost: {host}\r\n\r\n");
        let response = ask(&loopback, &[&request]);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {response}");
        assert_eq!(response.contains("`Host: localhost`"), status == "403", "{host}: {response}");

        let response = ask(&wildcard, &[&request]);
        assert!(response.starts_with("HTTP/1.1 200"), "{host}: {response}");
    }
}

#[test]
fn a_browser_request_from_another_site_is_refused() {
    // A loopback port would refuse the domain names whatever their origin.
    let broker = broker_on("0.0.0.0");
    for (headers, status) in [
        ("Host: 127.0.0.1:1\r\nOrigin: https://site.example", "403"),
        ("Host: 127.0.0.1:1\r\norigin: null", "403"),
        ("Host: 127.0.0.1:1\r\nOrigin: http://127.0.0.1:2", "403"),
        ("Host: rebound.example:1\r\nOrigin: http://rebound.example:1", "403"),
        ("Host: [::1]:1\r\nOrigin: http://[::1]:1", "200"),
        ("Host: broker.example:1", "200"),
    ] {
        let response = ask(&broker, &[&format!("POST /clock/accept HTTP/1.1\r\n{headers}\r\n\r\n")]);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{headers}: {response}");
    }
}

#[test]
fn pages_show_a_standalone_broker_and_escape_names() {
    let broker = broker();
    let mut client = broker.client();
    harness::until("the group coordinator", || client.committed("<i>&", "orders").is_some());
    assert_eq!(client.commit("<i>&", "orders", 0), ErrorCode::None);
    for (path, status, content) in [
        ("/", 200, "The cluster is healthy"),
        ("/topics?q=ORD", 200, "data-label=\"Records\">2<"),
        ("/topic?name=orders", 200, "data-label=\"High watermark\">2<"),
        ("/groups", 200, "href=\"group?name=%3Ci%3E%26\">&lt;i&gt;&amp;<"),
        ("/groups?q=%22%3E%3Ci%3E", 200, "value=\"&quot;&gt;&lt;i&gt;\""),
        ("/group?name=%3Ci%3E%26", 200, "data-label=\"Committed offset\">0<"),
        ("/topic?name=%3Ci%3E", 404, "No topic named"),
        ("/group", 404, "No group named"),
    ] {
        let page = ask(&broker, &[&format!("GET {path} HTTP/1.1\r\n\r\n")]);
        assert!(page.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {page}");
        assert!(page.contains(content) && !page.contains("<i>"), "{path}: {page}");
    }
}

#[test]
fn pages_and_metrics_cover_both_tiers() {
    let bucket = harness::directory();
    let url = format!("tiering.url=file://{}", bucket.path().display());
    let settings = [
        "admin.listen=127.0.0.1:0",
        "remote.log.manager.task.interval.ms=20",
        "log.retention.check.interval.ms=20",
        &url,
    ];
    let (broker, mut client) = Broker::with_topic(&settings, "plain", 1);
    let page = |path: &str| ask(&broker, &[&format!("GET {path} HTTP/1.1\r\n\r\n")]);
    assert!(!page("/topics").contains("Size in bucket"));
    let tiered = [("remote.storage.enable", "true"), ("retention.ms", "-1"), ("local.retention.ms", "1")];
    assert_eq!(client.create_topic("history", 1, &tiered), ErrorCode::None);
    assert_eq!(
        client.produce("history", 0, -1, &harness::batch_at(1000, &[b"one", b"two"])).0,
        ErrorCode::None
    );
    until("the local log is deleted", || page("/topic?name=history").contains("\"Local start offset\">2<"));
    for (path, content) in [
        ("/topic?name=history", "\"Offsets in bucket\">0 to 1<"),
        ("/topic?name=history", "\"Start offset\">0<"),
        ("/topics?q=history", "\"Records\">2<"),
        ("/topics?q=history", "\"Upload lag\">None<"),
        ("/metrics", "ringlog_partition_start_offset{topic=\"history\",partition=\"0\"} 0\n"),
    ] {
        let page = page(path);
        assert!(page.contains(content), "{content} is not in {page}");
    }
    let metrics = broker.metrics();
    for name in ["ringlog_tiering_remote_bytes", "ringlog_tiering_uploaded_bytes_total"] {
        assert!(harness::samples(&metrics, name)[0] > 0.0, "{name}");
    }
    assert!(!page("/topic?name=plain").contains("Size in bucket"));
}

#[test]
fn metrics_include_topic_partition_and_process_series() {
    let broker = broker();
    assert_eq!(broker.counted("records_appended_total"), 2);
    let page = ask(&broker, &["GET /metrics HTTP/1.1\r\n\r\n"]);
    for line in [
        "ringlog_topic_records_in_total{topic=\"orders\"} 2",
        "ringlog_partition_end_offset{topic=\"orders\",partition=\"1\"} 2",
        "ringlog_partition_end_offset{topic=\"orders\",partition=\"0\"} 0",
        "ringlog_records_appended_total{core=\"0\"} 2",
        "ringlog_leader_count{core=\"0\"} 2",
        "ringlog_partition_count{core=\"0\"} 2",
        "ringlog_under_replicated_partitions{core=\"0\"} 0",
        "ringlog_active_controller_count{core=\"0\"} 1",
    ] {
        assert!(page.contains(&format!("{line}\n")), "{line} is not in {page}");
    }
    for family in ["ringlog_build_info{version=", "process_resident_memory_bytes{} ", "process_open_fds{} "] {
        assert!(page.contains(family), "{family} is not in {page}");
    }
}

#[test]
fn metrics_show_the_limit_and_use_of_each_memory_share() {
    let broker = Broker::start(&["admin.listen=127.0.0.1:0", "memory.cache_bytes=1048576"]);
    let mut client = broker.client();
    assert_eq!(client.create_topic("orders", 1, &[]), ErrorCode::None);
    until("the group coordinator", || client.committed("readers", "orders").is_some());
    assert_eq!(client.commit("readers", "orders", 1), ErrorCode::None);
    let page = broker.metrics();
    let bytes = |family: &str, share: &str| -> u64 {
        let series = format!("ringlog_memory_{family}_bytes{{share=\"{share}\"}} ");
        page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect(&series)
    };
    for share in ["pool", "requests", "responses", "compaction", "groups", "transactions", "producers"] {
        assert!(bytes("used", share) < bytes("limit", share), "{share}");
    }
    assert!(bytes("used", "groups") > 0);
    assert_eq!(bytes("limit", "cache"), 1 << 20);
}

#[test]
fn a_scrape_counts_everything_acknowledged_before_it() {
    let broker = broker();
    let mut client = broker.client();
    for records in 3..8 {
        client.produce("orders", 0, -1, &batch(&[b"another"]));
        assert_eq!(
            harness::samples(&broker.metrics(), "ringlog_records_appended_total"),
            [f64::from(records)]
        );
    }
}

#[test]
fn alerts_and_dashboard_use_only_existing_metrics() {
    let page = ask(&broker(), &["GET /metrics HTTP/1.1\r\n\r\n"]);
    let families: BTreeSet<&str> =
        page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()).collect();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring");
    for file in ["alerts.yml", "grafana.json"] {
        let text = std::fs::read_to_string(folder.join(file)).unwrap();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let asked: BTreeSet<&str> =
            words.filter(|word| word.starts_with("ringlog_") || word.starts_with("process_")).collect();
        assert!(asked.len() > 5, "{file} asks for {asked:?}");
        for name in asked {
            let parts = ["_bucket", "_sum", "_count"];
            let family = parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(name);
            assert!(families.contains(family) || families.contains(name), "{file}: no broker has {name}");
        }
    }
}
