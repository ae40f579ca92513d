//! Evaluates goals, and flags verdicts that disturbed slots make doubtful.
//!
//! A slot is *disturbed* by CPU steal time or late sends. Both can only make a broker look worse, so a verdict is in
//! doubt only if that could have caused it:
//!
//! | The goal | Is in doubt if at least half of these slots were disturbed |
//! |---|---|
//! | Was missed | Ringlog's, or the other side's if the goal also sets a target for that side |
//! | Was reached by Ringlog being better by some factor | The other side's |
//! | Compares Ringlog with a hardware limit from the same run | Ringlog's, because the limit's measurement suffers too |
//!
//! A reached goal is also in doubt if at least half of Ringlog's slots postponed work to the backlog or to lagging
//! replicas. At a fixed rate, a goal for a factor is not evaluated if that factor is withheld.

use std::path::Path;

use super::document::{GoalDocument, GoalVerdict, ResultDocument, RowDocument, Side, SlotDocument};
use super::outcome::FAILED;
use super::suite::{Goal, Suite};
use crate::compare::stats;
use crate::judge::Reason;
use crate::report::json::RunReport;
use crate::report::judgement::RunProblem;

/// The report key that holds the ratios to hardware limits.
const FLOORS: &str = "share_of_floor";

/// Re-evaluates a previously measured row against the current goals and rules. `out` contains the row's reports.
pub(super) fn reevaluate_goals(lab: &Suite, row: &mut RowDocument, out: &Path) {
    for slot in row.slots.iter_mut().filter(|slot| slot.disturbed.is_none()) {
        let report = std::fs::read_to_string(out.join(&slot.folder).join("report.json"));
        let report = report.ok().and_then(|text| serde_json::from_str::<RunReport>(&text).ok());
        slot.disturbed = report.map(|report| report.judgement().has(RunProblem::Disturbed));
    }
    // A row without stored goals was compared with a broker that the goals do not apply to, so leave it unchanged.
    let goals = lab.row.iter().find(|known| known.name == row.name && !row.goals.is_empty());
    if let Some(known) = goals {
        let judge = |goal| judge(lab, goal, &row.results, &row.slots, row.not_measured.as_deref());
        row.goals = known.goal.iter().map(judge).collect();
    }
}

/// Evaluates a goal. `not_measured` gives the reason if the scenario has no runs.
pub(super) fn judge(
    lab: &Suite,
    goal: &Goal,
    results: &[ResultDocument],
    slots: &[SlotDocument],
    not_measured: Option<&str>,
) -> GoalDocument {
    let say = |verdict, found: String| GoalDocument {
        text: goal.text.clone(),
        figure: goal.figure.clone(),
        verdict,
        in_doubt: is_in_doubt(lab, goal, verdict, slots),
        found,
    };
    if let Some(reason) = not_measured {
        return say(GoalVerdict::NotMeasured, reason.to_string());
    }
    if let Some(slot) = slots.iter().find(|slot| slot.failed_check()) {
        let found = format!("the data check of {} failed, so its performance is not evaluated", slot.folder);
        return say(GoalVerdict::NotMeasured, found);
    }
    let Some(result) = results.iter().find(|result| result.figure == goal.figure) else {
        return say(GoalVerdict::NotMeasured, format!("the row does not measure {}", goal.figure));
    };
    // A goal on a closed loop is about the latency at saturation.
    let is_closed_loop = slots.iter().any(|slot| slot.conditions.closed_loop);
    let needs_factor = goal.better_by.is_some() && (!is_closed_loop || slots.iter().any(is_flawed));
    if let Some(reason) = result.no_factor.as_ref().filter(|_| needs_factor) {
        return say(GoalVerdict::NotMeasured, format!("no factor, because {reason}"));
    }
    let measured = slots.iter().filter(|slot| slot.verdict != FAILED).count();
    let (mut found, mut holds, mut known) = (Vec::new(), true, measured >= 2 * stats::PAIRS_MIN);
    if let Some(asked) = goal.better_by {
        let seen = &result.times_better;
        let (ratio, low, high) = (seen.median_ratio, seen.low, seen.high);
        found.push(format!("{ratio:.3} × ({low:.3} to {high:.3}), goal {asked} ×"));
        holds &= ratio >= asked;
        known &= seen.is_enough();
    }
    let bounds = [
        (goal.ours_at_least, result.ours, "Ringlog", true),
        (goal.ours_at_most, result.ours, "Ringlog", false),
        (goal.theirs_at_least, result.theirs, "baseline", true),
    ];
    for (asked, seen, whose, at_least) in bounds {
        let Some(asked) = asked else { continue };
        let word = if at_least { "at least" } else { "at most" };
        match seen {
            None => known = false,
            Some(seen) => {
                found.push(format!("{whose} {seen:.3}, goal {word} {asked} {}", result.unit));
                holds &= if at_least { seen >= asked } else { seen <= asked };
            }
        }
    }
    match (known, holds) {
        (false, _) => {
            found.push("too few pairs, or a metric is missing".to_string());
            say(GoalVerdict::NotMeasured, found.join("; "))
        }
        (true, true) => say(GoalVerdict::Reached, found.join("; ")),
        (true, false) => say(GoalVerdict::Missed, found.join("; ")),
    }
}

fn is_flawed(slot: &SlotDocument) -> bool {
    let facts = slot.facts();
    facts.has(Reason::Invalid) || facts.has(Reason::ColdJvm)
}

fn is_in_doubt(lab: &Suite, goal: &Goal, verdict: GoalVerdict, slots: &[SlotDocument]) -> bool {
    // The median stays within the undisturbed values as long as fewer than half of the runs are disturbed.
    let half = |side: Side, applies: fn(&SlotDocument) -> bool| {
        let of_side = || slots.iter().filter(|slot| slot.side == side);
        of_side().filter(|slot| applies(slot)).count() * 2 >= of_side().count().max(1)
    };
    let suffered = |side| half(side, |slot| slot.disturbed == Some(true));
    let postponed_work = half(Side::Ours, |slot| {
        slot.conditions.backlog.is_some() || slot.conditions.replicas_behind.is_some()
    });
    let beside_floor = lab.figure.get(&goal.figure).is_some_and(|figure| figure.path.starts_with(FLOORS));
    match verdict {
        GoalVerdict::NotMeasured => false,
        GoalVerdict::Missed => {
            suffered(Side::Ours) || (goal.theirs_at_least.is_some() && suffered(Side::Theirs))
        }
        GoalVerdict::Reached => {
            postponed_work
                || (beside_floor && suffered(Side::Ours))
                || (goal.better_by.is_some() && suffered(Side::Theirs))
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::figures;
    use super::super::fixture::{lab, slot};
    use super::*;

    fn goal(text: &str) -> Goal {
        toml::from_str(&format!("text = ''\n{text}")).expect("a goal")
    }

    /// Returns five pairs in which Ringlog's value is 10 and the other side's is 40.
    fn slots() -> Vec<SlotDocument> {
        (1..=5).flat_map(|pair| [slot(pair, Side::Ours, 10.0), slot(pair, Side::Theirs, 40.0)]).collect()
    }

    fn judged(text: &str, slots: &[SlotDocument]) -> GoalDocument {
        let lab = lab();
        let results = figures::results(&lab, &lab.row[0].figures, slots);
        judge(&lab, &goal(text), &results, slots, None)
    }

    #[test]
    fn goal_is_evaluated_on_the_median_ratio_and_absolute_bounds() {
        let verdict = |text: &str| judged(&format!("figure = 'p99'\n{text}"), &slots()).verdict;
        assert_eq!(verdict("better-by = 3.9"), GoalVerdict::Reached);
        assert_eq!(verdict("better-by = 4.1"), GoalVerdict::Missed);
        assert_eq!(verdict("better-by = 3.9\nours-at-most = 9"), GoalVerdict::Missed);
        assert_eq!(verdict("ours-at-least = 10\ntheirs-at-least = 40"), GoalVerdict::Reached);
        let four_pairs = &slots()[..8];
        assert_eq!(judged("figure = 'p99'\nbetter-by = 1", four_pairs).verdict, GoalVerdict::NotMeasured);
        let mut lossy = slots();
        lossy[3].verdict = "data_check_failed".to_string();
        assert_eq!(judged("figure = 'p99'\nbetter-by = 1", &lossy).verdict, GoalVerdict::NotMeasured);
        let absent = judge(&lab(), &goal("figure = 'p99'\nbetter-by = 1"), &[], &[], Some("no such mode"));
        assert_eq!((absent.verdict, absent.found.as_str()), (GoalVerdict::NotMeasured, "no such mode"));
        assert!(!absent.in_doubt);
    }

    #[test]
    fn failed_runs_do_not_count_towards_a_verdict() {
        let mut slots = slots();
        for slot in slots.iter_mut().filter(|slot| slot.side == Side::Ours && slot.pair > 1) {
            (slot.verdict, slot.values) = (FAILED.to_string(), Default::default());
        }
        assert_eq!(judged("figure = 'p99'\nours-at-most = 20", &slots).verdict, GoalVerdict::NotMeasured);
    }

    #[test]
    fn verdict_is_in_doubt_only_if_disturbed_runs_could_have_caused_it() {
        let with = |side: Side, pairs: u32| {
            let mut slots = slots();
            slots
                .iter_mut()
                .filter(|slot| slot.side == side && slot.pair <= pairs)
                .for_each(|slot| slot.disturbed = Some(true));
            slots
        };
        let (ours, theirs) = (with(Side::Ours, 3), with(Side::Theirs, 3));
        for (text, of_ours, of_theirs) in [
            ("figure = 'p99'\nbetter-by = 3", false, true),
            ("figure = 'p99'\nbetter-by = 5", true, false),
            ("figure = 'p99'\nours-at-most = 20", false, false),
            ("figure = 'p99'\nours-at-most = 5", true, false),
            ("figure = 'p99'\ntheirs-at-least = 50", true, true),
            ("figure = 'share'\nours-at-most = 20", true, false),
        ] {
            assert_eq!(judged(text, &ours).in_doubt, of_ours, "{text}, ours disturbed");
            assert_eq!(judged(text, &theirs).in_doubt, of_theirs, "{text}, theirs disturbed");
            assert!(!judged(text, &with(Side::Ours, 2)).in_doubt, "{text}: the median is undisturbed");
        }
        assert_eq!(judged("figure = 'p99'\nbetter-by = 3", &theirs).word(), "reached (in doubt)");
    }

    #[test]
    fn goal_is_not_won_by_lagging_replicas_or_against_a_saturated_broker() {
        let (text, mut slots) = ("figure = 'p99'\nbetter-by = 3", slots());
        slots.iter_mut().for_each(|slot| slot.conditions.replicas_behind = Some("left the ISR".to_string()));
        assert_eq!(judged(text, &slots).verdict, GoalVerdict::NotMeasured);
        assert_eq!(judged("figure = 'p99'\nours-at-most = 1e9", &slots).word(), "reached (in doubt)");
        slots.iter_mut().for_each(|slot| slot.conditions.replicas_behind = None);
        slots[1].conditions.saturation = Some("busy".to_string());
        assert_eq!(judged(text, &slots).verdict, GoalVerdict::NotMeasured);
    }

    #[test]
    fn row_from_an_earlier_run_is_reevaluated_from_its_reports() {
        let dir = tempfile::tempdir().expect("a directory");
        let document = crate::versus::sample::write(dir.path(), |_, _| crate::report::sample::run(7));
        let (lab, mut row) = (lab(), document.expect("a sample").rows[0].clone());
        row.name = lab.row[0].name.clone();
        row.slots.iter_mut().for_each(|slot| slot.disturbed = None);
        let mut without = row.clone();
        without.goals.clear();
        let path = dir.path().join(&row.slots[0].folder).join("report.json");
        let text = std::fs::read_to_string(&path).expect("a report");
        let mut report: Value = serde_json::from_str(&text).expect("JSON");
        report["validity"]["steal_share"] = json!(0.5);
        std::fs::write(&path, report.to_string()).expect("written");
        reevaluate_goals(&lab, &mut row, dir.path());
        assert_eq!(row.slots[0].disturbed, Some(true));
        assert!(row.slots[1..].iter().all(|slot| slot.disturbed == Some(false)));
        let judged: Vec<_> = row.goals.iter().map(|goal| (goal.text.as_str(), goal.verdict)).collect();
        assert_eq!(judged, [("twice", GoalVerdict::Missed)], "what the lab asks now, not what the row said");
        reevaluate_goals(&lab, &mut without, dir.path());
        assert!(without.goals.is_empty(), "no goal is set against that broker");
    }
}
