//! The share group's settings, and the topics that exist only for it.

use sim_machine::random::Random;
use wire::create_topics;

use crate::run::cluster::admin::{config, create, set_group_configs};
use crate::run::cluster::brokers::Brokers;
use crate::run::cluster::fetch::IsolationLevel;
use crate::run::topic::CheckResult;

pub(super) const GROUP: &str = "queue";
pub(super) const DEAD_LETTERS: &str = "dlq.queue";

/// The name of the topic with a short retention. Its records are deleted about as fast as their acquisition locks
/// expire.
pub(super) const EXPIRING: &str = "expiring";

#[derive(Clone, Copy, Debug)]
pub(super) struct ShareSettings {
    pub(super) lock_ms: i64,
    pub(super) delivery_limit: i16,
    pub(super) isolation: IsolationLevel,
    pub(super) has_dead_letters: bool,
    pub(super) copies_dead_letters: bool,
    locks_max: u32,
}

impl ShareSettings {
    pub(super) fn draw(random: &mut Random) -> ShareSettings {
        ShareSettings {
            lock_ms: [1_000, 2_500][random.index(2)],
            // Prefer a high limit. With a low one, a few lost responses would excuse a record that no consumer
            // received.
            delivery_limit: [2, 4, 25, 25][random.index(4)],
            isolation: [IsolationLevel::ReadUncommitted, IsolationLevel::ReadCommitted][random.index(2)],
            has_dead_letters: random.coin(),
            copies_dead_letters: random.coin(),
            locks_max: [100, 2_000][random.index(2)],
        }
    }

    /// Creates the share group's own topics and stores its settings. This runs before the consumed topics are
    /// created, so a broker that knows one of them also knows the settings.
    pub(super) async fn apply(&self, brokers: &Brokers, replicas: i16, random: &mut Random) -> CheckResult {
        brokers.trace(|| format!("{self:?}"));
        let topic = |name, configs| {
            vec![create_topics::Topic {
                name,
                num_partitions: 1,
                replication_factor: replicas,
                configs,
                ..Default::default()
            }]
        };
        let mut connection = brokers.connect(0, random).ok_or("broker 1 is down")?;
        let configs = vec![config("errors.deadletterqueue.group.enable", "true")];
        create(brokers, &mut connection, topic(DEAD_LETTERS, configs)).await?;
        self.alter_group(brokers, random).await?;
        let configs = vec![config("retention.ms", "700"), config("segment.ms", "300")];
        create(brokers, &mut connection, topic(EXPIRING, configs)).await
    }

    async fn alter_group(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        let isolation = match self.isolation {
            IsolationLevel::ReadUncommitted => "read_uncommitted",
            IsolationLevel::ReadCommitted => "read_committed",
        };
        let mut values = vec![
            ("share.auto.offset.reset", "earliest".to_owned()),
            ("share.isolation.level", isolation.to_owned()),
            ("share.record.lock.duration.ms", self.lock_ms.to_string()),
            ("share.delivery.count.limit", self.delivery_limit.to_string()),
            ("share.partition.max.record.locks", self.locks_max.to_string()),
            ("errors.deadletterqueue.copy.record.enable", self.copies_dead_letters.to_string()),
        ];
        values.extend(
            self.has_dead_letters.then(|| ("errors.deadletterqueue.topic.name", DEAD_LETTERS.to_owned())),
        );
        set_group_configs(brokers, GROUP, &values, random).await
    }
}
