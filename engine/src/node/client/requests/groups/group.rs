//! Shared by the group APIs: routing to the group coordinator, and mapping its errors to Kafka error codes.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use base::io::Runtime;
use base::{CoreId, TopicId};
use coordinator::group::{Coordinator, GroupRejection, GroupRequest, GroupResponse};
use metadata::{Image, Operation, Partition};
use wire::ErrorCode;

use crate::node::client::errors;
use crate::node::client::requests::common::permit::Permit;
use crate::node::context::catalog::{Catalog, OFFSETS_TOPIC};
use crate::node::context::limits::GROUPS_RESPONSE_BYTES_MAX;
use crate::node::coordination::coordinators::host::CoordinatorNotReady;
use crate::node::core::Core;

/// The location of a group's coordinator on this broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CoordinatorLocation {
    /// The partition of `__consumer_offsets`.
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
    let core = core.node.serving_core(state).ok_or(CoordinatorNotReady::Unavailable)?;
    Ok(CoordinatorLocation { partition, core })
}

/// Sends a command to the group's coordinator on its core and waits for the result.
pub(crate) async fn call_coordinator<R: Runtime>(
    core: &Rc<Core<R>>,
    group: &str,
    command: GroupRequest,
) -> Result<GroupResponse, ErrorCode> {
    // The empty group ID is valid only for storing offsets, which standalone consumers do. Such a group cannot have
    // members.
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

/// Calls `inspect` with the group's coordinator and the group ID, on the coordinator's core.
pub(crate) async fn inspect_coordinator<R: Runtime, T: Send + 'static>(
    core: &Rc<Core<R>>,
    group: &str,
    inspect: impl FnOnce(&Coordinator, &str) -> T + Send + 'static,
) -> Result<T, ErrorCode> {
    let CoordinatorLocation { partition, core: owner } =
        coordinator_of(core, group).map_err(errors::from_unavailable)?;
    let group = group.to_owned();
    let work = move |core: Rc<Core<R>>| async move {
        core.group_coordinators.inspect(partition, |coordinator| inspect(coordinator, &group))
    };
    core.call(owner, work).await.map_err(errors::from_unavailable)
}

/// Returns the ID of a topic that the client may read. Authorization comes first, to hide which topics exist.
pub(crate) fn readable_topic(name: &str, permit: &Permit, image: &Image) -> Result<TopicId, ErrorCode> {
    permit.topic(Operation::Read, name)?;
    image.topic(name).map(|topic| topic.id).ok_or(ErrorCode::UnknownTopicOrPartition)
}

/// The error fields of a response. The default means no error.
#[derive(Debug, Default)]
pub(crate) struct GroupFailure {
    pub(crate) error_code: ErrorCode,
    pub(crate) error_message: Option<Cow<'static, str>>,
}

impl GroupFailure {
    pub(crate) fn new(error_code: ErrorCode, message: &'static str) -> GroupFailure {
        GroupFailure { error_code, error_message: Some(message.into()) }
    }
}

impl From<ErrorCode> for GroupFailure {
    fn from(error_code: ErrorCode) -> GroupFailure {
        GroupFailure { error_code, error_message: None }
    }
}

impl From<GroupRejection> for GroupFailure {
    fn from(rejection: GroupRejection) -> GroupFailure {
        let error_message = Some(rejection.text).filter(|text| !text.is_empty()).map(Cow::Owned);
        GroupFailure { error_code: errors::from_group_error(rejection.error), error_message }
    }
}

/// Returns a function that yields the error code of each offset in a commit, in request order. The code is the
/// offset's entry in `early_errors` or, if that entry is `None`, the next of the coordinator's `codes`.
pub(crate) fn merge_error_codes(
    early_errors: Vec<Option<ErrorCode>>,
    codes: Vec<ErrorCode>,
) -> impl FnMut() -> ErrorCode {
    let (mut early_errors, mut codes) = (early_errors.into_iter(), codes.into_iter());
    move || early_errors.next().flatten().unwrap_or_else(|| codes.next().expect("one error code per offset"))
}
