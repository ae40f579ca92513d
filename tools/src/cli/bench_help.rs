//! The help of `ringlog bench` and `ringlog report`. `-h` fits a terminal of 80 by 24 characters, because it shows only
//! the options that are listed here.

use clap::{Arg, Command, Error};

/// Each command's summary, and the options that its `-h` shows. `bench -h` lists the subcommands that have a summary.
const COMMANDS: [(&str, &str, &str); 16] = [
    (
        "bench",
        "",
        "brokers command-config workload rate duration partitions broker-hosts hosts fault slo out",
    ),
    (
        "bench search",
        "Find the highest rate that meets a latency limit",
        "slo brokers command-config workload duration record-size partitions broker-hosts hosts fault tolerance repeats out",
    ),
    (
        "bench curve",
        "Measure latency at each of several rates",
        "rates shares slo brokers command-config workload duration record-size partitions broker-hosts hosts fault out",
    ),
    (
        "bench compare",
        "Compare two settings, binaries or clusters",
        "threshold vary metric pairs brokers workload rate duration broker-hosts fault slo markdown out",
    ),
    (
        "bench versus",
        "Start Ringlog and another broker, such as Kafka, and compare them",
        "quick workload rate duration vary pairs broker-hosts hosts set their-set fault out",
    ),
    (
        "bench capture",
        "Write a workload file that imitates a running cluster's load",
        "brokers command-config topic exclude duration out",
    ),
    ("bench workloads", "List the built-in workloads", "all"),
    ("bench null", "", "workload rate duration record-size partitions threads out"),
    ("bench floors", "", "data quick json out"),
    ("bench self-check", "", "rate duration stop data json"),
    ("report", "", ""),
    (
        "report compare",
        "Compare saved runs, searches and imported results",
        "threshold metric force json markdown html",
    ),
    (
        "report trend",
        "Plot a history of results and mark regressions",
        "metric threshold accept force json markdown html",
    ),
    ("report index", "Write one page that lists all reports below a directory", "html json"),
    ("report merge", "Merge the results of workers into one report", "out json"),
    ("report page", "Regenerate an HTML report from its saved data", ""),
];

/// The summary of each option that `-h` shows.
const OPTIONS: [(&str, &str); 34] = [
    ("accept", "Accept the loss in this run"),
    ("all", "Also list the specialized workloads"),
    ("broker-hosts", "Start temporary brokers on these SSH hosts"),
    ("brokers", "Running cluster"),
    ("command-config", "Property file with TLS and SASL settings"),
    ("data", "Directory on the disk to test"),
    ("duration", "How long to measure, such as 30s"),
    ("exclude", "Topics to leave out"),
    ("fault", "Fail a broker, such as 'kill@30s,restart@60s'"),
    ("force", "Compare even if machines or loads differ"),
    ("hosts", "Generate the load on these SSH hosts"),
    ("html", "Write the page to this file"),
    ("json", "Print JSON"),
    ("markdown", "Print Markdown"),
    ("metric", "Metric that decides, such as p99"),
    ("out", "Where to write the result"),
    ("pairs", "Runs of each side"),
    ("partitions", "Partitions per topic"),
    ("quick", "Run a short version"),
    ("rate", "Records per second; 0 is unlimited"),
    ("rates", "Rates to try, in records per second"),
    ("record-size", "Size of each value, such as 1KiB"),
    ("repeats", "Trials of the two deciding rates"),
    ("set", "Setting for Ringlog's brokers"),
    ("shares", "Rates to try, as shares of the maximum"),
    ("slo", "Limit to enforce, such as 'p99<10ms'"),
    ("stop", "How long to pause the broker"),
    ("their-set", "Setting for the other system's brokers"),
    ("threads", "Load generator threads"),
    ("threshold", "Loss that matters, such as 10%"),
    ("tolerance", "Precision of the result, such as 5%"),
    ("topic", "Topics to capture: NAME, NAME* or ^REGEX"),
    ("vary", "Run each value of a load option or setting"),
    ("workload", "Built-in workload or workload file"),
];

/// The options that `--help` only names. `ringlog help bench` and the command reference describe them.
const RARE_OPTIONS: &str = "warmup-tolerance warmup-window warmup-max warmup-like rate-of-max batch-records \
    request-size buffer-memory request-timeout delivery-timeout commit-interval group-per-topic processing-time \
    max-poll-records release-fraction start-at catch-up-after catch-up-once key-spread random-share payload-pool \
    relaxed fetch-max-bytes max-partition-fetch-bytes fetch-min-bytes fetch-max-wait fetch-sessions preload-remote \
    seed driver broker-pid broker-name broker-flushes floors share-of-limit report-interval keep-data min-free \
    load-core broker-port remote-binary ssh-timeout broker-warmup worker run-id start-time clock-error";

/// Returns the help that the command line `words` asks for, unless clap's own is short enough.
pub(super) fn help(mut root: Command, words: &[String]) -> Option<Error> {
    root.build();
    let mut command = &root;
    let mut path = Vec::new();
    for word in words.iter().skip(1) {
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            path.push(subcommand.get_name());
        }
    }
    let path = path.join(" ");
    let (_, _, options) = COMMANDS.iter().find(|(name, ..)| *name == path)?;

    let has_load_options = command.get_arguments().any(|arg| arg.get_long() == Some("linger"));
    let command = match words.iter().find(|word| *word == "-h" || *word == "--help")?.as_str() {
        "-h" => shorten(command.clone(), &path, options),
        _ if has_load_options => condense(command.clone(), &path),
        _ => return None,
    };
    command.try_get_matches_from(["ringlog", "-h"]).err()
}

/// Leaves only `options` and the positional arguments.
fn shorten(command: Command, path: &str, options: &str) -> Command {
    let summarize = |arg: Arg| {
        let Some(name) = arg.get_long().map(str::to_string) else { return arg };
        let position = options.split(' ').position(|shown| shown == name);
        let summary = OPTIONS.iter().find(|(known, _)| *known == name);
        let (Some(position), Some((_, summary))) = (position, summary) else { return arg.hide(true) };

        let arg = match name.as_str() {
            "hosts" | "broker-hosts" => arg.value_name("HOST,…"),
            "threshold" => arg.value_name("PERCENT"),
            _ => arg,
        };
        let arg = arg.help(*summary).help_heading(None::<&str>).display_order(position);
        arg.hide_env(true).hide_default_value(true).hide_possible_values(true)
    };
    let summarize_subcommand =
        |subcommand: Command| match summary(&format!("{path} {}", subcommand.get_name())) {
            Some(summary) => subcommand.about(summary),
            None => subcommand.hide(true),
        };

    let head = match summary(path) {
        _ if command.has_subcommands() => format!("{{usage-heading}} ringlog {path} [COMMAND] [OPTIONS]"),
        Some(summary) => format!("{summary}\n{{usage-heading}} {{usage}}"),
        None => "{about}\n{usage-heading} {usage}".to_string(),
    };
    let more =
        if command.has_subcommands() { "all commands and options" } else { "all options and defaults" };
    command
        .help_template(format!("{head}\n\n{{all-args}}\n\n`ringlog {path} --help` lists {more}."))
        .mut_args(summarize)
        .mut_subcommands(summarize_subcommand)
}

fn summary(path: &str) -> Option<&'static str> {
    COMMANDS
        .iter()
        .find(|(name, summary, _)| *name == path && !summary.is_empty())
        .map(|(_, summary, _)| *summary)
}

/// Reduces the rare options to their names.
fn condense(command: Command, path: &str) -> Command {
    let is_rare = |arg: &Arg| RARE_OPTIONS.split(' ').any(|name| arg.get_long() == Some(name));
    let flags: Vec<String> = command
        .get_arguments()
        .filter(|arg| is_rare(arg))
        .filter_map(Arg::get_long)
        .map(|name| format!("--{name}"))
        .collect();

    let notes = command.get_after_help().map(|notes| format!("\n\n{notes}")).unwrap_or_default();
    let rare =
        format!("`ringlog help {path}` describes every value, and these options:\n{}", flags.join(" "));
    command
        .mut_args(|arg| if is_rare(&arg) || arg.get_long() == Some("help") { arg.hide(true) } else { arg })
        .after_help(rare + &notes)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    fn response(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_string).collect();
        let root = || Cli::command().term_width(80);
        let error = root().try_get_matches_from(&words).expect_err(line);
        crate::cli::bench_usage::improve(error, root(), &words).to_string()
    }

    #[test]
    fn the_short_help_of_every_benchmark_command_fits_one_screen() {
        let root = Cli::command();
        for group in ["bench", "report"] {
            let subcommands = root.find_subcommand(group).unwrap().get_subcommands();
            let paths = subcommands.filter(|command| !command.is_hide_set());
            let paths = paths.map(|command| format!("{group} {}", command.get_name()));

            for path in paths.chain([group.to_string()]) {
                let help = response(&format!("ringlog {path} -h"));
                assert!(help.lines().count() <= 24, "{help}");
                assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
            }
        }
    }

    #[test]
    fn short_help_shows_each_listed_option() {
        for (path, _, options) in COMMANDS {
            let help = response(&format!("ringlog {path} -h"));
            let shown = options.split_whitespace().filter(|name| help.contains(&format!("--{name} ")));
            assert_eq!(shown.collect::<Vec<_>>().join(" "), options, "{help}");
        }
    }

    #[test]
    fn every_command_that_injects_faults_offers_them_in_its_short_help() {
        for path in ["bench", "bench search", "bench curve", "bench compare", "bench versus"] {
            assert!(response(&format!("ringlog {path} -h")).contains("--fault "), "{path}");
        }
    }

    #[test]
    fn long_help_names_every_option_in_half_the_lines() {
        for path in ["bench", "bench compare"] {
            let long = response(&format!("ringlog {path} --help"));
            let full = response(&format!("ringlog help {path}"));
            assert!(
                2 * long.lines().count() <= full.lines().count(),
                "{} lines: {long}",
                long.lines().count()
            );

            let root = Cli::command();
            let command = path.split(' ').fold(&root, |command, name| command.find_subcommand(name).unwrap());
            let options = command.get_arguments().filter(|arg| !arg.is_hide_set());
            for name in options.filter_map(Arg::get_long).chain(RARE_OPTIONS.split(' ')) {
                let names = |help: &str| help.split_whitespace().any(|word| word == format!("--{name}"));
                assert!(names(&long) && names(&full), "{name}");
            }
            assert!(full.contains("--clock-error <TIME>") && !long.contains("--clock-error <TIME>"));
        }
    }
}
