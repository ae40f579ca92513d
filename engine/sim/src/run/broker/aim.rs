//! Builds single-broker simulation plans that cause a given coverage event, for events that the random seeds have
//! missed.

use std::time::Duration;

use sim_machine::PageCorruption;
use sim_machine::random::Random;

use super::machine::NO_WRITES;
use super::plan::{Act, PRODUCERS, Plan};
use crate::run::Op;
use crate::run::durability::NEVER_FLUSHED;
use crate::run::plan::{CorruptionTarget, Crash, FaultProfile, OfflineCorruption, StopKind};

/// How many times the scripted actions for an event are repeated, each time with different random values.
const ROUNDS: usize = 3;

/// The number of produce requests before each repetition of the scripted actions.
const LOAD: usize = 16;

/// Replaces the plan's actions with a script that causes the coverage event `event`, if there is such a script.
pub(super) fn aim_at(plan: &mut Plan, event: &str) {
    let random = &mut Random::new(plan.scene.world_seed).split();
    plan.scene.backlog.aim_at(event);
    let mut acts = Vec::new();
    for _ in 0..ROUNDS {
        let Some((faults, script)) = script(event, random) else { return };
        plan.scene.weather = faults;
        acts.extend((0..LOAD).map(|_| produce(random)));
        acts.extend(script);
    }
    plan.scene.changes_durability = acts.iter().any(|act| matches!(act, Act::SetDurability { .. }));
    plan.ops = acts.into_iter().map(|act| Op { after: Duration::from_millis(5), act }).collect();
}

fn script(event: &str, random: &mut Random) -> Option<(FaultProfile, Vec<Act>)> {
    let (group, topic, wait) = (0, 0, Act::Wait { ms: 300 });
    let draw = random.bits();
    let corrupt = |end, part| crash(end, Some(OfflineCorruption { part, harm: PageCorruption::Bit, draw }));
    Some(match event {
        "faults" | "starts_failed" => {
            (FaultProfile::Errors, vec![Act::Trouble(NO_WRITES), crash(StopKind::Kill, None)])
        }
        "commits_settled" => {
            let outage = Act::Outage { ms: 200, group, topic };
            (FaultProfile::Errors, vec![wait, outage, Act::Wait { ms: 3_000 }, Act::Commit { group, topic }])
        }
        "damages" | "damages_told" => {
            (FaultProfile::Damage, vec![corrupt(StopKind::Power, CorruptionTarget::Journal)])
        }
        "fenced" | "backlog_corruptions" => {
            (FaultProfile::Damage, vec![corrupt(StopKind::Close, CorruptionTarget::Segment)])
        }
        "copies_skipped" => {
            let deletions = (0..LOAD).map(|_| Act::DeleteRecords { draw: random.bits() });
            // Restart before the deletions: clients delete only records that they have read, and they read the whole
            // log after a restart.
            (
                FaultProfile::Fair,
                [crash(StopKind::Close, None)].into_iter().chain(deletions).chain([wait]).collect(),
            )
        }
        "lane_changes" | "two_lane_crashes" => {
            let flush_messages = [1, NEVER_FLUSHED][random.index(2)];
            (FaultProfile::Fair, vec![Act::SetDurability { flush_messages }])
        }
        _ => return None,
    })
}

fn produce(random: &mut Random) -> Act {
    Act::Produce { producer: random.index(PRODUCERS), draw: random.bits() }
}

fn crash(end: StopKind, rot: Option<OfflineCorruption>) -> Act {
    Act::Crash(Crash { end, stop: None, recoveries: Vec::new(), spread: None, rot })
}
