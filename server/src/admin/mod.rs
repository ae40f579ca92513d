//! The admin HTTP endpoint. It runs on its own thread, and only if `admin.listen` is set.
//!
//! | Path | Response |
//! |---|---|
//! | `/` | An HTML status page: problems, disk space, brokers, topics and consumer groups |
//! | `/metrics` | Metrics in the Prometheus text format |
//! | `/health` | 200 and `ok`, or 503 and a list of faults |
//! | `/histograms` | The histograms at full resolution, as an HdrHistogram interval log |
//! | `/damage`, `/scrub`, `/clock` | Corrupt ranges, scrubber progress and clock status, one JSON object per line |
//! | `/host` | Node id, cluster id, hardware and disk counters, as one JSON object |
//! | `POST /clock/accept` | Confirms that the wall clock is correct after a jump |
//!
//! Each core copies its statistics to the [`AdminState`] four times per second, so the admin thread never touches a
//! core's state. `/`, `/metrics` and `/histograms` first wake the cores to get fresh values. The thread serves one
//! client at a time, each with a deadline.

mod brokers;
mod clock;
mod core_metrics;
mod corruption;
mod group_metrics;
mod health;
mod histograms;
mod host;
mod http;
mod process;
mod scrape;
mod state;
mod status_page;
mod topics;

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use auth::rustls::{ServerConnection, StreamOwned};

use crate::runtime::clock as clocks;
use crate::tls::ReloadableTls;

pub use brokers::ClusterView;
pub use host::HostPage;
pub use scrape::ScrapeResponse;
pub use state::AdminState;

/// How long a client may take.
const PATIENCE: Duration = Duration::from_secs(2);

/// Starts to serve the page, by HTTPS if there are keys; the address that was bound.
///
/// # Errors
/// The address cannot be bound, or no thread can be started.
pub fn listen(
    addr: SocketAddr,
    keys: Option<Arc<ReloadableTls>>,
    board: Arc<AdminState>,
    host: HostPage,
) -> std::io::Result<SocketAddr> {
    let listener = TcpListener::bind(addr)?;
    let bound = listener.local_addr()?;
    std::thread::Builder::new().name("admin".to_owned()).spawn(move || {
        for client in listener.incoming().flatten() {
            // A client that goes away is its own business.
            let _ = serve(client, keys.as_deref(), &board, &host);
        }
    })?;
    Ok(bound)
}

fn metrics(board: &AdminState) -> String {
    let (reports, answers) = board.refresh();
    let mut page = core_metrics::render(&reports);
    group_metrics::render(&mut page, answers.iter().map(|answer| &answer.lag), clocks::now().wall.0);
    topics::render(&mut page, &topics::joined(answers.iter().flat_map(|answer| &answer.logs)));
    process::render(&mut page);
    page
}

fn home(board: &AdminState) -> String {
    let (reports, answers) = board.refresh();
    let health = health::of(board.standing(), &reports);
    status_page::render(&status_page::StatusPage {
        health: &health,
        cores: &reports,
        cluster: answers.iter().find_map(|answer| answer.cluster.as_ref()),
        topics: &topics::joined(answers.iter().flat_map(|answer| &answer.logs)),
        commits: answers.iter().flat_map(|answer| &answer.lag.commits).collect(),
        now_ms: clocks::now().wall.0,
    })
}

/// An answer: its status, what it is, and its text.
type Page = (&'static str, &'static str, String);

const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

fn serve(
    mut client: TcpStream,
    keys: Option<&ReloadableTls>,
    board: &AdminState,
    host: &HostPage,
) -> std::io::Result<()> {
    client.set_read_timeout(Some(PATIENCE))?;
    client.set_write_timeout(Some(PATIENCE))?;
    let Some(keys) = keys else { return answer(&mut client, board, host) };
    let tls = ServerConnection::new(keys.current()).map_err(std::io::Error::other)?;
    let mut client = StreamOwned::new(tls, http::DeadlineStream::new(client, PATIENCE));
    answer(&mut client, board, host)?;
    client.conn.send_close_notify();
    client.flush()
}

fn answer(client: &mut (impl Read + Write), board: &AdminState, host: &HostPage) -> std::io::Result<()> {
    let asked = http::read(client, PATIENCE)?;
    let (status, kind, body) = page(&asked, board, host)?;
    let length = body.len();
    write!(
        client,
        "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    )?;
    if asked.method == "HEAD" { Ok(()) } else { client.write_all(body.as_bytes()) }
}

fn page(asked: &http::HttpRequest, board: &AdminState, host: &HostPage) -> std::io::Result<Page> {
    let fine = |body: String| Ok(("200 OK", TEXT, body));
    match asked.path.as_str() {
        _ if asked.has_foreign_origin => {
            Ok(("403 Forbidden", TEXT, "cross-origin requests are not allowed\n".to_owned()))
        }
        "/" => Ok(("200 OK", "text/html; charset=utf-8", home(board))),
        "/clock/accept" if asked.method != "POST" => {
            Ok(("405 Method Not Allowed", TEXT, "/clock/accept requires POST\n".to_owned()))
        }
        "/clock/accept" => {
            let status = if board.accept_clock() { "200 OK" } else { "503 Service Unavailable" };
            Ok((status, TEXT, clock::lines(&board.read())))
        }
        "/clock" => fine(clock::lines(&board.read())),
        "/histograms" => fine(histograms::render(&board.refresh().0)?),
        "/host" => fine(host.render(board.cluster_id())),
        "/metrics" => fine(metrics(board)),
        "/damage" => fine(board.read().iter().map(|core| &*core.damage).collect()),
        "/scrub" => fine(corruption::scrub_lines(&board.read())),
        "/health" => {
            let health = health::of(board.standing(), &board.read());
            let status = if health.faults.is_empty() { "200 OK" } else { "503 Service Unavailable" };
            Ok((status, TEXT, health.text()))
        }
        _ => {
            let paths =
                "not found; try /, /metrics, /health, /histograms, /host, /damage, /scrub or /clock\n";
            Ok(("404 Not Found", TEXT, paths.to_owned()))
        }
    }
}
