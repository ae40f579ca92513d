//! The help of `ringlog bench`, and its advice for options that belong to other commands and tools.

use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, Command, Error};

/// The options that `-h` shows, with their summaries. A subcommand also shows the options that only it has.
const COMMON_OPTIONS: [(&str, &str); 11] = [
    ("brokers", "Running cluster"),
    ("command-config", "Property file with TLS and SASL settings"),
    ("workload", "Built-in workload or workload file"),
    ("rate", "Records per second; 0 is unlimited"),
    ("duration", "How long to measure, such as 30s"),
    ("record-size", "Size of each value, such as 1KiB"),
    ("partitions", "Partitions per topic"),
    ("broker-hosts", "Start temporary brokers on these SSH hosts"),
    ("hosts", "Generate the load on these SSH hosts"),
    ("slo", "Limit to enforce, such as 'p99<10ms'"),
    ("out", "Report directory"),
];

/// The subcommands that `-h` shows, with their summaries.
const COMMON_COMMANDS: [(&str, &str); 6] = [
    ("search", "Find the highest rate that meets a latency limit"),
    ("curve", "Measure latency at each of several rates"),
    ("compare", "Compare two settings, binaries or clusters"),
    ("versus", "Start Ringlog and another broker, such as Kafka, and compare them"),
    ("capture", "Write a workload file that imitates a running cluster's load"),
    ("workloads", "List the built-in workloads"),
];

/// The layout of `bench -h`, which must fit a terminal of 80 by 24 characters.
const TEMPLATE: &str = "{usage-heading} ringlog bench [COMMAND] [OPTIONS]\n\n{all-args}\n\
                        `ringlog bench --help` lists all commands and more options, with defaults.";

/// The options that `bench --help` only names. `ringlog help bench` and the command reference describe them.
const RARE_OPTIONS: &str = "warmup-tolerance warmup-window warmup-max warmup-like rate-of-max batch-records \
    request-size buffer-memory request-timeout delivery-timeout commit-interval group-per-topic processing-time \
    max-poll-records release-fraction start-at catch-up-after catch-up-once key-spread random-share payload-pool \
    relaxed fetch-max-bytes max-partition-fetch-bytes fetch-min-bytes fetch-max-wait fetch-sessions preload-remote \
    seed driver broker-pid broker-name broker-flushes floors share-of-limit report-interval keep-data min-free \
    load-core broker-port remote-binary ssh-timeout broker-warmup worker run-id start-time clock-error";

const NUM_RECORDS: &str = "--num-records is not supported; end the run with --duration TIME, or with \
                           --bytes SIZE --warmup 0s\n";

const PROFILE: &str = "--profile takes no value here, because it profiles the broker's CPU use; to test a \
                       cluster, pass --brokers HOST:PORT, and --command-config FILE for TLS or SASL\n";

/// Improves the help or the error that `root` gave for the command line `words`, if that is a `bench` command.
pub(super) fn improve(error: Error, root: Command, words: &[String]) -> Error {
    let subcommand = words.iter().skip(1).find(|word| root.find_subcommand(word).is_some());
    if subcommand.is_none_or(|name| name != "bench") {
        return error;
    }
    let has = |flag: &str| words.iter().any(|word| word == flag);
    if error.kind() == ErrorKind::DisplayHelp && has("-h") && !has("--help") {
        let root = root.mut_args(summarize).mut_subcommand("bench", shorten);
        return root.try_get_matches_from(words).err().unwrap_or(error);
    }

    let bench = root.find_subcommand("bench");
    let names_subcommand =
        words.iter().any(|word| bench.is_some_and(|bench| bench.find_subcommand(word).is_some()));
    if error.kind() == ErrorKind::DisplayHelp && has("--help") && !names_subcommand {
        return root.mut_subcommand("bench", condense).try_get_matches_from(words).err().unwrap_or(error);
    }

    let rejected = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let rejected = rejected.map(ToString::to_string).unwrap_or_default();
    let follows_profile = words.windows(2).any(|pair| pair[0] == "--profile" && pair[1] == rejected);
    match rejected.as_str() {
        "--num-records" => Error::raw(error.kind(), NUM_RECORDS),
        "--profile" if error.kind() == ErrorKind::TooManyValues => Error::raw(error.kind(), PROFILE),
        word if follows_profile && !word.starts_with('-') => Error::raw(error.kind(), PROFILE),
        _ => error,
    }
}

/// Gives `--help` clap's compact layout, and reduces the rare options to their names.
fn condense(bench: Command) -> Command {
    let rare = || RARE_OPTIONS.split(' ');
    let flags: Vec<String> = rare().map(|name| format!("--{name}")).collect();
    let help = Arg::new("help").short('h').long("help").action(ArgAction::HelpShort).hide(true);

    bench
        .mut_args(|arg| if rare().any(|name| arg.get_long() == Some(name)) { arg.hide(true) } else { arg })
        .disable_help_flag(true)
        .arg(help)
        .after_help(format!(
            "`ringlog help bench` describes every value, and these options:\n{}",
            flags.join(" ")
        ))
}

fn shorten(bench: Command) -> Command {
    let shared: Vec<clap::Id> = bench.get_arguments().map(|arg| arg.get_id().clone()).collect();
    let shorten_subcommand = |command: Command| {
        let has_load_options = command.get_arguments().any(|arg| arg.get_long() == Some("linger"));
        let common = COMMON_COMMANDS.iter().find(|(name, _)| *name == command.get_name());
        let chooses_rates = matches!(command.get_name(), "search" | "curve");
        let command = match common {
            Some((_, summary)) => command.about(*summary),
            None => command.hide(true),
        };
        command.mut_args(|arg| {
            if chooses_rates && arg.get_long() == Some("rate") {
                arg.hide_short_help(true)
            } else if has_load_options && shared.contains(arg.get_id()) {
                summarize(arg)
            } else {
                arg
            }
        })
    };
    bench
        .mut_args(summarize)
        .mut_subcommands(shorten_subcommand)
        .disable_help_subcommand(true)
        .help_template(TEMPLATE)
}

fn summarize(arg: Arg) -> Arg {
    let lists_hosts = matches!(arg.get_long(), Some("hosts" | "broker-hosts"));
    let arg = if lists_hosts { arg.value_name("HOST,…") } else { arg };
    match COMMON_OPTIONS.iter().position(|(name, _)| arg.get_long() == Some(*name)) {
        Some(index) => {
            arg.help(COMMON_OPTIONS[index].1).help_heading(None::<&str>).hide_env(true).display_order(index)
        }
        None => arg.hide_short_help(true),
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    fn response(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_string).collect();
        let root = || crate::cli::Cli::command().term_width(80);
        improve(root().try_get_matches_from(&words).expect_err(line), root(), &words).to_string()
    }

    #[test]
    fn short_help_fits_one_screen() {
        let short = response("ringlog bench -h");
        assert!(short.lines().count() <= 24, "{short}");
        assert!(COMMON_OPTIONS.iter().all(|(name, _)| short.contains(&format!("--{name} "))), "{short}");
        let search = response("ringlog bench search -h");
        assert!(search.contains("--limit") && !search.contains("--linger"), "{search}");
    }

    #[test]
    fn long_help_names_every_option_in_250_lines() {
        let (long, full) = (response("ringlog bench --help"), response("ringlog help bench"));
        assert!(long.lines().count() <= 250, "{} lines: {long}", long.lines().count());
        assert!(long.contains("--linger <TIME>") && long.contains("self-check"), "{long}");

        let root = crate::cli::Cli::command();
        let options = root.find_subcommand("bench").unwrap().get_arguments().filter(|arg| !arg.is_hide_set());
        for name in options.filter_map(Arg::get_long).chain(RARE_OPTIONS.split(' ')) {
            let names = |help: &str| help.split_whitespace().any(|word| word == format!("--{name}"));
            assert!(names(&long) && names(&full), "{name}");
        }
        assert!(full.contains("--clock-error <TIME>") && !long.contains("--clock-error <TIME>"));
    }

    #[test]
    fn options_of_other_tools_get_advice() {
        for (line, advice) in [
            ("ringlog bench --num-records 5", NUM_RECORDS),
            ("ringlog bench --profile prod", PROFILE),
            ("ringlog bench --profile=prod", PROFILE),
            ("ringlog bench curve --profile prod", PROFILE),
            ("ringlog bench --profile --lingr", "--linger"),
        ] {
            assert!(response(line).contains(advice), "{line}: {}", response(line));
        }
    }
}
