//! Shared by the group APIs: routing to the group coordinator, and mapping its errors to Kafka error codes.

use std::collections::BTreeSet;
use std::rc::Rc;

use wire::ErrorCode;

use crate::base::CoreId;
use crate::group::{GroupRequest, GroupResponse};
use crate::io::Runtime;
use crate::metadata::Partition;
use crate::node::catalog::{Catalog, OFFSETS_TOPIC};
use crate::node::coordinators::host::CoordinatorNotReady;
use crate::node::core::Core;
use crate::node::errors;
use crate::node::limits::GROUPS_RESPONSE_BYTES_MAX;

/// The location of a group's coordinator on this broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoordinatorLocation {
    /// The partition of the offsets topic.
    pub(crate) partition: i32,
    /// The core that owns the partition.
    pub(crate) core: CoreId,
}

/// Returns the index and state of the `__consumer_offsets` partition that stores a group.
pub(crate) fn partition_of_group<'a>(
    catalog: &'a Catalog,
    group: &str,
) -> Result<(i32, &'a Partition), CoordinatorNotReady> {
    catalog.coordinator_partition(OFFSETS_TOPIC, group).ok_or(CoordinatorNotReady::Unavailable)
}

/// Deduplicates the groups in one response and bounds their total size.
#[derive(Debug, Default)]
pub(crate) struct GroupResponseBudget<'a> {
    names: BTreeSet<&'a str>,
    /// The size of the groups added so far, in bytes.
    pub(crate) bytes: usize,
}

impl<'a> GroupResponseBudget<'a> {
    /// Records a group name. Returns `false` if it is a duplicate.
    pub(crate) fn insert(&mut self, name: &'a str) -> bool {
        self.names.insert(name)
    }

    /// Returns whether the response has reached its size limit.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes > GROUPS_RESPONSE_BYTES_MAX
    }
}

/// Locates a group's coordinator. Fails unless this broker is the coordinator.
pub(crate) fn coordinator_of<R: Runtime>(
    core: &Core<R>,
    group: &str,
) -> Result<CoordinatorLocation, CoordinatorNotReady> {
    let catalog = core.catalog();
    let (partition, state) = partition_of_group(&catalog, group)?;
    if !core.node.leads(state) {
        return Err(CoordinatorNotReady::Unavailable);
    }
    Ok(CoordinatorLocation { partition, core: core.node.core_of(state) })
}

/// Sends a command to the group's coordinator on its core and waits for the result.
pub(crate) async fn call_coordinator<R: Runtime>(
    core: &Rc<Core<R>>,
    group: &str,
    command: GroupRequest,
) -> Result<GroupResponse, ErrorCode> {
    // Standalone consumers may store offsets under the empty group ID, but it cannot have members.
    let is_membership = matches!(
        command,
        GroupRequest::Join(_)
            | GroupRequest::Sync(_)
            | GroupRequest::Heartbeat(_)
            | GroupRequest::Leave { .. }
    );
    if group.is_empty() && is_membership {
        return Err(ErrorCode::InvalidGroupId);
    }
    let CoordinatorLocation { partition, core: owner } =
        coordinator_of(core, group).map_err(errors::from_unavailable)?;
    let result = core
        .call(owner, move |core| async move { core.group_coordinators.submit(partition, command).await })
        .await;
    result.map_err(errors::from_unavailable)
}

/// Returns a function that yields the error code of each offset in a commit, in request order: its entry in
/// `early_errors` or, if that is `None`, the next of the coordinator's `codes`.
pub(crate) fn merge_error_codes(
    early_errors: Vec<Option<ErrorCode>>,
    codes: Vec<ErrorCode>,
) -> impl FnMut() -> ErrorCode {
    let (mut early_errors, mut codes) = (early_errors.into_iter(), codes.into_iter());
    move || early_errors.next().flatten().unwrap_or_else(|| codes.next().expect("one error code per offset"))
}
