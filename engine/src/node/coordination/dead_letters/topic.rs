//! Finds or creates a share group's dead-letter topic.

use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::{ControllerContext, CreateTopic, check_topic_name, create_topics};

use super::stall::DeadLetterError;
use crate::node::context::catalog::{Catalog, TopicEntry};
use crate::node::context::core_context::CoreContext;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// The setting with which a topic opts in to receiving dead letters.
const ENABLE: &str = "errors.deadletterqueue.group.enable";

pub(super) async fn find_or_create<R: Runtime>(
    context: &CoreContext<R>,
    metadata: &Rc<QuorumClient<R>>,
    name: &str,
) -> Result<Rc<TopicEntry>, DeadLetterError> {
    if let Some(entry) = find(&context.catalog(), name)? {
        return Ok(entry);
    }
    let configs = [(ENABLE, "true"), ("cleanup.policy", "delete")];
    let configs = configs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    let topics = [CreateTopic { configs, ..CreateTopic::with_defaults(name) }];
    let (cores, id) = (context.node.cores, context.runtime.random_id());
    let created = metadata.change_metadata_within(ChangeTimeout::AUTO_CREATE, move |catalog| {
        let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = create_topics(context, &topics, false, || id);
        (decision.records, decision.replies)
    });
    let failure = match created.await {
        Ok(replies) => replies.into_iter().find_map(Result::err).map(|refused| refused.to_string()),
        Err(error) => Some(error.to_string()),
    };
    // Look the topic up even if creating it failed, because the leader of another partition may have created it.
    find(&context.catalog(), name)?.ok_or_else(|| {
        DeadLetterError::Retriable(failure.unwrap_or_else(|| "the topic is being created".to_owned()))
    })
}

/// Looks up and validates the dead-letter topic. Returns `None` if the topic is missing and may be created.
fn find(catalog: &Catalog, name: &str) -> Result<Option<Rc<TopicEntry>>, DeadLetterError> {
    let settings = &catalog.broker().groups.share;
    let is_enabled = |entry: &TopicEntry| {
        entry.topic.configs.get(ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let reason = match catalog.topic(name) {
        _ if name.starts_with("__") || check_topic_name(name).is_err() => {
            "the name is invalid; change the group's errors.deadletterqueue.topic.name"
        }
        _ if !name.starts_with(&settings.dead_letter_prefix) => {
            "the name lacks the broker's errors.deadletterqueue.topic.name.prefix; change the group's \
             errors.deadletterqueue.topic.name"
        }
        // Compaction would remove dead letters that have no key or the same key as a later one.
        Some(entry) if entry.settings.cleanup.compacts() => "the topic needs cleanup.policy=delete",
        Some(entry) if is_enabled(entry) => return Ok(Some(entry.clone())),
        Some(_) => "the topic needs errors.deadletterqueue.group.enable=true",
        None if settings.creates_dead_letter_topics => return Ok(None),
        None => "the topic does not exist; create it with errors.deadletterqueue.group.enable=true",
    };
    Err(DeadLetterError::Misconfigured(reason.to_owned()))
}
