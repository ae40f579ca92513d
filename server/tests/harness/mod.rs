//! The shared harness for broker tests: an in-process broker, a minimal Kafka client, and helpers for waiting.

#![allow(dead_code, unused_imports, reason = "each test binary uses only part of this module")]

mod batches;
mod client;
mod groups;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

pub(crate) use batches::{batch, batch_at, records, values};
pub(crate) use client::{Client, Gone, Want, fetched, produced};
use server::{Config, ConfigSources, RunningBroker};
use wire::ErrorCode;

/// The timeout for a response in tests.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// Creates a temporary directory on a real disk.
pub(crate) fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory on a disk")
}

/// Polls until `holds` returns true. Panics after three times the response timeout.
#[track_caller]
pub(crate) fn until(what: &str, holds: impl FnMut() -> bool) {
    until_within(PATIENCE * 3, what, holds);
}

/// Like [`until`], with the given time limit.
#[track_caller]
pub(crate) fn until_within(limit: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + limit;
    while !holds() {
        assert!(Instant::now() < end, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Fetches a page from the admin endpoint, and returns the HTTP response including its headers.
pub(crate) fn page(admin: SocketAddr, path: &str) -> String {
    ask(admin, &[&format!("GET {path} HTTP/1.1\r\n\r\n")])
}

/// Sends `pieces` to the admin endpoint as separate writes, and returns the response.
pub(crate) fn ask(admin: SocketAddr, pieces: &[&str]) -> String {
    let mut http = TcpStream::connect(admin).expect("the admin endpoint");
    http.set_nodelay(true).expect("an option");
    http.set_read_timeout(Some(PATIENCE * 3)).expect("a timeout");
    for (nth, piece) in pieces.iter().enumerate() {
        if nth > 0 {
            std::thread::sleep(Duration::from_millis(30));
        }
        http.write_all(piece.as_bytes()).expect("sent");
    }
    let mut page = String::new();
    http.read_to_string(&mut page).expect("the page");
    page
}

/// Returns the value of every series of a metric on the metrics page.
pub(crate) fn samples(page: &str, name: &str) -> Vec<f64> {
    let lines = page.lines().filter_map(|line| {
        let (series, value) = line.rsplit_once(' ')?;
        (series.split('{').next() == Some(name)).then(|| value.parse().expect("a number"))
    });
    let values: Vec<f64> = lines.collect();
    assert!(!values.is_empty(), "no {name} in {page}");
    values
}

/// An in-process broker for one test.
pub(crate) struct Broker {
    running: Option<RunningBroker>,
    data: PathBuf,
    set: Vec<String>,
    _dir: tempfile::TempDir,
}

impl Broker {
    /// Starts a single-core broker with the given settings.
    pub(crate) fn start(set: &[&str]) -> Broker {
        Broker::start_on("0", set)
    }

    /// Starts a broker with the given settings and creates a topic. Returns the broker and a connected client.
    #[track_caller]
    pub(crate) fn with_topic(set: &[&str], topic: &str, partitions: i32) -> (Broker, Client) {
        let broker = Broker::start(set);
        let mut client = broker.client();
        assert_eq!(client.create_topic(topic, partitions, &[]), ErrorCode::None);
        (broker, client)
    }

    /// Starts a broker on the given list of CPUs.
    pub(crate) fn start_on(cores: &str, set: &[&str]) -> Broker {
        let dir = directory();
        let data = dir.path().join("data");
        let mut all = vec![
            format!("log.dirs={}", data.display()),
            "listeners=PLAINTEXT://127.0.0.1:0".to_owned(),
            format!("server.cores={cores}"),
            "memory.pool_bytes=33554432".to_owned(),
            "journal.file_bytes=16777216".to_owned(),
            "journal.first_file_bytes=4194304".to_owned(),
            "journal.fill_bytes=0".to_owned(),
            "ringlog.disk.ballast.bytes=1048576".to_owned(),
            // The build directory may be in a container that discards flushes.
            "disk.allow_volatile=true".to_owned(),
        ];
        all.extend(set.iter().map(|s| (*s).to_owned()));
        let mut broker = Broker { running: None, data, set: all, _dir: dir };
        broker.restart();
        broker
    }

    /// Stops the broker if it is running, and starts it again with the same data.
    pub(crate) fn restart(&mut self) {
        self.stop();
        let sources = ConfigSources { set: self.set.clone(), ..ConfigSources::default() };
        self.running = Some(server::start(Config::load(&sources).unwrap()).unwrap());
    }

    /// Like [`Broker::restart`], with one additional setting.
    pub(crate) fn restart_with(&mut self, set: &str) {
        self.set.push(set.to_owned());
        self.restart();
    }

    /// Shuts the broker down cleanly.
    pub(crate) fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop().unwrap();
        }
    }

    pub(crate) fn addr(&self) -> SocketAddr {
        self.running.as_ref().unwrap().bound()[0]
    }

    /// Returns the addresses of all listeners.
    pub(crate) fn bound(&self) -> &[SocketAddr] {
        self.running.as_ref().unwrap().bound()
    }

    /// Returns the address of the admin endpoint, if `admin.listen` is set.
    pub(crate) fn admin(&self) -> Option<SocketAddr> {
        self.running.as_ref().unwrap().admin()
    }

    /// Returns the metrics page. Requires `admin.listen`.
    pub(crate) fn metrics(&self) -> String {
        let page = page(self.admin().expect("admin.listen is set"), "/metrics");
        assert!(page.starts_with("HTTP/1.1 200 OK"), "{page}");
        page
    }

    /// Returns a counter's sum over all cores. Waits until every core has published metrics from at least 500 ms
    /// after this call, so that the sum includes all earlier work. Requires `admin.listen`.
    pub(crate) fn counted(&self, name: &str) -> u64 {
        let settled = server::runtime::clock::monotonic().after(Duration::from_millis(500));
        let end = Instant::now() + PATIENCE;
        loop {
            let page = self.metrics();
            // Each core exports the time of its latest report.
            let taken = samples(&page, "ringlog_core_clock_seconds_total");
            if taken.iter().all(|at| *at > settled.0 as f64 / 1e9) {
                return samples(&page, &format!("ringlog_{name}")).iter().sum::<f64>() as u64;
            }
            assert!(Instant::now() < end, "a core publishes nothing: {page}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub(crate) fn data(&self) -> &std::path::Path {
        &self.data
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.addr())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.stop();
        }
    }
}

/// Returns whether io_uring is available. If it is not, the caller tests the fallback of `feature`, so that `cargo
/// test` works in a default container. CI sets `TEST_REQUIRE_IO_URING`, which makes this function panic instead.
pub(crate) fn can_check_io_uring(feature: &str) -> bool {
    let is_available = runtime::executor::probe_io_uring().is_ok();
    if !is_available {
        assert!(std::env::var_os("TEST_REQUIRE_IO_URING").is_none(), "testing {feature} needs io_uring");
        let test = std::thread::current();
        let line =
            format!("NOT CHECKED without io_uring: {feature} in {}\n", test.name().unwrap_or_default());
        // The test runner would hide the output of `eprintln!`.
        std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes()).expect("stderr is writable");
    }
    is_available
}
