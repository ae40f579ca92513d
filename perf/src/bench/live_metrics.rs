//! `--metrics-listen`: the figures of a running benchmark in the Prometheus text format.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::{Display, Write as _};
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;
use http_server::{HttpResponse, Method, StatusCode};
use load::interval::{Counts, latency_histogram};
use load::{Phase, Progress, histogram_math};
use text::exit::PreconditionError;

use super::progress::phase_name;

/// The maximum number of connections. Beyond it, the oldest is closed, so that idle clients cannot lock out a
/// scraper.
const CONNECTIONS_MAX: usize = 16;
const IO_TIMEOUT: Duration = Duration::from_secs(10);
/// Keeps a persistent `accept` error, such as a lack of file descriptors, from using a whole CPU.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Parses `HOST:PORT`, or a port on the loopback interface.
pub(super) fn listen_address(text: &str) -> Result<String, String> {
    if let Ok(port) = text.parse::<u16>() {
        return Ok(format!("127.0.0.1:{port}"));
    }
    text.to_socket_addrs()
        .map(|_| text.to_string())
        .map_err(|_| "expected PORT or HOST:PORT, such as 9464 or 0.0.0.0:9464".to_string())
}

/// Binds the same port on every local address of `HOST:PORT`. Returns at least one socket.
fn bind_all(address: &str) -> io::Result<Vec<TcpListener>> {
    let mut listeners: Vec<TcpListener> = Vec::new();
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);

    for mut at in address.to_socket_addrs()?.collect::<BTreeSet<_>>() {
        if let Some(first) = listeners.first() {
            at.set_port(first.local_addr()?.port());
        }
        match TcpListener::bind(at) {
            Ok(listener) => listeners.push(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => last_error = error,
        }
    }
    if listeners.is_empty() { Err(last_error) } else { Ok(listeners) }
}

/// A handle for updating the figures. The endpoint stays open until the process exits.
#[derive(Clone, Debug)]
pub(super) struct LiveMetrics {
    totals: Arc<Mutex<LiveTotals>>,
    pub(super) address: SocketAddr,
}

/// Totals over all phases of all runs of one command, so that counters never decrease.
#[derive(Clone, Debug)]
struct LiveTotals {
    phase: Option<Phase>,
    counts: Counts,
    lag_records: u64,
    response: Histogram<u64>,
}

impl LiveMetrics {
    pub(super) fn listen(address: &str) -> anyhow::Result<LiveMetrics> {
        let listeners = bind_all(address).map_err(|error| {
            PreconditionError::new(format!("cannot listen on {address} (--metrics-listen): {error}"))
        })?;
        let totals = LiveTotals {
            phase: None,
            counts: Counts::default(),
            lag_records: 0,
            response: latency_histogram(),
        };
        let metrics =
            LiveMetrics { totals: Arc::new(Mutex::new(totals)), address: listeners[0].local_addr()? };

        for listener in listeners {
            let server = metrics.clone();
            std::thread::Builder::new()
                .name("metrics".to_string())
                .spawn(move || server.accept(&listener))?;
        }
        Ok(metrics)
    }

    pub(super) fn record(&self, progress: &Progress) {
        let mut totals = self.totals();
        totals.phase = Some(progress.phase);
        totals.counts.add(&progress.counts);
        totals.lag_records = progress.lag_records;
        progress.add_response_to(&mut totals.response);
    }

    fn totals(&self) -> MutexGuard<'_, LiveTotals> {
        self.totals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn accept(&self, listener: &TcpListener) {
        let mut open = VecDeque::new();
        for stream in listener.incoming() {
            let Ok(stream) = stream.map(Arc::new) else {
                std::thread::sleep(ACCEPT_BACKOFF);
                continue;
            };
            open.push_back(Arc::downgrade(&stream));
            open.retain(|stream| stream.strong_count() > 0);
            if open.len() > CONNECTIONS_MAX
                && let Some(oldest) = open.pop_front().and_then(|stream| stream.upgrade())
            {
                let _ = oldest.shutdown(std::net::Shutdown::Both);
            }
            let server = self.clone();
            // A failed scrape must not affect the benchmark.
            let _ = std::thread::Builder::new().spawn(move || server.respond(&stream));
        }
    }

    fn respond(&self, mut stream: &TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;

        http_server::serve(&mut stream, &|request| {
            if request.method != Method::GET || request.uri.path() != "/metrics" {
                return HttpResponse::text(StatusCode::NOT_FOUND, "use GET /metrics\n");
            }
            let totals = self.totals().clone();
            HttpResponse::text(StatusCode::OK, totals.render())
        })
    }
}

impl LiveTotals {
    fn render(&self) -> String {
        let mut page = String::new();
        let counts = &self.counts;
        for (name, help, value) in [
            ("produced_records_total", "Records acknowledged", counts.records_in),
            ("produced_bytes_total", "Key and value bytes acknowledged", counts.bytes_in),
            ("consumed_records_total", "Records read", counts.records_out),
            ("consumed_bytes_total", "Key and value bytes read", counts.bytes_out),
            ("sends_total", "Produce requests sent", counts.sends),
            ("late_sends_total", "Produce requests that the generator sent late", counts.late_sends),
        ] {
            family(&mut page, name, "counter", help, [("", value)]);
        }
        let help = "Records acknowledged but not yet read";
        family(&mut page, "lag_records", "gauge", help, [("", self.lag_records)]);
        let phase = self.phase.map_or("start", phase_name);
        family(&mut page, "phase", "gauge", "The current phase", [(format!("{{phase=\"{phase}\"}}"), 1)]);
        let help = "Time from the scheduled send to the acknowledgement";
        family(&mut page, "produce_response_seconds", "histogram", help, histogram_samples(&self.response));
        page
    }
}

/// Appends one metric family. Each sample is the text that follows the name, and a value.
fn family(
    page: &mut String,
    name: &str,
    kind: &str,
    help: &str,
    samples: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    let _ = writeln!(page, "# HELP ringlog_bench_{name} {help}\n# TYPE ringlog_bench_{name} {kind}");
    for (suffix, value) in samples {
        let _ = writeln!(page, "ringlog_bench_{name}{suffix} {value}");
    }
}

/// Converts a latency histogram to Prometheus samples, with six buckets per decade from 10 µs to 70 s.
fn histogram_samples(histogram: &Histogram<u64>) -> impl Iterator<Item = (String, f64)> {
    let bounds_ns = (3..10).flat_map(|power| [10, 15, 20, 30, 50, 70].map(|step| step * 10_u64.pow(power)));
    let bucket = |ns| {
        (format!("_bucket{{le=\"{}\"}}", ns as f64 / 1e9), histogram_math::count_up_to(histogram, ns) as f64)
    };
    let count = histogram.len() as f64;
    let totals = [
        ("_bucket{le=\"+Inf\"}", count),
        ("_sum", histogram_math::mean(histogram) * count / 1e9),
        ("_count", count),
    ];
    bounds_ns.map(bucket).chain(totals.map(|(suffix, value)| (suffix.to_string(), value)))
}

#[cfg(test)]
mod tests {
    use client::admin;

    use super::*;

    #[test]
    fn a_scrape_succeeds_despite_idle_connections_and_has_cumulative_buckets() {
        let metrics = LiveMetrics::listen(&listen_address("0").unwrap()).unwrap();
        metrics.totals().response.record_n(900_000, 3).unwrap();
        metrics.totals().response.record(4_000_000).unwrap();
        let _idle: Vec<_> =
            (0..2 * CONNECTIONS_MAX).map(|_| TcpStream::connect(metrics.address).unwrap()).collect();
        let page = admin::get(&metrics.address.to_string(), "/metrics").unwrap();
        for (bound, count) in [("0.0007", 0), ("0.001", 3), ("0.005", 4), ("70", 4), ("+Inf", 4)] {
            assert!(page.contains(&format!("response_seconds_bucket{{le=\"{bound}\"}} {count}\n")), "{page}");
        }
        let in_use = LiveMetrics::listen(&metrics.address.to_string()).unwrap_err();
        assert_eq!(crate::exit_code::of_error(&in_use), text::exit::PRECONDITION);
    }
}
