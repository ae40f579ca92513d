//! The reason that a starting node is waiting for its cluster, for the log and the health endpoint.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::io::{Address, Runtime};
use futures_util::future::select;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The maximum number of peer errors included in the startup status message.
const LISTED_PEERS_MAX: usize = 16;

/// Why a node has not finished starting. Clones share their state, and any thread may read it.
#[derive(Clone, Debug, Default)]
pub struct StartupStatus(Arc<Mutex<Option<Wait>>>);

#[derive(Debug, Default)]
struct Wait {
    summary: String,
    peer_errors: BTreeMap<Address, String>,
}

impl StartupStatus {
    /// The current reason, with the latest error for each peer. `None` unless the node is waiting for other nodes.
    #[must_use]
    pub fn reason(&self) -> Option<String> {
        let state = self.lock();
        let Wait { summary, peer_errors } = state.as_ref()?;
        let errors = peer_errors.iter().take(LISTED_PEERS_MAX);
        Some(errors.fold(summary.clone(), |text, (address, error)| format!("{text}; {address}: {error}")))
    }

    pub(in crate::node) fn set(&self, summary: impl Into<String>) {
        self.lock().get_or_insert_default().summary = summary.into();
    }

    /// Records the latest error for a peer while startup is waiting for other nodes. Returns whether it differs from
    /// that peer's previous error.
    pub(in crate::node) fn set_peer_error(&self, address: &Address, error: &impl Display) -> bool {
        self.lock().as_mut().is_some_and(|wait| {
            let error = error.to_string();
            wait.peer_errors.insert(address.clone(), error.clone()) != Some(error)
        })
    }

    pub(in crate::node) fn clear_peer_error(&self, address: &Address) {
        if let Some(wait) = self.lock().as_mut() {
            wait.peer_errors.remove(address);
        }
    }

    /// Runs `work`, and meanwhile logs periodically why startup is waiting. Clears the status afterwards.
    pub(in crate::node) async fn report_during<T>(
        &self,
        runtime: &impl Runtime,
        work: impl Future<Output = T>,
    ) -> T {
        let report = async {
            loop {
                runtime.sleep(LOG_INTERVAL).await;
                if let Some(reason) = self.reason() {
                    tracing::warn!("still starting: {reason}");
                }
            }
        };
        let value = select(pin!(work), pin!(report)).await.factor_first().0;
        *self.lock() = None;
        value
    }

    fn lock(&self) -> MutexGuard<'_, Option<Wait>> {
        self.0.lock().expect("no thread panics while it holds the lock")
    }
}
