//! Explains why a starting node has not registered yet.

use std::time::Duration;

use base::io::Runtime;
use cluster::controller::{BrokerRegistration, has_replicas};

use super::state::BrokerLiveness;
use crate::node::context::peers::startup_status::StartupStatus;
use crate::node::control::quorum::error::ControlError;

const UPDATE_INTERVAL: Duration = Duration::from_millis(500);

impl<R: Runtime> BrokerLiveness<R> {
    /// Waits until this node has registered, and keeps `status` current meanwhile.
    pub(in crate::node) async fn report_until_registered(
        &self,
        registration: &BrokerRegistration,
        status: &StartupStatus,
    ) {
        let runtime = &self.context.runtime;
        let wait = async {
            loop {
                status.set(self.registration_obstacle(registration));
                let registered = self.context.until_registered(&registration.session);
                if runtime.run_with_timeout(UPDATE_INTERVAL, registered).await.is_some() {
                    return;
                }
            }
        };
        status.report_during(runtime, wait).await;
    }

    fn registration_obstacle(&self, registration: &BrokerRegistration) -> String {
        let BrokerRegistration { node, broker, address, .. } = registration;
        if broker.is_dedicated_controller() && has_replicas(self.context.catalog().image(), *node) {
            return format!(
                "process.roles=controller, but broker {0} has partition replicas: use another node.id, or run \
                 `ringlog cluster decommission {0}`",
                node.0
            );
        }
        if let Some(reason) = self.quorum.divergence() {
            return reason;
        }
        if self.has_failed_disk(*node) {
            return "cannot register while writes to the data directory fail".to_owned();
        }
        match (self.quorum.leader(), &*self.registration_error.borrow()) {
            (None, _) if self.peers.incoming_brokers().is_empty() && !self.peers.connected().is_empty() => {
                format!(
                    "waiting for the other nodes to connect back to {address}: check interbroker.listen, name resolution \
                 and firewalls"
                )
            }
            (None, _) => "waiting for an active controller, which needs a majority of the voters".to_owned(),
            (Some(leader), None | Some(ControlError::NoLeader)) => {
                format!("loading the metadata and registering with the active controller, node {}", leader.0)
            }
            (Some(_), Some(error)) => format!("failed to register: {error}"),
        }
    }
}
