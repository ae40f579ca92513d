//! DeleteGroups (42): empty groups only, with everything that they committed.

use std::borrow::Cow;
use std::collections::BTreeSet;

use wire::delete_groups::{GroupResult, Request, Response};

use super::call::{Call, Refused};
use super::group;
use crate::group::{Answer, Ask};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::limits::ITEMS_PER_REQUEST_MAX;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.groups_names.len())?;
    let mut results = Vec::with_capacity(request.groups_names.len());
    let permit = call.permit();
    // Each once: the second time it would be gone, and the client told so.
    let mut seen = BTreeSet::new();
    for name in request.groups_names.iter().filter(|name| seen.insert(**name)) {
        let answered = match permit.group(Operation::Delete, name) {
            Ok(()) => group::ask(call.core, name, Ask::Delete { group: (*name).to_owned() }).await,
            Err(code) => Err(code),
        };
        let error_code = match answered {
            Ok(Answer::Delete(result)) => group::code(result),
            Ok(other) => unreachable!("a deletion is answered with {other:?}"),
            Err(code) => code,
        };
        // Kafka has a text for groups that live elsewhere alone.
        results.push(GroupResult { group_id: Cow::Borrowed(name), error_code, error_message: None });
    }
    let gone = results.iter().filter(|result| !result.error_code.is_err());
    call.did("deleted groups", gone.map(|result| &*result.group_id));
    call.answer(&Response { results, ..Response::default() });
    Ok(())
}
