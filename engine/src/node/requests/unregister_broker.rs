//! UnregisterBroker (64): removes a stopped broker that hosts no replicas from the cluster metadata.

use std::rc::Rc;

use wire::unregister_broker::{Request, Response};

use super::call::{Call, Refused};
use super::errors::{of_control, of_permit, of_refusal, told};
use crate::base::{CoreId, NodeId};
use crate::controller::unregister;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::core::Core;
use crate::node::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        let (error_code, error_message) = told(Err(of_permit(code)));
        call.answer(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let node = NodeId(request.broker_id);
    let get_voters = |core: Rc<Core<R>>| async move { core.voting() };
    let voters = call.core.clone().call(CoreId(0), get_voters).await;
    let is_voter = voters.contains(&node);
    let change = call.core.change_within(ChangeTimeout::DEFAULT, move |catalog| {
        match unregister(catalog.image(), node, &voters) {
            Ok(records) => (records, Ok(())),
            Err(rejection) => (Vec::new(), Err(rejection)),
        }
    });
    let changed = change.await;
    if is_voter && matches!(changed, Ok(Ok(()))) {
        call.core.clone().call(CoreId(0), move |core| async move { core.until_voteless(node).await }).await;
    }
    let outcome = match changed {
        Ok(result) => result.map_err(|rejection| (of_refusal(&rejection), rejection.message)),
        Err(error) => Err(of_control(&error)),
    };
    call.did("removed a broker", outcome.is_ok().then_some(node.0));
    let (error_code, error_message) = told(outcome);
    call.answer(&Response { error_code, error_message, ..Response::default() });
    Ok(())
}
