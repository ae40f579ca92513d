//! Tests the group lag metrics.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::ops::RangeInclusive;

use crate::commands::World;

fn page(world: &World) -> String {
    let mut http = TcpStream::connect(world.broker.admin().expect("it is on")).expect("a connection");
    http.write_all(b"GET /metrics HTTP/1.1\r\n\r\n").expect("sent");
    let mut page = String::new();
    http.read_to_string(&mut page).expect("a page");
    page
}

/// Polls the metrics page until it contains group lag, and returns the page.
fn page_with_lag(world: &World) -> String {
    let deadline = std::time::Instant::now() + crate::commands::PATIENCE;
    loop {
        let page = page(world);
        if page.contains("ringlog_group_lag{") {
            return page;
        }
        assert!(std::time::Instant::now() < deadline, "{page}");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

#[track_caller]
fn value(page: &str, family: &str, partition: i32) -> f64 {
    let start = format!("ringlog_{family}{{group=\"pay\",topic=\"orders\",partition=\"{partition}\"}} ");
    let line = page.lines().find_map(|line| line.strip_prefix(&start));
    line.unwrap_or_else(|| panic!("no {start} in {page}")).parse().expect("a number")
}

/// Returns the range of possible ages, in seconds, of a record with timestamp `second`, for a scrape between `before`
/// and now. No other record of the topic has an age in that range.
fn waited(before: i64, second: i64) -> RangeInclusive<f64> {
    let since = |ms: i64| (ms - second * 1000) as f64 / 1000.0;
    // The metrics page rounds to three decimals.
    since(before) - 0.001..=since(server::runtime::clock::now().wall.0) + 0.001
}

#[test]
fn metrics_report_group_lag_in_records_and_seconds() {
    // Use two cores, so that the coordinator and the partitions are not all on the same one.
    let world = World::with("0,1", &["admin.listen=127.0.0.1:0"]);
    world.topic("orders", &[5, 3]);
    assert!(page(&world).contains("ringlog_group_series_left_out{} 0\n"), "no group yet");
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders:0", "--to-offset", "2", "--execute"]);
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders:1", "--to-latest", "--execute"]);
    let before = server::runtime::clock::now().wall.0;
    let page = page_with_lag(&world);
    assert_eq!((value(&page, "group_committed_offset", 0), value(&page, "group_lag", 0)), (2.0, 3.0));
    assert_eq!((value(&page, "group_lag", 1), value(&page, "group_lag_seconds", 1)), (0.0, 0.0));
    // The third record's timestamp is 3 s after the Unix epoch.
    let seconds = value(&page, "group_lag_seconds", 0);
    assert!(waited(before, 3).contains(&seconds), "{seconds}");
}

#[test]
fn lag_in_seconds_is_read_from_disk_after_a_restart() {
    let mut world = World::with("0", &["admin.listen=127.0.0.1:0"]);
    world.topic("orders", &[5, 3]);
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders", "--to-offset", "1", "--execute"]);
    world.broker.restart();
    let before = server::runtime::clock::now().wall.0;
    let page = page_with_lag(&world);
    for partition in [0, 1] {
        let seconds = value(&page, "group_lag_seconds", partition);
        assert!(waited(before, 2).contains(&seconds), "{seconds}");
    }
}

#[test]
fn deleted_records_do_not_count_towards_lag() {
    let world = World::with("0", &["admin.listen=127.0.0.1:0"]);
    world.topic("orders", &[5, 5]);
    world.ok(&["group", "reset-offsets", "pay", "-t", "orders", "--to-offset", "1", "--execute"]);
    // This scrape makes the broker cache the timestamp of the first unread record. The cached value must not be used
    // after that record is deleted.
    assert_eq!(value(&page_with_lag(&world), "group_lag", 0), 4.0);
    let before = server::runtime::clock::now().wall.0;
    let below = ["--delete-records-before", "0:5", "--delete-records-before", "1:3"];
    world.ok(&[&["topic", "alter", "orders", "--yes"], &below[..]].concat());
    let page = page(&world);
    assert_eq!((value(&page, "group_lag", 0), value(&page, "group_lag_seconds", 0)), (0.0, 0.0));
    assert_eq!(value(&page, "group_lag", 1), 2.0);
    assert!(waited(before, 4).contains(&value(&page, "group_lag_seconds", 1)), "{page}");
    let group = &world.json(&["group", "describe", "pay"])["groups"][0];
    assert_eq!(group["lag"], 2);
    assert_eq!((&group["partitions"][0]["lag"], &group["partitions"][1]["lag"]), (&0.into(), &2.into()));
    assert_eq!(group["partitions"][0]["lag_seconds"], 0.0);
}
