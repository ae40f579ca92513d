//! The tasks that run on the cores on behalf of the admin endpoint.

use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::CoreId;
use engine::node::LagTimestampCache;
use futures_util::future::join;
use runtime::executor::{Task, sleep, spawn};

use super::scrape::ScrapeResponse;
use super::state::AdminState;
use super::status::local::install_reporter;
use crate::runtime::{Core, clock};

/// How often a core publishes its metrics.
const PUBLISH_EVERY: Duration = Duration::from_millis(250);

/// The pause after a scrape, which keeps a scraper in a tight loop from occupying the cores.
const SCRAPE_PAUSE: Duration = Duration::from_millis(50);

/// If a core publishes its metrics at least this late, the delay counts as a stall. A shorter delay is ordinary
/// scheduling jitter.
const STALL_MIN: Duration = Duration::from_millis(10);

/// Starts a core's admin tasks. On a broker without an admin endpoint, they only respond to status queries from other
/// brokers.
pub fn start_core_tasks(
    core: &Rc<Core>,
    state: &Arc<AdminState>,
    has_endpoint: bool,
    connections: impl Fn() -> usize + 'static,
) -> Vec<Task<()>> {
    let mut tasks = Vec::new();
    if core.id == CoreId(0) {
        state.watchdog.detector.get_or_init(|| Mutex::new(core.node.hung_shard_detector()));
        install_reporter(core, state.clone());
        tasks.push(spawn(state.status.serve(core.clone())));
    }
    if has_endpoint {
        // Publish once now, so that the first health check does not see an empty report.
        state.publish(core, connections());
        let (core, state) = (core.clone(), state.clone());
        tasks.push(spawn(async move {
            let publish = || publish(&core, &state, connections());
            join(publish_periodically(&core, &state, publish), respond_to_scrapes(&core, &state, publish))
                .await;
        }));
    }
    tasks
}

fn publish(core: &Rc<Core>, state: &AdminState, connections: usize) {
    let acceptance = state.pending_clock_acceptance(core);
    if acceptance.is_some() {
        core.shard.clock().accept_clock(clock::now());
    }
    state.publish(core, connections);
    if let Some(acceptance) = acceptance {
        state.confirm_clock_acceptance(core, acceptance);
    }
}

/// Runs apart from the scrapes, because group lag can wait seconds for a busy disk, and the metrics and health checks
/// would then show an outdated report.
async fn publish_periodically(core: &Core, state: &AdminState, publish: impl Fn()) {
    loop {
        publish();
        let idle_since = clock::monotonic();
        sleep(PUBLISH_EVERY).await;
        let late = clock::monotonic().since(idle_since).saturating_sub(PUBLISH_EVERY);
        if late >= STALL_MIN {
            state.add_stall(core, late);
        }
    }
}

async fn respond_to_scrapes(core: &Rc<Core>, state: &AdminState, publish: impl Fn()) {
    let (mut cache, mut completed) = (LagTimestampCache::default(), 0);
    loop {
        completed = state.scrapes.next(core.id, completed).await;
        publish();
        let logs = core.topic_logs().await;
        let lag = core.groups.group_lag(&mut cache, |_, _| true).await;
        state.scrapes.complete(core.id, completed, ScrapeResponse { lag, logs });
        sleep(SCRAPE_PAUSE).await;
    }
}
