//! Detects that the voters cannot connect to this broker. Such a broker never receives the record that fences it, so
//! it must infer that it is fenced. Otherwise its stale Metadata responses would keep clients away from the new
//! leaders.
//!
//! A broker without any connection cannot tell whether it is fenced or the others are down. It keeps serving reads, but
//! sends away the writes that it could not commit in either case.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;

use super::state::BrokerLiveness;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl<R: Runtime> BrokerLiveness<R> {
    /// Maintains `Node::is_unreachable` and `Node::is_isolated`. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn watch_reachability(self: Rc<Self>) {
        let node = &self.context.node;
        let limit = node.settings.liveness.session_timeout + CHECK_INTERVAL;
        let mut reachable_at = self.context.monotonic();
        let mut connected_at = reachable_at;

        loop {
            self.context.runtime.sleep(CHECK_INTERVAL).await;
            let now = self.context.monotonic();
            let has_controller = self.quorum.leader().is_some();
            let voters = self.quorum.voter_nodes();
            let outgoing = self.peers.connected();
            let incoming = self.peers.incoming_brokers();

            let has_connection = outgoing.iter().any(|other| incoming.contains(other));
            if has_controller || has_connection || !node.has_peers(self.context.catalog().image()) {
                connected_at = now;
            }
            node.is_isolated.store(now.since(connected_at) > limit, Ordering::Relaxed);

            // Count only the voters that this broker can reach but that cannot reach it. Voters with no connection at
            // all may be down, in which case no other leader is elected and this broker should keep serving clients.
            let one_way =
                voters.iter().filter(|&voter| outgoing.contains(voter) && !incoming.contains(voter)).count();
            if has_controller || 2 * one_way <= voters.len() {
                reachable_at = now;
            }
            let is_unreachable = now.since(reachable_at) > limit;
            let was_unreachable = node.is_unreachable.swap(is_unreachable, Ordering::Relaxed);

            // A stopping broker rejects incoming connections on purpose.
            if is_unreachable && !was_unreachable && !self.peers.is_shut_down() {
                tracing::error!(
                    "most voters cannot connect to this broker, so clients are sent elsewhere: check interbroker.listen and firewalls"
                );
            }
        }
    }
}
