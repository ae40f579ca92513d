//! Misconfigures the dead-letter topic for a while. The dead letters must wait, and arrive whole after the repair.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use sim_machine::random::Random;

use super::settings::DEAD_LETTERS;
use crate::run::cluster::admin::set_topic_config;
use crate::run::cluster::brokers::Brokers;
use crate::run::topic::CheckResult;

const OUTAGES_MAX: usize = 4;

/// The longest outage, and the longest time between two outages.
const PHASE_MS_MAX: u64 = 8_000;

/// A topic setting, with a value that keeps dead letters out and one that admits them.
struct Misconfiguration {
    name: &'static str,
    broken: &'static str,
    repaired: &'static str,
}

const MISCONFIGURATIONS: [Misconfiguration; 2] = [
    Misconfiguration { name: "errors.deadletterqueue.group.enable", broken: "false", repaired: "true" },
    // Every copied record exceeds this limit.
    Misconfiguration { name: "max.message.bytes", broken: "1", repaired: "1048588" },
];

pub(super) struct DeadLetterOutages {
    seed: u64,
    has_ended: Cell<bool>,
}

impl DeadLetterOutages {
    /// Returns `None` for the runs without outages.
    pub(super) fn draw(mut random: Random) -> Option<Rc<DeadLetterOutages>> {
        random.coin().then(|| Rc::new(DeadLetterOutages { seed: random.bits(), has_ended: Cell::new(false) }))
    }

    pub(super) async fn run(self: Rc<Self>, brokers: Rc<Brokers>) {
        let random = &mut Random::new(self.seed);
        for _ in 0..OUTAGES_MAX {
            let setting = &MISCONFIGURATIONS[random.index(MISCONFIGURATIONS.len())];
            for value in [setting.broken, setting.repaired] {
                brokers.world.sleep(Duration::from_millis(random.within(0..PHASE_MS_MAX))).await;
                if self.has_ended.get() {
                    return;
                }

                // A lost request only skips or prolongs an outage.
                let _ = set_topic_config(&brokers, DEAD_LETTERS, (setting.name, value), random).await;
            }
        }
    }

    /// Repairs the topic and prevents further outages. Repeat this while waiting for the dead letters, because an earlier
    /// request may still take effect.
    pub(super) async fn end(&self, brokers: &Brokers, random: &mut Random) -> CheckResult {
        self.has_ended.set(true);
        for setting in &MISCONFIGURATIONS {
            set_topic_config(brokers, DEAD_LETTERS, (setting.name, setting.repaired), random).await?;
        }
        Ok(())
    }
}
