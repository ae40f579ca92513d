//! Starts the background tasks of a core's components.

use std::rc::Rc;

use base::io::{Network, Priority, Runtime};
use base::{CoreId, Now};
use cluster::controller::BrokerRegistration;
use cluster::peer::PeerChannel;

use super::setup::Setup;
use crate::node::context::peers::queues::PeerSetup;
use crate::node::context::peers::rpc_message::RpcMessage;
use crate::node::core::Core;

impl<R: Runtime> Core<R> {
    /// Starts the core's background tasks. Pass the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub(super) fn start_tasks(self: &Rc<Self>, setup: &Setup) -> Vec<R::Job> {
        self.reconcile_coordinators();
        for other in (0..self.node.cores).map(CoreId).filter(|&other| other != self.id) {
            self.runtime.spawn(self.replicas.clone().retry_blocked_appends(other));
        }
        let mut tasks =
            self.shard.start_tasks(&self.runtime, setup.tick, on_tick(self.clone(), setup.clone()));
        tasks.push(self.runtime.start_with(Priority::Control, self.context.clone().send_heartbeats()));
        tasks.push(self.runtime.start(self.clone().run_commit_notifications()));
        self.replicas.adjust_tiered_logs();
        tasks.push(self.runtime.start(self.group_coordinators.clone().run_timer()));
        tasks.push(self.runtime.start(self.txn_coordinators.clone().run_timer()));
        if !self.node.read_only {
            let (coordinators, peers) = (self.group_coordinators.clone(), self.peers.clone());
            tasks.push(self.runtime.start(self.share.clone().watch_dead_letters(coordinators, peers)));
        }
        if self.node.log_dirs.local_core(self.id) == CoreId(0) {
            tasks.push(self.runtime.start(self.clone().expire_set_aside()));
        }
        if self.node.settings.security.listeners.iter().any(|listener| listener.protocol.has_logins()) {
            tasks.push(self.runtime.start(self.clone().poll_revocations()));
        }
        let audit_topic = self.node.settings.security.audit_topic.clone().filter(|_| !self.node.read_only);
        tasks.extend(audit_topic.map(|topic| self.runtime.start(self.clone().run_audit_writer(topic))));
        tasks
    }

    /// Starts this core's replication tasks and, on core 0, the quorum tasks. Connections are started separately. Pass
    /// the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub(super) fn start_cluster(self: &Rc<Self>, registration: BrokerRegistration) -> Vec<R::Job> {
        let mut tasks = vec![
            self.runtime
                .start_with(Priority::Control, self.clone().dispatch_peer_messages(PeerChannel::Control)),
            self.runtime.start(self.clone().dispatch_peer_messages(PeerChannel::Data)),
            self.runtime.start(self.replicas.clone().run_early_replication()),
            self.runtime.start(self.replicas.clone().run_isr_maintenance()),
            self.runtime.start(self.repair.clone().run_replica_repair()),
            self.runtime.start(self.clone().resolve_quarantine(registration.session)),
        ];
        // With several log directories, `start_cores` starts the removal of leftover replicas instead, once the
        // broker has registered.
        if self.node.log_dirs.len() == 1 {
            tasks.push(self.runtime.start(self.mover.clone().remove_stray_replicas()));
        }
        if self.id == CoreId(0) {
            tasks.extend(self.start_quorum(registration));
        }
        tasks
    }

    fn start_quorum(self: &Rc<Self>, registration: BrokerRegistration) -> Vec<R::Job> {
        self.peers.set_address_message(RpcMessage::AnnounceAddress(registration.address.clone()).encode());
        self.quorum().load_progress();
        let (core, session) = (self.clone(), registration.session);
        vec![
            self.runtime.start(async move {
                core.context.until_registered(&session).await;
                core.liveness().track_unflushed().await;
            }),
            self.runtime.start(self.quorum().clone().report_progress()),
            self.runtime.start(self.quorum().clone().store_progress()),
            self.runtime.start_with(Priority::Control, self.quorum().clone().process_raft_messages()),
            self.runtime.start_with(Priority::Control, self.quorum().clone().run_raft_ticks()),
            self.runtime.start_with(Priority::Control, self.quorum().clone().send_heartbeats_while_blocked()),
            self.runtime.start_with(Priority::Control, self.quorum().clone().run_metadata_fetcher()),
            self.runtime.start_with(Priority::Control, self.clone().watch_for_successors()),
            self.runtime.start(self.controller().clone().maintain_voter_set()),
            self.runtime.start_with(
                Priority::Control,
                self.liveness().clone().keep_registered(registration, self.catalog()),
            ),
            self.runtime.start_with(Priority::Control, self.controller().clone().run_elections()),
            self.runtime.start_with(Priority::Control, self.liveness().clone().watch_brokers()),
            self.runtime.start(self.controller().clone().run_unclean_elections()),
            // This task has the priority of the journal, because it measures how long the journal waits for the CPU.
            self.runtime.start(self.liveness().clone().report_disk_health()),
            self.runtime.start_with(Priority::Control, self.liveness().clone().watch_shards()),
            self.runtime.start(self.liveness().clone().watch_reachability()),
            self.runtime.start(self.liveness().clone().run_maintenance()),
            self.runtime.start(self.liveness().clone().run_handovers()),
            self.runtime.start(self.liveness().clone().end_drains()),
            self.runtime.start(self.controller().clone().run_reassignments()),
            self.runtime.start(self.liveness().clone().resign_unwritable_partitions()),
        ]
    }

    /// Starts accepting and opening inter-broker connections. Pass the returned tasks to [`Core::shut_down`].
    #[must_use]
    pub fn start_peers<N: Network>(self: &Rc<Self>, network: &N, setup: &PeerSetup) -> Vec<R::Job> {
        self.peers.start_connections(network, setup, self.clone())
    }
}

/// Returns the tick callback that passes broker-wide state to the shard: whether the broker is idle, the memory that
/// other cores have freed, and the status of its log directory. Losing the metadata directory stops every shard.
fn on_tick<R: Runtime>(core: Rc<Core<R>>, setup: Setup) -> impl FnMut(Now) {
    let mut durable = core.shard.durable();
    let status = core.node.log_dirs.of_core(core.id).status.clone();
    move |now| {
        if std::mem::replace(&mut durable, core.shard.durable()) != durable {
            setup.last_write.record(now.mono);
        }
        core.buffers.retry_waiters();
        core.copy_budget.retry_waiters();
        core.fetch.log_ends.tick(now.mono);
        core.fetch.retained.tick(now.mono);
        core.shard.remover().set_quiet(setup.last_write.is_idle(now.mono));
        if status.lost_reason().or(core.node.directory_status.lost_reason()).is_some() {
            core.shard.mark_directory_lost();
        }
        core.shard.health().set_file_system_read_only(status.is_read_only());
    }
}
