//! Creates the broker's internal topics on first use.

use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::{ControllerContext, CreateTopic};
use wire::ErrorCode;

use crate::node::client::requests::topics::create_topics::create;
use crate::node::context::catalog::{Catalog, OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use crate::node::control::quorum::error::ControlError;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// Creates an internal topic if it does not exist, as Kafka does on the first coordinator lookup.
///
/// Coordinator topics are compacted, so retention never deletes their state. In a new cluster, creation fails until
/// enough of the configured brokers have registered, so that the state does not end up on a single broker.
pub(crate) async fn create_if_missing<R: Runtime>(core: &Rc<Core<R>>, name: &str) -> Result<(), ErrorCode> {
    if core.catalog().topic(name).is_some() {
        return Ok(());
    }
    let topic = {
        let catalog = core.catalog();
        let (replication, topic) = definition(&catalog, name);
        let context =
            ControllerContext { image: catalog.image(), settings: catalog.broker(), cores: core.node.cores };
        let configured_voters = catalog.broker().peers.as_ref().map_or(1, |peers| peers.voters.len());
        if catalog.image().brokers().len() < usize::try_from(replication).unwrap_or(1).min(configured_voters)
        {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        CreateTopic { replication_factor: context.internal_replication(replication), ..topic }
    };
    match create(core, vec![topic], false, ChangeTimeout::AUTO_CREATE).await {
        Ok(replies) => {
            for refused in replies.into_iter().filter_map(Result::err) {
                tracing::debug!(name, %refused, "failed to create internal topic");
            }
        }
        // Do not log this error, because the loss of the data directory has already been logged.
        Err(ControlError::DirectoryLost(_)) => {}
        Err(error) => tracing::error!(name, %error, "failed to create internal topic"),
    }
    // Even if this attempt failed, a concurrent request may have created the topic.
    if core.catalog().topic(name).is_some() { Ok(()) } else { Err(ErrorCode::CoordinatorNotAvailable) }
}

/// Returns the configured replication factor and the definition of an internal topic.
fn definition(catalog: &Catalog, name: &str) -> (i16, CreateTopic) {
    let (groups, transactions) = (&catalog.broker().groups, &catalog.broker().transactions);
    let config = |name: &str, value: String| (name.to_owned(), Some(value));
    let mut configs = vec![
        config("cleanup.policy", "compact".to_owned()),
        config("compression.type", "producer".to_owned()),
    ];
    let (partitions, replicas, segment_bytes) = match name {
        TRANSACTIONS_TOPIC => {
            configs.push(config("min.insync.replicas", transactions.state_min_isr.to_string()));
            // Disable unclean elections, because a coordinator that lost a commit or abort decision could later make
            // the opposite decision.
            configs.push(config("unclean.leader.election.enable", false.to_string()));
            let settings = transactions;
            (settings.state_partitions, settings.state_replication, settings.state_segment_bytes)
        }
        OFFSETS_TOPIC => {
            (groups.offsets_partitions, groups.offsets_replication, groups.offsets_segment_bytes)
        }
        // The audit topic cannot be compacted, because its records have no keys.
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
