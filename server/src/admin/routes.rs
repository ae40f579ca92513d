//! Maps each admin request to its response.

use std::sync::Arc;

use engine::node::StartupStatus;
use http_server::{HttpResponse, Method, StatusCode};

use super::host::HostPage;
use super::http::HttpRequest;
use super::memory::MemoryMetrics;
use super::state::AdminState;
use super::{
    client_metrics, clock, core_metrics, corruption, group_metrics, health, histograms, log_dirs, pages,
    process, stages, tiering, topics,
};
use crate::runtime::clock::now;

const UNTRUSTED_CLIENT: &str = "only a local client can accept a clock jump: run `ringlog clock accept` on the broker's \
    host or in its container, or set admin.ssl.truststore.location and present a client certificate\n";

/// The sources of the admin endpoint's responses.
pub struct Routes {
    /// The figures that the cores publish.
    pub state: Arc<AdminState>,
    /// The source of the memory metrics.
    pub memory: MemoryMetrics,
    /// The source of `/host`.
    pub host: HostPage,
    /// Whether the node hosts replicas for whose commits producers wait by default.
    pub has_durable_replicas: bool,
    /// The reason why the broker is still waiting for its cluster during startup.
    pub startup: StartupStatus,
}

impl Routes {
    /// Only a client that `is_trusted` may change the broker's state.
    pub(super) fn respond(&self, request: &HttpRequest, is_trusted: bool) -> HttpResponse {
        if request.has_foreign_origin {
            return HttpResponse::text(StatusCode::FORBIDDEN, "cross-origin requests are not allowed\n");
        }

        let is_page = pages::PATHS.contains(&request.path.as_str());
        match self.startup_reason() {
            Some(reason) if is_page => pages::unavailable("This broker is starting", &reason),
            Some(reason) => {
                HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, format!("starting: {reason}\n"))
            }
            None if is_page => pages::render(request, &self.state.status),
            None => self.respond_with_text(request, is_trusted),
        }
    }

    fn startup_reason(&self) -> Option<String> {
        let local = || "loading the metadata and recovering the logs".to_owned();
        (!self.state.is_serving()).then(|| self.startup.reason().unwrap_or_else(local))
    }

    fn respond_with_text(&self, request: &HttpRequest, is_trusted: bool) -> HttpResponse {
        let state = &self.state;
        let status_if = |is_ok: bool| if is_ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let (status, body) = match request.path.as_str() {
            "/clock/accept" if request.method != Method::POST => {
                (StatusCode::METHOD_NOT_ALLOWED, "/clock/accept requires POST\n".to_owned())
            }
            "/clock/accept" if !is_trusted => (StatusCode::FORBIDDEN, UNTRUSTED_CLIENT.to_owned()),
            "/clock/accept" => (status_if(state.accept_clock()), clock::lines(&state.read())),
            "/clock" => (StatusCode::OK, clock::lines(&state.read())),
            "/histograms" => match histograms::render(&state.refresh().0) {
                Ok(page) => (StatusCode::OK, page),
                Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("cannot encode the histograms: {error}\n")),
            },
            "/host" => (StatusCode::OK, self.host.render(state)),
            "/stages" => (StatusCode::OK, stages::render(self.host.node_id, state)),
            "/metrics" => (StatusCode::OK, metrics(state, &self.memory, self.has_durable_replicas)),
            "/damage" => (StatusCode::OK, state.read().iter().map(|core| &*core.damage).collect()),
            "/scrub" => (StatusCode::OK, corruption::scrub_lines(&state.read())),
            // The report of a hung shard is outdated, and that shard may even hold its lock.
            "/health" | "/health/in-sync" | "/health/ready" if let Some(faults) = state.watchdog.faults() => {
                (StatusCode::SERVICE_UNAVAILABLE, faults)
            }
            "/health" => {
                let health = health::of(state.log_dirs(), &state.read());
                (status_if(health.faults.is_empty()), health.text())
            }
            "/health/in-sync" => {
                let health = health::in_sync(state.log_dirs(), &state.refresh().0);
                (status_if(health.faults.is_empty()), health.text())
            }
            "/health/ready" => {
                let health = state.readiness.check(state.log_dirs(), &state.read());
                (status_if(health.faults.is_empty()), health.text())
            }
            _ => (
                StatusCode::NOT_FOUND,
                "not found; try /, /metrics, /health, /histograms, /host, /stages, /damage, /scrub or /clock\n"
                    .to_owned(),
            ),
        };
        HttpResponse::text(status, body)
    }
}

fn metrics(state: &AdminState, memory: &MemoryMetrics, has_durable_replicas: bool) -> String {
    let (reports, scrapes) = state.refresh();
    let mut page = core_metrics::render(&reports);
    group_metrics::render(&mut page, scrapes.iter().map(|scrape| &scrape.lag), now().wall.0);
    let logs = topics::joined(scrapes.iter().flat_map(|scrape| &scrape.logs));
    topics::render(&mut page, &logs);
    tiering::render(&mut page, &reports, &logs);
    log_dirs::render(&mut page, state.log_dirs(), &reports, has_durable_replicas);
    memory.render(&mut page, &reports);
    process::render_io_backend(&mut page, reports.iter().find_map(|report| report.io_backend));
    if let Some(setup) = state.io_setup() {
        process::render_registered_buffers(&mut page, setup.has_registered_buffers);
    }
    process::render(&mut page);
    client_metrics::render(&mut page, &state.client_metrics());
    page
}
