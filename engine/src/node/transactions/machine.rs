//! Adapts the transaction coordinator to the shared coordinator runtime.

use std::rc::Rc;
use std::time::Duration;

use wire::DecodeError;

use crate::base::{AppendId, Instant, Now, PartitionKey, ProducerId, Token};
use crate::io::Runtime;
use crate::node::catalog::{Catalog, TRANSACTIONS_TOPIC};
use crate::node::coordinators::host::{Host, Hosts};
use crate::node::coordinators::machine::{Machine, Unsaved, Wish, Write};
use crate::node::coordinators::run::Hosted;
use crate::node::core::Core;
use crate::txn::{Answer, Ask, Coordinator, Effect, Ending, Replayed, TransactionError};

impl Machine for Coordinator {
    const TOPIC: &'static str = TRANSACTIONS_TOPIC;
    const KIND: &'static str = "transaction";
    type Request = Ask;
    type Response = Answer;
    type Effect = Effect;
    type Task = Ending;

    fn empty(catalog: &Catalog) -> Coordinator {
        Coordinator::new(catalog.broker().transactions.clone(), catalog.image().transaction_version())
    }

    fn replay(
        &mut self,
        _producer: Option<ProducerId>,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<i16>, DecodeError> {
        Ok(match Coordinator::replay(self, key, value)? {
            Replayed::Applied => None,
            Replayed::Unknown(version) => Some(version),
        })
    }

    fn loaded(&mut self, now: Now, _partition: PartitionKey, out: &mut Vec<Effect>) {
        Coordinator::loaded(self, now, out);
    }

    fn update_metadata(&mut self, catalog: &Catalog) {
        let settings = catalog.broker().transactions.clone();
        Coordinator::follow(self, settings, catalog.image().transaction_version());
    }

    fn handle_request(&mut self, now: Now, token: Token, request: Ask, out: &mut Vec<Effect>) {
        Coordinator::ask(self, now, token, request, out);
    }

    fn may_write(_: &Ask) -> bool {
        true
    }

    fn appended(&mut self, now: Now, id: AppendId, result: Result<(), Unsaved>, out: &mut Vec<Effect>) {
        let result = result.map_err(|error| match error {
            Unsaved::NotCoordinator => TransactionError::NotCoordinator,
            Unsaved::TooLarge | Unsaved::Fenced | Unsaved::Ended | Unsaved::Full => {
                TransactionError::UnknownServerError
            }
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
        catalog.broker().transactions.expiration_check_interval
    }

    fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        Coordinator::expire(self, now, out);
    }

    fn into_action(effect: Effect) -> Wish<Coordinator> {
        match effect {
            Effect::Answer(token, response) => Wish::Answer(token, response),
            Effect::Append(id, records) => Wish::Append(id, Write::Records(records)),
            Effect::End(ending) => Wish::Errand(ending),
        }
    }
}

impl Hosted for Coordinator {
    fn hosts<R: Runtime>(core: &Core<R>) -> &Hosts<Coordinator> {
        &core.transactions
    }

    fn spawn_task<R: Runtime>(core: &Rc<Core<R>>, host: &Rc<Host<Coordinator>>, ending: Ending) {
        core.runtime.spawn(core.clone().end_everywhere(host.clone(), ending));
    }
}
