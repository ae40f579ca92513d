//! The tasks that run on the cores on behalf of the admin endpoint.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::CoreId;
use engine::node::LagTimestampCache;
use futures_util::future::{Either, select};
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
        install_reporter(core, state.clone());
        tasks.push(spawn(state.status.serve(core.clone())));
    }
    if has_endpoint {
        // Publish once now, so that the first health check does not see an empty report.
        state.publish(core, connections());
        tasks.push(spawn(publish(core.clone(), state.clone(), connections)));
    }
    tasks
}

async fn publish(core: Rc<Core>, state: Arc<AdminState>, connections: impl Fn() -> usize) {
    let mut cache = LagTimestampCache::default();
    let (mut scrape, mut completed) = (None, 0);
    loop {
        let acceptance = state.pending_clock_acceptance(&core);
        if acceptance.is_some() {
            core.shard.clock().accept_clock(clock::now());
        }
        state.publish(&core, connections());
        if let Some(acceptance) = acceptance {
            state.confirm_clock_acceptance(&core, acceptance);
        }
        let (mut idle_since, mut idle_max) = (clock::monotonic(), PUBLISH_EVERY);
        if let Some(scrape) = scrape {
            let logs = core.topic_logs().await;
            let lag = core.groups.group_lag(&mut cache, |_, _| true).await;
            state.scrapes.complete(core.id, scrape, ScrapeResponse { lag, logs });
            completed = scrape;
            (idle_since, idle_max) = (clock::monotonic(), SCRAPE_PAUSE + PUBLISH_EVERY);
            sleep(SCRAPE_PAUSE).await;
        }
        scrape = match select(pin!(state.scrapes.next(core.id, completed)), pin!(sleep(PUBLISH_EVERY))).await
        {
            Either::Left((scrape, _)) => Some(scrape),
            Either::Right(_) => None,
        };
        let late = clock::monotonic().since(idle_since).saturating_sub(idle_max);
        if late >= STALL_MIN {
            state.add_stall(&core, late);
        }
    }
}
