//! A broker that the voters cannot connect to never receives the record that fences it. It has to infer that, or its
//! stale Metadata responses would keep clients away from the new leaders.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::io::Runtime;
use crate::node::core::Core;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Maintains `Node::is_unreachable`. Runs on core 0 until the task is stopped.
pub(super) async fn watch_reachability<R: Runtime>(core: Rc<Core<R>>) {
    let mut reachable_at = core.monotonic();
    loop {
        core.runtime.sleep(CHECK_INTERVAL).await;
        let (voters, outgoing, incoming) =
            (core.control().voter_nodes(), core.peers.connected(), core.peers.incoming_brokers());
        // Voters without any connection may be down. Then no other leader is elected, and clients are best served here.
        let one_way =
            voters.iter().filter(|&voter| outgoing.contains(voter) && !incoming.contains(voter)).count();
        let now = core.monotonic();
        if core.control().leader().is_some() || 2 * one_way <= voters.len() {
            reachable_at = now;
        }
        let is_unreachable =
            now.since(reachable_at) > core.node.settings.liveness.session_timeout + CHECK_INTERVAL;
        let was_unreachable = core.node.is_unreachable.swap(is_unreachable, Ordering::Relaxed);
        if is_unreachable && !was_unreachable {
            tracing::error!(
                "most voters cannot connect to this broker, so clients are sent elsewhere: check interbroker.listen and firewalls"
            );
        }
    }
}
