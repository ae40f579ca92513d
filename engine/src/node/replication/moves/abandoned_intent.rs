//! Removes the [`MoveIntent`] of an abandoned move between log directories.
//!
//! Every attempt to move a replica has its own intent file, so a late retry cannot affect another move.

use std::rc::Rc;

use base::io::Runtime;
use metadata::MoveIntent;

use super::remove_replica::RETRY_BACKOFF;
use crate::node::context::core_context::CoreContext;

/// Removes an intent that the metadata does not refer to. After a disk error, it retries in the background.
pub(in crate::node) async fn remove_abandoned_intent<R: Runtime>(
    context: &Rc<CoreContext<R>>,
    disk: &R::Disk,
    intent: MoveIntent,
) {
    let Err(error) = intent.remove(disk).await else { return };
    tracing::warn!(%error, "failed to remove the marker of an abandoned move; retrying");
    context.runtime.spawn(retry_removal(context.clone(), disk.clone(), intent));
}

async fn retry_removal<R: Runtime>(context: Rc<CoreContext<R>>, disk: R::Disk, intent: MoveIntent) {
    loop {
        context.runtime.sleep(RETRY_BACKOFF).await;
        if context.is_stopping() || intent.remove(&disk).await.is_ok() {
            return;
        }
    }
}
