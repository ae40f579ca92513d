//! Adapts the group coordinator to the shared coordinator runtime.

use std::sync::Arc;
use std::time::Duration;

use base::{AppendId, Instant, Now, PartitionKey, ProducerId, Token};
use coordinator::budget::StateBudget;
use coordinator::group::{Coordinator, Effect, GroupError, GroupRequest, GroupResponse, ReplayOutcome};
use storage::shard::Marker;
use wire::DecodeError;

use crate::node::context::catalog::{Catalog, OFFSETS_TOPIC};
use crate::node::context::process::Node;
use crate::node::coordination::coordinators::machine::{
    CoordinatorAction, CoordinatorMachine, CoordinatorWrite, CoordinatorWriteError,
};

/// The maximum number of inconsistent groups named in one log message.
const LOGGED_GROUPS_MAX: usize = 8;

impl CoordinatorMachine for Coordinator {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const KIND: &'static str = "group";
    const MEMORY_ADVICE: &'static str = "delete unused groups, lower offsets.retention.minutes";
    type Request = GroupRequest;
    type Response = GroupResponse;
    type Effect = Effect;
    type Task = std::convert::Infallible;

    fn budget(node: &Node) -> &Arc<StateBudget> {
        &node.group_budget
    }

    fn empty(catalog: &Catalog, budget: Arc<StateBudget>) -> Coordinator {
        let mut coordinator = Coordinator::new(catalog.broker().groups.clone()).with_budget(budget);
        // Apply the metadata before replaying the log, because the replay needs the leader epochs and each group's
        // own session timeout.
        coordinator.update_metadata(catalog);
        coordinator
    }

    fn replay(
        &mut self,
        producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<i16>, DecodeError> {
        let replayed = match producer {
            None => Coordinator::replay(self, key, value)?,
            Some(producer) => self.replay_in_transaction(producer, key, value)?,
        };
        Ok(match replayed {
            ReplayOutcome::Applied => None,
            ReplayOutcome::Unknown(version) => Some(version),
        })
    }

    fn replay_end(&mut self, producer: ProducerId, committed: bool) {
        Coordinator::replay_end(self, producer, committed);
    }

    fn loaded(&mut self, now: Now, partition: PartitionKey, out: &mut Vec<Effect>) {
        let inconsistent = Coordinator::loaded(self, now);
        self.upgrade_share_resets(now, out);
        if !inconsistent.is_empty() {
            let (count, first) =
                (inconsistent.len(), &inconsistent[..inconsistent.len().min(LOGGED_GROUPS_MAX)]);
            tracing::error!(topic = OFFSETS_TOPIC, %partition, count, ?first, "loaded groups with inconsistent records; \
                their members must rejoin");
        }
    }

    fn update_metadata(&mut self, catalog: &Catalog) {
        Coordinator::follow(self, catalog.image().clone());
        self.set_authorizer(catalog.authorizer().cloned());
    }

    fn handle_request(&mut self, now: Now, token: Token, request: GroupRequest, out: &mut Vec<Effect>) {
        Coordinator::ask(self, now, token, request, out);
    }

    /// Heartbeats are accepted while the partition is not writable, so that members stay in their groups.
    fn may_write(request: &GroupRequest) -> bool {
        !matches!(request, GroupRequest::Heartbeat(_)) && request.heartbeating_member().is_none()
    }

    fn appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), CoordinatorWriteError>,
        out: &mut Vec<Effect>,
    ) {
        let result = result.map_err(|error| match error {
            CoordinatorWriteError::NotCoordinator => GroupError::NotCoordinator,
            CoordinatorWriteError::TooLarge => GroupError::UnknownServerError,
            CoordinatorWriteError::Fenced => GroupError::InvalidProducerEpoch,
            // Only the transaction coordinator knows whether the commit is valid, and the retry asks it again.
            CoordinatorWriteError::StaleVerification => GroupError::CoordinatorNotAvailable,
            CoordinatorWriteError::TooManyTransactions => GroupError::CoordinatorNotAvailable,
        });
        Coordinator::appended(self, now, id, result, out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        Coordinator::next_deadline(self)
    }

    fn tick(&mut self, now: Now, out: &mut Vec<Effect>) {
        Coordinator::tick(self, now, out);
    }

    fn expiration_interval(catalog: &Catalog) -> Duration {
        catalog.broker().groups.retention_check_interval
    }

    fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        Coordinator::expire(self, now, out);
    }

    fn into_action(effect: Effect) -> CoordinatorAction<Coordinator> {
        match effect {
            Effect::Answer(token, response) => CoordinatorAction::Respond(token, response),
            Effect::Append(id, records) => CoordinatorAction::Append(id, CoordinatorWrite::Records(records)),
            Effect::AppendInTransaction(id, transaction, records) => {
                CoordinatorAction::Append(id, CoordinatorWrite::InTransaction(transaction, records))
            }
            Effect::AppendEnd(id, end) => {
                let marker = Marker {
                    producer_id: end.producer.0,
                    producer_epoch: end.epoch.0,
                    coordinator_epoch: end.coordinator_epoch,
                    committed: end.committed,
                    transaction_version: end.version,
                };
                CoordinatorAction::Append(id, CoordinatorWrite::Marker(marker))
            }
        }
    }
}
