//! Detects a directory that was restored from a snapshot of a running broker, and contains a rollback that went
//! undetected.
//!
//! A short metadata log proves nothing, because a broker that crashed lags too. Each broker therefore reports its
//! durable commit index to its peers. They store the report and return it at the start of every connection, so a
//! restarted broker has checked it before it sees a vote or an entry from that peer.
//!
//! If no such peer was reachable, the quorum may have overwritten committed entries. A broker that still has them has
//! diverged: it refuses metadata snapshots and replication, which would destroy the only copy of the lost history.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::rpc_message::RpcMessage;
use crate::base::{CoreId, NodeId};
use crate::controller::is_quorum_recovery;
use crate::io::Runtime;
use crate::metadata::{MetadataProgress, Position};
use crate::node::control::QuorumControl;
use crate::node::core::Core;
use crate::peer::ProtocolVersions;

/// The pause after each write of `meta/progress`, so that a burst of metadata changes costs few flushes.
const FLUSH_PAUSE: Duration = Duration::from_millis(250);

fn control<R: Runtime>(core: &Core<R>) -> &QuorumControl<R> {
    core.control.as_ref().expect("this runs on core 0")
}

/// Call before the first connection opens.
pub(super) fn load_progress<R: Runtime>(core: &Core<R>) {
    let file = &core.node.stored_progress;
    file.brokers.values().for_each(|report| return_on_connect(core, *report));
    control(core).rollback.load(file.clone());
}

fn return_on_connect<R: Runtime>(core: &Core<R>, report: MetadataProgress) {
    core.peers.progress_messages.borrow_mut().insert(report.node, RpcMessage::Progress(report).encode());
}

/// Reports each new commit index, until the task is stopped. Observers report only to voters, which keeps the traffic
/// linear.
pub(super) async fn report_progress<R: Runtime>(core: Rc<Core<R>>) {
    let (control, node, incarnation) = (control(&core), core.node.id, core.node.incarnation);
    let mut sent = BTreeMap::new();
    loop {
        let changed = control.changed.wait();
        // Until this incarnation registers, the peers must keep the report of the previous one.
        if core.catalog().image().incarnation(node) == Some(incarnation) {
            let report = MetadataProgress { node, incarnation, index: control.applied_index.get() };
            let peers = if control.is_voter() { core.peers.connected() } else { control.voter_nodes() };
            for peer in peers {
                let state = (core.peers.connection((peer, CoreId(0))), report.index);
                if sent.get(&peer) != Some(&state) && send(&core, peer, &RpcMessage::Progress(report)) {
                    sent.insert(peer, state);
                }
            }
        }
        changed.await;
    }
}

/// Writes `meta/progress` whenever it changes, until the task is stopped.
pub(super) async fn store_progress<R: Runtime>(core: Rc<Core<R>>) {
    loop {
        control(&core).rollback.until_dirty().await;
        flush_progress(&core).await;
        core.runtime.sleep(FLUSH_PAUSE).await;
    }
}

/// Writes `meta/progress` now, if it has changed.
pub(super) async fn flush_progress<R: Runtime>(core: &Core<R>) {
    if let Err(error) = control(core).rollback.flush(&core.disk).await
        && let Some(suppressed) = core.log_limiter.admit(core.monotonic())
    {
        tracing::warn!(suppressed, %error, "failed to store the metadata progress of other brokers");
    }
}

/// Handles a peer's own report, or the report of this broker that it returns.
pub(super) fn handle_progress<R: Runtime>(core: &Core<R>, from: NodeId, report: MetadataProgress) {
    let evidence = &control(core).rollback;
    if report.node == from {
        return_on_connect(core, report);
        evidence.update(|file| {
            file.brokers.insert(from, report);
        });
    } else if evidence.check(&core.node.starts, report) {
        tracing::warn!(
            broker = from.0,
            index = report.index,
            "the data directory was restored from a copy: it lacked metadata that this broker had reported as durable"
        );
    }
}

/// On the active controller: notifies a broker that its committed entry at `index` is not in the quorum's log.
pub(super) fn notify_diverged<R: Runtime>(core: &Core<R>, to: NodeId, index: u64) {
    if control(core).leader() == Some(core.node.id) {
        send(core, to, &RpcMessage::Diverged { index });
    }
}

/// Records that the active controller contradicts the metadata that is committed here through `index`.
pub(super) fn handle_diverged<R: Runtime>(core: &Core<R>, controller: NodeId, index: u64) {
    if index != control(core).applied_index.get() {
        return;
    }
    if !core.node.is_diverged.swap(true, Ordering::Relaxed) {
        control(core).rollback.update(|file| file.diverged_at = Some(index));
    }
    if let Some(suppressed) = core.log_limiter.admit(core.monotonic()) {
        tracing::error!(
            suppressed,
            controller = controller.0,
            index,
            "this broker has committed metadata that the quorum lost when a voter was restored from a copy. It keeps its data and \
             stays out of the cluster. Save its records with server.read_only=true, then restart it with an empty data directory"
        );
    }
}

/// Whether a metadata snapshot may replace the local log. An operator who recovers the quorum has accepted the loss.
pub(super) fn accepts_snapshot<R: Runtime>(
    core: &Core<R>,
    position: impl FnOnce() -> Option<Position>,
) -> bool {
    !core.node.is_diverged.load(Ordering::Relaxed)
        || position()
            .is_some_and(|position| is_quorum_recovery(control(core).applied_index.get(), position.index))
}

fn send<R: Runtime>(core: &Core<R>, to: NodeId, message: &RpcMessage) -> bool {
    core.peers.protocol_to((to, CoreId(0))) >= ProtocolVersions::REPLICA_RECOVERY
        && core.peers.send(to, message.encode()).is_ok()
}
