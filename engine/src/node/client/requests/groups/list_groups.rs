//! ListGroups (16).

use std::borrow::Cow;
use std::collections::BTreeMap;

use base::CoreId;
use base::io::Runtime;
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::ErrorCode;
use wire::list_groups::{ListedGroup, Request, Response};

use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (mut groups, permit) = (Vec::new(), call.permit());
    let can_describe_all = permit.allows(Operation::Describe, ResourceType::Cluster, CLUSTER_NAME);
    let mut error_code = ErrorCode::None;
    let mut states = NameFilter::new(&request.states_filter);
    let mut types = NameFilter::new(&request.types_filter);

    for core in 0..call.core.node.cores {
        let (list, loading) =
            call.core.call(CoreId(core), |core| async move { core.groups.group_list() }).await;
        if loading {
            error_code = ErrorCode::CoordinatorLoadInProgress;
        }
        for listed in list {
            if !states.matches(listed.state)
                || !types.matches(listed.group_type)
                || !(can_describe_all
                    || permit.allows(Operation::Describe, ResourceType::Group, &listed.group))
            {
                continue;
            }
            groups.push(ListedGroup {
                group_id: Cow::Owned(listed.group),
                protocol_type: Cow::Owned(listed.protocol_type),
                group_state: Cow::Borrowed(listed.state),
                group_type: Cow::Borrowed(listed.group_type),
            });
        }
    }

    if error_code != ErrorCode::None {
        groups.clear();
    }
    call.respond(&Response { groups, error_code, ..Response::default() });
    Ok(())
}

/// A case-insensitive filter on group states or types. Only a few of those exist, so it scans the request's list once
/// for each of them, instead of once per group.
struct NameFilter<'a> {
    requested: &'a [&'a str],
    results: BTreeMap<&'static str, bool>,
}

impl<'a> NameFilter<'a> {
    fn new(requested: &'a [&'a str]) -> Self {
        NameFilter { requested, results: BTreeMap::new() }
    }

    fn matches(&mut self, name: &'static str) -> bool {
        let requested = self.requested;
        let scan = || requested.iter().any(|entry| entry.eq_ignore_ascii_case(name));
        requested.is_empty() || *self.results.entry(name).or_insert_with(scan)
    }
}

#[cfg(test)]
mod tests {
    use super::NameFilter;

    #[test]
    fn filter_is_scanned_once_per_name() {
        let mut filter = NameFilter::new(&["STABLE"]);
        assert!(filter.matches("Stable") && !filter.matches("Empty"));

        // A second scan would now give the opposite results.
        filter.requested = &["Empty"];
        assert!(filter.matches("Stable") && !filter.matches("Empty"));
    }
}
