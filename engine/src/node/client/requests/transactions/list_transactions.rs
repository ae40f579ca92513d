//! ListTransactions (66): lists the transactional IDs that this broker coordinates.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use base::CoreId;
use base::io::Runtime;
use coordinator::re2::{self, Alphabet};
use coordinator::txn::{Transaction, TxnState};
use metadata::{Operation, ResourceType};
use regex::{Regex, RegexBuilder};
use wire::ErrorCode;
use wire::list_transactions::{Request, Response, TransactionState};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::core::Core;

/// The maximum length of a transactional ID pattern. Parsing can take thousands of times as much memory, before
/// [`COMPILED_BYTES_MAX`] applies.
const PATTERN_BYTES_MAX: usize = 4096;

/// The size limit of a pattern that is compiled with ASCII classes. Together with the length of the IDs, it bounds
/// the matching time.
const COMPILED_BYTES_MAX: usize = 128 << 10;

/// The size limit with Unicode classes. They take more memory, but only a few states of each are active at a time.
const UNICODE_BYTES_MAX: usize = 4 << 20;

/// The filters of one request, except for its pattern.
#[derive(Clone)]
struct TransactionFilter {
    /// The valid states in the request's state filter.
    states: BTreeSet<TxnState>,
    /// Whether the request has a state filter, even one that contains only unknown states.
    has_state_filter: bool,
    producers: BTreeSet<i64>,
    /// Matches transactions that started before this time, in milliseconds since the Unix epoch.
    started_before_ms: Option<i64>,
}

impl TransactionFilter {
    fn matches(&self, transaction: &Transaction) -> bool {
        let is_open = transaction.started_ms >= 0 && transaction.state != TxnState::Empty;
        (!self.has_state_filter || self.states.contains(&transaction.state))
            && (self.producers.is_empty() || self.producers.contains(&transaction.producer_id))
            && self.started_before_ms.is_none_or(|before| is_open && transaction.started_ms < before)
    }
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let unknown: BTreeSet<&str> =
        request.state_filters.iter().copied().filter(|state| TxnState::from_name(state).is_none()).collect();
    let now_ms = call.core.now().wall.0;

    let Ok(pattern) = requested_pattern(call.core, &request).await else {
        let error_code = ErrorCode::InvalidRegularExpression;
        call.respond(&Response { error_code, ..Response::default() });
        return Ok(());
    };

    let filter = TransactionFilter {
        states: request.state_filters.iter().filter_map(|state| TxnState::from_name(state)).collect(),
        has_state_filter: !request.state_filters.is_empty(),
        producers: request.producer_id_filters.iter().copied().collect(),
        started_before_ms: (request.duration_filter >= 0)
            .then(|| now_ms.saturating_sub(request.duration_filter)),
    };
    let (mut error_code, mut transaction_states) = (ErrorCode::None, Vec::new());
    for core in 0..call.core.node.cores {
        let filter = filter.clone();
        let lookup = move |core: Rc<Core<R>>| async move {
            core.transactions.transaction_list(|_, transaction| filter.matches(transaction))
        };
        let (list, is_loading) = call.core.call(CoreId(core), lookup).await;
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
        permit.allows(Operation::Describe, ResourceType::TransactionalId, &state.transactional_id)
    });
    if let Some(pattern) = pattern {
        // Matching is the expensive filter, so it sees only authorized IDs and lets other clients run.
        for state in std::mem::take(&mut transaction_states) {
            let work = call.core.begin_work();
            if pattern.is_match(&state.transactional_id) {
                transaction_states.push(state);
            }
            call.core.end_work(work).await;
        }
    }

    let unknown_state_filters = unknown.into_iter().map(Cow::Borrowed).collect();
    call.respond(&Response { error_code, unknown_state_filters, transaction_states, ..Response::default() });
    Ok(())
}

/// A pattern is malformed or exceeds a limit.
struct InvalidPattern;

/// Compiles the request's pattern on a worker thread, because case-insensitive Unicode classes are slow to compile.
async fn requested_pattern<R: Runtime>(
    core: &Core<R>,
    request: &Request<'_>,
) -> Result<Option<Regex>, InvalidPattern> {
    let pattern = match request.transactional_id_pattern {
        None | Some("") => return Ok(None),
        Some(pattern) if pattern.len() > PATTERN_BYTES_MAX => return Err(InvalidPattern),
        Some(pattern) => pattern,
    };

    // The queue for large tasks does not delay the validation of ordinary batches.
    let _reservation = core.offload.acquire(usize::MAX).await;
    let pattern = pattern.to_owned();
    core.runtime.run_offloaded(move || compile(&pattern)).await.map(Some).map_err(|_| InvalidPattern)
}

/// Compiles a pattern that matches whole IDs, if it is within both size limits.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    let build = |alphabet, size| {
        RegexBuilder::new(&format!("^(?:{})$", re2::translate(pattern, alphabet))).size_limit(size).build()
    };
    build(Alphabet::Ascii, COMPILED_BYTES_MAX)?;
    build(Alphabet::Unicode, UNICODE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::compile;

    #[test]
    fn unicode_classes_may_repeat_within_the_limits() {
        for pattern in [".{1,249}", "[^.]{1,255}", r"\p{L}{1,20}-\d+", r"\Qé\E[\w-.]+", "a-{x}|é-1"] {
            assert!(compile(pattern).expect(pattern).is_match("é-1"), "{pattern}");
        }
        for pattern in ["(a?){9000}", "[éè]{1,9000}", r"\pL{200}"] {
            assert!(compile(pattern).is_err(), "{pattern}");
        }
    }
}
