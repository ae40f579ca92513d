//! Detects that the voters cannot connect to this broker. Such a broker never receives the record that fences it, so
//! it must infer that it is fenced. Otherwise its stale Metadata responses would keep clients away from the new
//! leaders.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;

use super::state::BrokerLiveness;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl<R: Runtime> BrokerLiveness<R> {
    /// Maintains `Node::is_unreachable`. Runs on core 0 until the task is stopped.
    pub(in crate::node) async fn watch_reachability(self: Rc<Self>) {
        let mut reachable_at = self.context.monotonic();
        loop {
            self.context.runtime.sleep(CHECK_INTERVAL).await;
            let (voters, outgoing, incoming) =
                (self.quorum.voter_nodes(), self.peers.connected(), self.peers.incoming_brokers());
            // Count only the voters that this broker can reach but that cannot reach it. Voters with no connection at
            // all may be down, in which case no other leader is elected and this broker should keep serving clients.
            let one_way =
                voters.iter().filter(|&voter| outgoing.contains(voter) && !incoming.contains(voter)).count();
            let now = self.context.monotonic();
            if self.quorum.leader().is_some() || 2 * one_way <= voters.len() {
                reachable_at = now;
            }
            let is_unreachable = now.since(reachable_at)
                > self.context.node.settings.liveness.session_timeout + CHECK_INTERVAL;
            let was_unreachable = self.context.node.is_unreachable.swap(is_unreachable, Ordering::Relaxed);

            // A stopping broker rejects incoming connections on purpose.
            if is_unreachable && !was_unreachable && !self.peers.is_shut_down() {
                tracing::error!(
                    "most voters cannot connect to this broker, so clients are sent elsewhere: check interbroker.listen and firewalls"
                );
            }
        }
    }
}
