//! Notes about input that is valid, but probably does not mean what the user intended.

use std::collections::BTreeSet;
use std::sync::Once;

use load::plan::{Mode, Plan};

use super::load_options::LoadOptions;
use super::{Bench, BenchArgs, BenchCommand, BrokerSettingChecks, Variation};

/// Options for times that Kafka users usually write in milliseconds.
const USUALLY_MILLISECONDS: [&str; 7] = [
    "linger",
    "request-timeout",
    "delivery-timeout",
    "commit-interval",
    "processing-time",
    "fetch-max-wait",
    "rtt",
];

/// Options for times that are plausible in seconds, unless they are whole thousands.
const USUALLY_SECONDS: [&str; 6] =
    ["duration", "warmup", "warmup-max", "broker-warmup", "catch-up-after", "ssh-timeout"];

/// Prints the notes for the command line. `bench compare` calls [`print_for_settings`] once it has read its sides.
pub(super) fn print_for_command_line(bench: &Bench, known: BrokerSettingChecks) {
    let mut vary = None;
    match &bench.command {
        None => print_for_settings([&bench.args], known),
        Some(BenchCommand::Search(args)) => print_for_settings([&args.bench], known),
        Some(BenchCommand::Curve(args)) => print_for_settings([&args.bench], known),
        Some(BenchCommand::Compare(args)) => vary = args.vary.as_ref(),
        Some(BenchCommand::Versus(args)) => {
            vary = args.vary.as_ref();
            let varied = vary.map(|vary| vary.name.trim_start_matches("our:"));
            print_without_effect(args.set.iter().map(|setting| setting.name.as_str()).chain(varied), known);
        }
        Some(_) => {}
    }

    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    of_command_line(&words.join(" "), vary).iter().for_each(|note| eprintln!("note    {note}"));
}

/// Each value of `vary` gets the notes that it would get as an option of its own.
fn of_command_line(line: &str, vary: Option<&Variation>) -> Vec<String> {
    let assignments = vary.into_iter().flat_map(Variation::assignments);
    let varied = assignments.flat_map(|assignment| bare_times(&assignment));
    bare_times(line).into_iter().chain(varied).chain(line.split(' ').filter_map(thousands_in_list)).collect()
}

/// Names the broker and topic settings of `loads` that this binary's broker accepts but ignores.
pub(super) fn print_for_settings<'a>(
    loads: impl IntoIterator<Item = &'a BenchArgs>,
    known: BrokerSettingChecks,
) {
    let on_this_build = loads
        .into_iter()
        .filter(|args| args.brokers.is_empty() && args.broker_binary.is_none() && args.starts_ringlog());
    let names = on_this_build.flat_map(|args| {
        let broker = args.set.iter().filter_map(|setting| setting.split('=').next());
        broker.chain(args.load_options.topic_config.iter().map(|setting| setting.name.as_str()))
    });
    print_without_effect(names, known);
}

fn print_without_effect<'a>(names: impl Iterator<Item = &'a str>, known: BrokerSettingChecks) {
    for name in names.filter(|name| (known.has_no_effect)(name)).collect::<BTreeSet<_>>() {
        eprintln!(
            "note    {name} has no effect in Ringlog, which accepts it only for compatibility with Kafka"
        );
    }
}

/// Returns a note if a list has an item such as `000`, which only a thousands separator explains.
fn thousands_in_list(word: &str) -> Option<String> {
    let items: Vec<&str> = word.rsplit('=').next()?.split(',').collect();
    items.windows(2).find_map(|pair| {
        let (first, second) = (pair[0], pair[1]);
        let digits = second.bytes().take_while(u8::is_ascii_digit).count();
        (first.parse::<u64>().is_ok() && digits == 3 && second.starts_with('0')).then(|| {
            format!(
                "{first},{second} means the two values {first} and {second}; write {first}{second} for one"
            )
        })
    })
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
    let is_separator = |c: char| c.is_whitespace() || "=\"'".contains(c);
    let words: Vec<&str> = text.split(is_separator).filter(|word| !word.is_empty()).collect();
    let note = |pair: &[&str]| {
        let (name, value) = (pair[0], pair[1]);
        let option = name.trim_start_matches('-');
        let is_ambiguous = value.replace('_', "").parse::<f64>().is_ok_and(|number| number > 0.0)
            && (USUALLY_MILLISECONDS.contains(&option)
                || (USUALLY_SECONDS.contains(&option) && value.ends_with("000")));
        is_ambiguous
            .then(|| format!("{name} {value} means {value} seconds; write {value}ms for milliseconds"))
    };
    words.windows(2).filter_map(note).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::resolve::resolve_load;

    #[test]
    fn a_flag_for_an_unused_feature_gets_a_note() {
        let notes = |line: &str| {
            let flags = Bench::parse(format!("bench {line}").split(' ')).expect(line).args.load_options;
            of_unused_flags(&flags, &resolve_load(&flags, &LoadOptions::default(), String::new()).plan).len()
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
        for line in ["--request-timeout=30000", "compare rtt=2"] {
            assert_eq!(bare_times(line).len(), 1, "{line}");
        }
        let clear =
            "--linger 5ms --rtt 0 --duration 30 -X linger.ms=5 --set net.send_stall_ms=9 --slo throughput>5";
        assert!(bare_times(clear).is_empty());
    }

    #[test]
    fn swept_values_and_lists_get_notes() {
        let notes = |vary: &str| of_command_line(&format!("--vary {vary}"), Some(&vary.parse().unwrap()));

        assert_eq!(notes("linger=0,5ms,10"), ["linger 10 means 10 seconds; write 10ms for milliseconds"]);
        assert_eq!(notes("rate=500,1,000"), ["1,000 means the two values 1 and 000; write 1000 for one"]);
        assert_eq!(notes("duration=30,30000").len(), 1);
        assert_eq!(of_command_line("curve --rates 2,050", None).len(), 1);
        for clear in ["rate=0,100,1000", "partitions=10,100,1", "broker-cores=0,1;0,1,2"] {
            assert!(notes(clear).is_empty(), "{clear}");
        }
    }

    #[test]
    fn workload_notes_ignore_comments() {
        assert!(of_workload("\n# linger = 5\n")[0].contains("empty"));
        assert_eq!(of_workload("linger = 5 # rtt = 1").len(), 1);
        assert!(crate::bench::builtin::workloads().all(|(_, text)| of_workload(text).is_empty()));
    }
}
