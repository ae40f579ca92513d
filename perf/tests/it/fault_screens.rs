//! The first screen of each kind of failure test says what failed, and what that did to the clients.

use std::path::Path;

use load::plan::Acks;
use render::compare::writer::TextFormat;
use render::compare::{overlay, paired};
use render::{page, summary};
use report::Run;
use report::compare::runs::RunSet;
use report::compare::source::Source;
use report::compare::{self, CompareOptions};
use report::curve::{self, CurveDocument, LimitingFactor};
use report::run::cause::InvalidCause;
use report::sample::sweep::SampleSystem;
use report::traffic::faults::FaultAction::{Down, Kill, Restart, RollingRestart};
use report::traffic::faults::{AffectedBroker, FaultAction, FaultCommand};
use text::terminal::Screen;

const CAUSE: &str = "roker 2 was killed at 2 s and restarted at 6 s";
const EFFECTS: [&str; 5] = [
    "the longest pause was 812 ms",
    " while degraded",
    "latency was normal after 1.9 s",
    "the ISRs were full after 3.6 s",
    "no record was lost or duplicated",
];

fn step(action: FaultAction, id: i32, at_s: f64) -> FaultCommand {
    let broker = AffectedBroker { id, led: 2, was_controller: false };
    FaultCommand {
        command: action.applied_to(broker),
        action: Some(action),
        broker: Some(broker),
        at_s,
        started_s: Some(at_s),
        took_s: Some(0.5),
        ..FaultCommand::default()
    }
}

/// Returns a run in which broker 2 is killed and restarted.
fn killed() -> Run {
    let sample = report::sample::distributed::run(7).document;
    let mut run = SampleSystem { produce_max: 2e3, consume_max: 2e3, idle_us: 500.0 }.run(500.0);
    run.document.faults = sample.faults;
    run.document.replicas = sample.replicas;
    with_steps(&run, vec![step(Kill, 2, 2.0), step(Restart, 2, 6.0)])
}

fn with_steps(run: &Run, steps: Vec<FaultCommand>) -> Run {
    let mut run = run.clone();
    run.document.events = steps.iter().filter_map(FaultCommand::event).collect();
    run.document.faults.as_mut().unwrap().commands = steps;
    run
}

fn headline(run: &Run) -> String {
    summary::summary(run).lines().next().unwrap().trim().to_string()
}

/// Returns the part of a page that precedes its folded sections.
fn unfolded(page: &str) -> &str {
    page.split("<details class=\"fold\"").next().unwrap()
}

#[track_caller]
fn assert_states_the_fault(text: &str) {
    for expected in [CAUSE].into_iter().chain(EFFECTS) {
        assert!(text.contains(expected), "{expected}: {}", text.rsplit("</style>").next().unwrap());
    }
}

#[test]
fn the_headline_of_a_run_has_the_fault_and_every_figure() {
    let run = killed();

    assert_states_the_fault(&headline(&run));
    assert!(page::page(&run).contains(&format!("<p class=\"result\">{}", headline(&run))));
}

#[test]
fn the_headline_says_what_happened_to_each_broker() {
    let run = killed();
    let unfinished = |step| FaultCommand { took_s: None, ..step };
    let not_run = FaultCommand { action: Some(RollingRestart), ..FaultCommand::default() };
    let turn = |id: i32| step(RollingRestart, id, f64::from(id));
    let cycle = |at_s: f64| [step(Kill, 1, at_s), step(Restart, 1, at_s + 1.0)];

    for (steps, expected) in [
        (
            vec![step(Kill, 1, 1.0), step(Kill, 3, 2.0), step(Restart, 1, 4.0)],
            "Broker 1 was killed at 1 s and restarted at 4 s, and broker 3 was killed at 2 s: ",
        ),
        (
            vec![step(Kill, 2, 1.0), unfinished(step(Restart, 2, 4.0))],
            "Broker 2 was killed at 1 s, and the restart of broker 2 at 4 s did not finish: ",
        ),
        (vec![turn(1), turn(2), turn(3)], "A rolling restart of 3 brokers ran at 1 s: "),
        (
            vec![turn(1), unfinished(turn(2)), not_run],
            "A rolling restart at 1 s did not finish (1 of 3 restarts done): ",
        ),
        ([1.0, 3.0, 5.0, 7.0].map(cycle).concat(), "Broker 1 was killed 4 times and restarted 4 times: "),
        (vec![step(Down, 3, 0.0)], "Broker 3 was down throughout: p99 was "),
    ] {
        let text = headline(&with_steps(&run, steps));
        assert!(text.starts_with(expected), "{text}");
    }
}

#[test]
fn a_loss_with_acks_1_is_explained() {
    let mut run = killed();

    for (acks, lost, is_explained) in
        [(Acks::Leader, 12, true), (Acks::Leader, 0, false), (Acks::All, 12, false)]
    {
        run.document.load.acks = acks;
        run.document.check.found.lost = lost;
        let text = headline(&run);
        assert_eq!(text.contains("acks=1 does not wait for followers"), is_explained, "{text}");
    }
}

#[test]
fn the_timeline_names_each_fault() {
    // The first name fits only before its mark.
    let page = page::page(&with_steps(&killed(), vec![step(Kill, 2, 4.0), step(Restart, 2, 5.0)]));
    let chart = page.split("</svg>").next().unwrap();

    assert!(chart.contains(">kill broker 2 · ") && chart.contains(" · restart broker 2<"));
}

#[test]
fn a_search_states_the_fault_at_its_highest_rate() {
    let run = killed();
    let mut document = CurveDocument::new(&run.document);
    document.points.push(curve::assess(&run, "01", 500.0, false));
    document.conclude();
    let page = page::curve(&document);

    assert_states_the_fault(unfolded(&page));
    assert!(page.contains(">longest pause</th>"), "the table of rates has the pause");
}

#[test]
fn a_run_that_was_too_short_after_its_fault_is_not_blamed_for_its_rate() {
    let mut run = SampleSystem { produce_max: 2e3, consume_max: 2e3, idle_us: 500.0 }.run(4e3);
    assert_eq!(curve::assess(&run, "01", 4e3, false).stopped_by, Some(LimitingFactor::Rate));

    run.document.validity.causes = run.document.invalid_causes();
    run.document.validity.add(InvalidCause::TooShortAfterFault, "the run was too short");
    let point = curve::assess(&run, "01", 4e3, false);
    assert_eq!(point.stopped_by, Some(LimitingFactor::Incomplete));

    let reason = point.reason.unwrap();
    assert!(reason.starts_with("the run was too short") && reason.contains("of the rate"), "{reason}");
}

#[test]
fn a_comparison_states_the_fault_of_each_side() {
    let run = killed();
    let mut unrecovered = run.clone();
    unrecovered.document.faults.as_mut().unwrap().isr_recovery_s = None;
    let side = |label: &str, last: &Run| RunSet {
        path: label.into(),
        label: Some(label.to_string()),
        runs: vec![run.clone(), last.clone()],
        dirs: Vec::new(),
        latency: run.latency.clone(),
        intervals: Vec::new(),
    };
    let sets = [side("a", &run), side("b", &unrecovered)];
    let options = CompareOptions { deliberate: true, ..CompareOptions::default() };
    let document = compare::compare_sets(&sets[0], &sets[1], options.clone()).unwrap();

    let sources = sets.clone().map(Source::from);
    let overlaid = compare::compare_sources(&sources, &options).unwrap();
    for text in [
        paired::terminal(&document, Screen { width: None, colours: false }),
        paired::markdown(&document),
        overlay::render(&overlaid, &sources, TextFormat::Plain),
    ] {
        assert_states_the_fault(&text);
        assert_eq!(text.matches("3.6 s in only 1 of 2 runs").count(), 1, "{text}");
    }

    let page = page::comparison(&document, &sets[0], &sets[1], Path::new(""));
    for expected in [CAUSE, "812 ms", "1.90 s", "3.60 s", "in only 1 of 2 runs", ">lost<", ">duplicated<"] {
        assert!(unfolded(&page).contains(expected), "{expected}");
    }
}
