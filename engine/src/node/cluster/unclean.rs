//! Unclean elections: where no replica that is in sync can lead a partition, one leads that is not, if its topic allows that or an
//! administrator asks for it. Whoever could lead is asked first how far its log goes.
//!
//! Kafka fences a broker that is silent for 9 s; here others lead after half a second. So a topic that allows it waits as long as there
//! before anything is lost: a process that is started again is back by then.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::changed::Cause;
use super::log_query::ReplicaLogs;
use crate::base::{Instant, NodeId, PartitionKey};
use crate::controller::{
    Context, Loss, Refused, Survivors, elect_unclean, unclean_records, uncleanly, unled_of,
};
use crate::io::Runtime;
use crate::metadata::Position;
use crate::node::catalog::Catalog;
use crate::node::control::ControlError;
use crate::node::core::Core;
use crate::node::requested_change::retry;

/// How often the quorum's leader looks.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// A broker that is away for so long counts as lost.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(9);

/// What a look was made on: the metadata, who was lost, and who could lead.
type Seen = (Position, BTreeSet<NodeId>, BTreeSet<NodeId>);

impl<R: Runtime> Core<R> {
    /// The quorum's leader looks for partitions that nobody in sync leads any more, of topics that allow others to. It ends only with
    /// its job.
    pub(super) async fn watch_unled(self: Rc<Self>) {
        let mut seen: BTreeMap<NodeId, Instant> = BTreeMap::new();
        let (mut looked, mut all_led): (_, Option<Seen>) = (self.monotonic(), None);
        loop {
            self.runtime.sleep(LOOK_EVERY).await;
            let now = self.monotonic();
            let unseen = now.since(looked).saturating_sub(2 * LOOK_EVERY);
            looked = now;
            if !self.leads_quorum() || self.node.read_only {
                (seen, all_led) = Default::default();
                continue;
            }
            // While nobody looked, each may have been there.
            seen.values_mut().for_each(|at| *at = at.after(unseen).min(now));
            let catalog = self.catalog();
            for (node, _) in catalog.image().brokers() {
                let at = seen.entry(node).or_insert(now);
                if catalog.image().is_live(node) && self.is_there(node) {
                    *at = now;
                }
            }
            let is_lost = |node| seen.get(&node).is_none_or(|at| now.since(*at) > LOST_AFTER);
            let lost: BTreeSet<NodeId> = seen.keys().copied().filter(|node| is_lost(*node)).collect();
            let there = seen.keys().copied().filter(|node| self.may_begin(*node)).collect();
            let state = (catalog.image().position(), lost, there);
            if all_led.as_ref() == Some(&state) {
                continue;
            }
            let allows = |id| catalog.topic_by_id(id).is_some_and(|entry| entry.settings.elects_unclean);
            let unled = uncleanly(catalog.image(), allows, is_lost, |node| self.may_begin(node));
            if unled.is_empty() {
                all_led = Some(state);
                continue;
            }
            let (reaches, keys) = (self.query_logs(&unled).await, unled.iter().map(|(key, _)| *key));
            let keys: Vec<PartitionKey> = keys.collect();
            let elected = self.change_here(Cause::Unclean, |catalog| {
                self.with_survivors(&reaches, |survivors| unclean_records(catalog.image(), &keys, survivors))
            });
            match elected.await {
                Ok(losses) => {
                    self.tell_losses(
                        &losses,
                        "unclean.leader.election.enable=true, and none that is in sync is back",
                    );
                }
                Err(error) => tracing::warn!("partitions stay without a leader: {error}"),
            }
        }
    }

    /// An administrator wants these partitions led, whoever is left. On core 0.
    pub(in crate::node) async fn elect_whoever_is_left(
        self: Rc<Self>,
        asked: Vec<(Arc<str>, i32)>,
        deadline: Instant,
    ) -> Result<Vec<Result<(), Refused>>, ControlError> {
        let candidates = |catalog: &Catalog| unled_of(catalog.image(), &asked, |node| self.may_begin(node));
        loop {
            let unled = candidates(&self.catalog());
            let reaches = self.query_logs(&unled).await;
            let decide = |catalog: &Catalog| {
                // A replica that returned during the wait may have the longest log.
                if candidates(catalog) != unled {
                    return (Vec::new(), None);
                }
                let context =
                    Context { image: catalog.image(), settings: catalog.broker(), cores: self.node.cores };
                let (decision, losses) =
                    self.with_survivors(&reaches, |survivors| elect_unclean(context, &asked, survivors));
                (decision.records, Some((decision.replies, losses)))
            };
            if let Some((replies, losses)) = retry(&self, Cause::Unclean, deadline, decide).await? {
                self.tell_losses(&losses, "an administrator asked for an unclean election");
                return Ok(replies);
            }
        }
    }

    /// Whether a broker may be given something to lead: it is there, and does not stop.
    pub(super) fn may_begin(&self, node: NodeId) -> bool {
        self.is_there(node) && !(node == self.node.id && self.control().leaves.get())
    }

    fn with_survivors<T>(&self, reaches: &ReplicaLogs, decide: impl FnOnce(Survivors<'_>) -> T) -> T {
        decide(Survivors {
            is_there: &|node| self.may_begin(node),
            reach: &|key, node| reaches.get(&(key, node)).map(|log| (log.last_epoch, log.log_end)),
        })
    }

    fn tell_losses(&self, losses: &[Loss], why: &str) {
        self.counters.unclean_leader_elections.add(losses.len() as u64);
        let catalog = self.catalog();
        for Loss { key, leader, epoch, reach, in_sync } in losses {
            let topic = catalog.topic_by_id(key.topic).map_or("", |entry| &entry.topic.name);
            let in_sync: Vec<i32> = in_sync.iter().map(|node| node.0).collect();
            tracing::error!(
                topic,
                partition = key.index,
                leader = leader.0,
                epoch = epoch.0,
                log_end = reach.map(|(_, end)| end.0),
                ?in_sync,
                "RECORDS ARE LOST: a replica leads that was not in sync, and what it lacked is gone ({why})"
            );
        }
    }
}
