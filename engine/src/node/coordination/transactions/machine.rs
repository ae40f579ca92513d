//! Adapts the transaction coordinator to the shared coordinator runtime.

use std::sync::Arc;
use std::time::Duration;

use base::{AppendId, Instant, Now, PartitionKey, ProducerId, Token};
use coordinator::budget::StateBudget;
use coordinator::txn::{
    TransactionError, TxnCoordinator, TxnEffect, TxnMarkers, TxnReplayOutcome, TxnRequest, TxnResponse,
};
use wire::DecodeError;

use crate::node::context::catalog::{Catalog, TRANSACTIONS_TOPIC};
use crate::node::context::process::Node;
use crate::node::coordination::coordinators::machine::{
    CoordinatorAction, CoordinatorMachine, CoordinatorWrite, CoordinatorWriteError,
};

impl CoordinatorMachine for TxnCoordinator {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const KIND: &'static str = "transaction";
    const MEMORY_ADVICE: &'static str = "reuse transactional IDs, lower transactional.id.expiration.ms";
    type Request = TxnRequest;
    type Response = TxnResponse;
    type Effect = TxnEffect;
    type Task = TxnMarkers;

    fn budget(node: &Node) -> &Arc<StateBudget> {
        &node.transaction_budget
    }

    fn empty(catalog: &Catalog, budget: Arc<StateBudget>) -> TxnCoordinator {
        TxnCoordinator::new(catalog.broker().transactions.clone(), catalog.image().transaction_version())
            .with_budget(budget)
    }

    fn replay(
        &mut self,
        _producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<i16>, DecodeError> {
        Ok(match TxnCoordinator::replay(self, key, value)? {
            TxnReplayOutcome::Applied => None,
            TxnReplayOutcome::Unknown(version) => Some(version),
        })
    }

    fn loaded(&mut self, now: Now, _partition: PartitionKey, out: &mut Vec<TxnEffect>) {
        TxnCoordinator::on_loaded(self, now, out);
    }

    fn update_metadata(&mut self, catalog: &Catalog) {
        let settings = catalog.broker().transactions.clone();
        TxnCoordinator::update_settings(self, settings, catalog.image().transaction_version());
    }

    fn handle_request(&mut self, now: Now, token: Token, request: TxnRequest, out: &mut Vec<TxnEffect>) {
        TxnCoordinator::handle_request(self, now, token, request, out);
    }

    fn may_write(_: &TxnRequest) -> bool {
        true
    }

    fn appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), CoordinatorWriteError>,
        out: &mut Vec<TxnEffect>,
    ) {
        let result = result.map_err(|error| match error {
            CoordinatorWriteError::NotCoordinator => TransactionError::NotCoordinator,
            CoordinatorWriteError::TooLarge
            | CoordinatorWriteError::Fenced
            | CoordinatorWriteError::StaleVerification
            | CoordinatorWriteError::TooManyTransactions => TransactionError::UnknownServerError,
        });
        TxnCoordinator::on_appended(self, now, id, result, out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        TxnCoordinator::next_deadline(self)
    }

    fn tick(&mut self, now: Now, out: &mut Vec<TxnEffect>) {
        TxnCoordinator::tick(self, now, out);
    }

    fn expiration_interval(catalog: &Catalog) -> Duration {
        catalog.broker().transactions.expiration_check_interval
    }

    fn expire(&mut self, now: Now, out: &mut Vec<TxnEffect>) {
        TxnCoordinator::expire(self, now, out);
    }

    fn into_action(effect: TxnEffect) -> CoordinatorAction<TxnCoordinator> {
        match effect {
            TxnEffect::Respond(token, response) => CoordinatorAction::Respond(token, response),
            TxnEffect::Append(id, records) => {
                CoordinatorAction::Append(id, CoordinatorWrite::Records(records))
            }
            TxnEffect::WriteMarkers(ending) => CoordinatorAction::Spawn(ending),
        }
    }
}
