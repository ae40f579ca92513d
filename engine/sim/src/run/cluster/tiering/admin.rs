//! An admin client that changes the tiering settings of topics, and deletes a topic.

use sim_machine::random::Random;
use wire::describe_configs::RESOURCE_TOPIC;
use wire::{ErrorCode, Message, Reader, delete_topics, incremental_alter_configs as alter};

use crate::run::cluster::brokers::Brokers;

/// A topic's tiering settings. Each mode can follow any other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TieringMode {
    /// Uploads, with this `local.retention.ms`.
    LocalMs(&'static str),
    /// Uploads, with this `local.retention.bytes`.
    LocalBytes(&'static str),
    /// Keeps the uploaded records, but uploads no more.
    CopyDisabled,
    /// Deletes the uploaded records.
    Disabled,
}

/// The `local.retention.ms` of every topic once the faults have ended.
pub(super) const FINAL_LOCAL_MS: &str = "400";

/// The value of a local limit that follows the total one.
const SAME_AS_TOTAL: &str = "-2";

impl TieringMode {
    /// Draws a mode that uploads.
    pub(super) fn draw_uploading(random: &mut Random) -> TieringMode {
        use TieringMode::*;
        [LocalMs("1"), LocalMs(FINAL_LOCAL_MS), LocalBytes("1"), LocalBytes("4096")][random.index(4)]
    }

    pub(super) fn configs(self) -> Vec<(&'static str, &'static str)> {
        let enabled = |copy_disabled, ms, bytes| {
            vec![
                ("remote.storage.enable", "true"),
                ("remote.log.copy.disable", copy_disabled),
                ("local.retention.ms", ms),
                ("local.retention.bytes", bytes),
            ]
        };
        match self {
            TieringMode::LocalMs(ms) => enabled("false", ms, SAME_AS_TOTAL),
            // A size limit does not close the active segment.
            TieringMode::LocalBytes(bytes) => {
                [enabled("false", SAME_AS_TOTAL, bytes), vec![("segment.ms", "300")]].concat()
            }
            TieringMode::CopyDisabled => enabled("true", SAME_AS_TOTAL, SAME_AS_TOTAL),
            TieringMode::Disabled => {
                vec![("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]
            }
        }
    }
}

/// Makes one attempt to change a topic's mode. Returns whether the change was acknowledged.
pub(super) async fn set_mode(
    brokers: &Brokers,
    topic: &str,
    mode: TieringMode,
    random: &mut Random,
) -> Result<bool, String> {
    const VERSION: i16 = 1;
    brokers.trace(|| format!("{topic}: {mode:?}"));
    let configs = mode.configs().into_iter().map(|(name, value)| alter::AlterableConfig {
        name,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    });
    let resource =
        alter::Resource { resource_type: RESOURCE_TOPIC, resource_name: topic, configs: configs.collect() };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    let Some(body) = brokers.request(random.index(brokers.count), (VERSION, &request), random).await else {
        return Ok(false);
    };
    let response = alter::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let result = response.responses.first().ok_or("the response lacks the topic")?;
    match result.error_code {
        ErrorCode::None => Ok(true),
        code if code.is_retriable() => Ok(false),
        _ => Err(format!("{topic}: {mode:?} was refused: {result:?}")),
    }
}

/// Makes one attempt to delete a topic. Only the metadata shows whether it succeeded.
pub(super) async fn delete_topic(brokers: &Brokers, topic: &str, random: &mut Random) {
    const VERSION: i16 = 6;
    brokers.trace(|| format!("{topic}: DeleteTopics"));
    let topics = vec![delete_topics::Topic { name: Some(topic), ..Default::default() }];
    let request = delete_topics::Request { topics, timeout_ms: 2_500, ..Default::default() };
    brokers.request(random.index(brokers.count), (VERSION, &request), random).await;
}
