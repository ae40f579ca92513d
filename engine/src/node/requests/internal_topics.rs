//! The topics that the broker writes itself, created on first need.

use std::rc::Rc;

use wire::ErrorCode;

use super::create_topics::create;
use crate::controller::{Context, CreateTopic};
use crate::io::Runtime;
use crate::node::catalog::{Catalog, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::control::ControlError;
use crate::node::core::Core;
use crate::node::requested_change::ChangeTimeout;

/// Creates an internal topic unless it exists, as Kafka does when a coordinator is first looked for.
/// A coordinator's is compacted, so that nothing is deleted by age or size. A new cluster waits for the brokers that its settings name, so that
/// nothing is coordinated on one of them alone.
pub(crate) async fn create_unless_there<R: Runtime>(core: &Rc<Core<R>>, name: &str) -> Result<(), ErrorCode> {
    if core.catalog().topic(name).is_some() {
        return Ok(());
    }
    let topic = {
        let catalog = core.catalog();
        let (wanted, topic) = wanted(&catalog, name);
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores: core.node.cores };
        let named = catalog.broker().peers.as_ref().map_or(1, |peers| peers.voters.len());
        if catalog.image().brokers().len() < usize::try_from(wanted).unwrap_or(1).min(named) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        CreateTopic { replication_factor: context.internal_replication(wanted), ..topic }
    };
    match create(core, vec![topic], false, ChangeTimeout::AUTO_CREATE).await {
        Ok(replies) => {
            for refused in replies.into_iter().filter_map(Result::err) {
                tracing::debug!(name, %refused, "an internal topic was not created");
            }
        }
        // The log has said it, once.
        Err(ControlError::Lost(_)) => {}
        Err(error) => tracing::error!(name, %error, "an internal topic was not created"),
    }
    // Somebody else may have been first.
    if core.catalog().topic(name).is_some() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
}

/// As the settings want it, and with how many replicas.
fn wanted(catalog: &Catalog, name: &str) -> (i16, CreateTopic) {
    let (groups, transactions) = (&catalog.broker().groups, &catalog.broker().transactions);
    let config = |name: &str, value: String| (name.to_owned(), Some(value));
    let mut configs = vec![
        config("cleanup.policy", "compact".to_owned()),
        config("compression.type", "producer".to_owned()),
    ];
    let (partitions, replicas, segment_bytes) = match name {
        TRANSACTIONS_TOPIC => {
            configs.push(config("min.insync.replicas", transactions.state_min_isr.to_string()));
            // Who lost what it decided would decide again, and otherwise.
            configs.push(config("unclean.leader.election.enable", false.to_string()));
            let settings = transactions;
            (settings.state_partitions, settings.state_replication, settings.state_segment_bytes)
        }
        OFFSETS_TOPIC => {
            (groups.offsets_partitions, groups.offsets_replication, groups.offsets_segment_bytes)
        }
        // The audit log's, whose records have no keys.
        _ => {
            let configs = vec![config("cleanup.policy", "delete".to_owned())];
            return (
                groups.offsets_replication,
                CreateTopic { partitions: 1, configs, ..CreateTopic::with_defaults(name) },
            );
        }
    };
    configs.push(config("segment.bytes", segment_bytes.to_string()));
    (replicas, CreateTopic { partitions, configs, ..CreateTopic::with_defaults(name) })
}
