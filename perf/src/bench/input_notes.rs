//! Notes about input that is valid, but probably does not mean what the user intended.

use std::sync::Once;

use load::plan::{Mode, Plan};

use super::load_options::LoadOptions;
use super::slo;

/// Options for times that Kafka users usually write in milliseconds.
const USUALLY_MILLISECONDS: [&str; 6] =
    ["linger", "request-timeout", "delivery-timeout", "commit-interval", "processing-time", "rtt"];

/// Prints a note for each ambiguous time on the command line.
pub(super) fn print_for_command_line() {
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    bare_times(&words.join(" ")).iter().for_each(|note| eprintln!("note    {note}"));
}

/// Prints, once, that a run on a local broker ignores the variables that select a cluster for other commands.
pub(super) fn print_for_local_broker() {
    static PRINTED: Once = Once::new();
    PRINTED.call_once(|| {
        for name in ["RINGLOG_BROKERS", "RINGLOG_PROFILE"] {
            if std::env::var_os(name).is_some_and(|value| !value.is_empty()) {
                eprintln!(
                    "note    {name} is ignored and a local broker is tested; pass --brokers to test a cluster"
                );
            }
        }
    });
}

/// Returns a note for each of the `flags` that configures a feature which `plan` does not use.
pub(super) fn of_unused_flags(flags: &LoadOptions, plan: &Plan) -> Vec<String> {
    let keys = (plan.keys > 0 || plan.profiles.is_some(), "--keys");
    let adaptive = (plan.warm_rule.is_some(), "--warmup-tolerance");
    let consumers = (plan.mode != Mode::Produce, "a --mode that consumes");

    let dependent = [
        ("key-spread", flags.key_spread.is_some(), keys),
        ("warmup-window", flags.warmup_window.is_some(), adaptive),
        ("warmup-max", flags.warmup_max.is_some(), adaptive),
        ("warmup-like", flags.warmup_like.is_some(), adaptive),
        ("consumers", flags.consumers.is_some(), consumers),
        ("fetch-sessions", flags.fetch_sessions.is_some(), consumers),
        ("catch-up-after", flags.catch_up_after.is_some(), (plan.catch_up > 0, "--catch-up")),
        ("catch-up-once", flags.catch_up_once.is_some(), (plan.catch_up > 0, "--catch-up")),
    ];
    let unused = dependent.into_iter().filter(|(_, is_given, (is_used, _))| *is_given && !is_used);
    unused.map(|(name, _, (_, needs))| format!("--{name} has no effect without {needs}")).collect()
}

/// Returns the notes for the text of a valid workload file.
pub(super) fn of_workload(text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().filter_map(|line| line.split('#').next()).collect();
    let settings = lines.join(" ");
    if settings.trim().is_empty() {
        return vec!["the file is empty, so only flags and defaults define the load".to_string()];
    }
    bare_times(&settings)
}

/// Returns a note for each time without a unit that was probably meant as milliseconds. It scans the input's text,
/// because a parsed time does not record whether it had a unit.
fn bare_times(text: &str) -> Vec<String> {
    let is_separator = |c: char| c.is_whitespace() || "=<>\"'".contains(c);
    let words: Vec<&str> = text.split(is_separator).filter(|word| !word.is_empty()).collect();
    let note = |pair: &[&str]| {
        let (name, value) = (pair[0], pair[1]);
        let is_ambiguous = value.replace('_', "").parse::<f64>().is_ok_and(|number| number > 0.0)
            && (USUALLY_MILLISECONDS.contains(&name.trim_start_matches('-')) || slo::is_latency(name));
        is_ambiguous
            .then(|| format!("{name} {value} means {value} seconds; write {value}ms for milliseconds"))
    };
    words.windows(2).filter_map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::Bench;
    use crate::bench::resolve::settle;

    #[test]
    fn a_flag_for_an_unused_feature_gets_a_note() {
        let notes = |line: &str| {
            let flags = Bench::parse(format!("bench {line}").split(' ')).expect(line).args.knobs;
            of_unused_flags(&flags, &settle(&flags, &LoadOptions::default(), String::new()).plan).len()
        };

        for (flag, feature) in [
            ("--key-spread zipf", "--keys 10"),
            ("--warmup-max 3s", "--warmup-tolerance 0.1"),
            ("--catch-up-after 1s", "--catch-up 1"),
            ("--catch-up-once", "--catch-up 1"),
        ] {
            assert_eq!([notes(flag), notes(&format!("{flag} {feature}"))], [1, 0], "{flag}");
        }
    }

    #[test]
    fn only_times_that_look_like_milliseconds_get_a_note() {
        assert_eq!(bare_times("--linger 5"), ["--linger 5 means 5 seconds; write 5ms for milliseconds"]);
        for line in
            ["--request-timeout=30000", "compare rtt=2", "--limit p99=10", "--slo failover.pause_ms <= 500"]
        {
            assert_eq!(bare_times(line).len(), 1, "{line}");
        }
        let clear =
            "--linger 5ms --rtt 0 --duration 30 -X linger.ms=5 --set net.send_stall_ms=9 --slo throughput>5";
        assert!(bare_times(clear).is_empty());
    }

    #[test]
    fn workload_notes_ignore_comments() {
        assert!(of_workload("\n# linger = 5\n")[0].contains("empty"));
        assert_eq!(of_workload("linger = 5 # rtt = 1\n[slo]\np99 = '< 3'").len(), 2);
        assert!(crate::bench::builtin::workloads().all(|(_, text)| of_workload(text).is_empty()));
    }
}
