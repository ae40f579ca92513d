//! ListTransactions (66): the transactional ids that this broker coordinates.

use std::borrow::Cow;
use std::collections::BTreeSet;

use regex::{Regex, RegexBuilder};
use wire::ErrorCode;
use wire::list_transactions::{Request, Response, TransactionState};

use super::call::{Call, Refused};
use crate::base::CoreId;
use crate::io::Runtime;
use crate::metadata::{Operation, ResourceType};
use crate::node::limits::ITEMS_PER_REQUEST_MAX;
use crate::txn::{State, Transaction};

/// What the automaton of a pattern takes at most, bytes: its time is bounded by that and an id's length.
const PATTERN_BYTES_MAX: usize = 32 << 10;

/// What a request asks for.
#[derive(Clone)]
struct Filter {
    /// Empty: all.
    states: BTreeSet<State>,
    /// It names states, if only such that do not exist.
    is_by_state: bool,
    producers: BTreeSet<i64>,
    /// Those that began before, ms since the epoch.
    started_before_ms: Option<i64>,
    pattern: Option<Regex>,
}

impl Filter {
    fn passes(&self, id: &str, transaction: &Transaction) -> bool {
        let is_open = transaction.started_ms >= 0 && transaction.state != State::Empty;
        (!self.is_by_state || self.states.contains(&transaction.state))
            && (self.producers.is_empty() || self.producers.contains(&transaction.producer_id))
            && self.started_before_ms.is_none_or(|before| is_open && transaction.started_ms < before)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
    }
}

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.state_filters.len() + request.producer_id_filters.len())?;
    let unknown: BTreeSet<&str> =
        request.state_filters.iter().copied().filter(|state| State::named(state).is_none()).collect();
    let now_ms = call.core.now().wall.0;
    let pattern = request.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
    let whole =
        |pattern: &str| RegexBuilder::new(&format!("^(?:{pattern})$")).size_limit(PATTERN_BYTES_MAX).build();
    let Ok(pattern) = pattern.map(whole).transpose() else {
        let error_code = ErrorCode::InvalidRegularExpression;
        call.answer(&Response { error_code, ..Response::default() });
        return Ok(());
    };
    let filter = Filter {
        states: request.state_filters.iter().filter_map(|state| State::named(state)).collect(),
        is_by_state: !request.state_filters.is_empty(),
        producers: request.producer_id_filters.iter().copied().collect(),
        started_before_ms: (request.duration_filter >= 0)
            .then(|| now_ms.saturating_sub(request.duration_filter)),
        pattern,
    };
    let (mut error_code, mut transaction_states) = (ErrorCode::None, Vec::new());
    for core in 0..call.core.node.cores {
        let filter = filter.clone();
        let look = move |core: std::rc::Rc<crate::node::core::Core<R>>| async move {
            core.transaction_list(|id, transaction| filter.passes(id, transaction))
        };
        let (list, is_loading) = call.core.call(CoreId(core), look).await;
        if is_loading {
            error_code = ErrorCode::CoordinatorLoadInProgress;
        }
        transaction_states.extend(list.into_iter().map(|(id, transaction)| TransactionState {
            transactional_id: Cow::Owned(id),
            producer_id: transaction.producer_id,
            transaction_state: Cow::Borrowed(transaction.state.name()),
        }));
    }
    if error_code != ErrorCode::None {
        transaction_states.clear();
    }
    let permit = call.permit();
    transaction_states.retain(|state: &TransactionState<'_>| {
        permit.sees(Operation::Describe, ResourceType::TransactionalId, &state.transactional_id)
    });
    let unknown_state_filters = unknown.into_iter().map(Cow::Borrowed).collect();
    call.answer(&Response { error_code, unknown_state_filters, transaction_states, ..Response::default() });
    Ok(())
}
