//! Advice for options of `ringlog bench` that belong to other commands and tools.

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, Error};

use super::bench_help;

const NUM_RECORDS: &str = "--num-records is not supported; end the run with --duration TIME, or with \
                           --bytes SIZE --warmup 0s\n";

const PROFILE: &str = "--profile takes no value here, because it profiles the broker's CPU use; to test a \
                       cluster, pass --brokers HOST:PORT, and --command-config FILE for TLS or SASL\n";

/// Improves the help or the error that `root` gave for the command line `words`, if that is a benchmark command.
pub(super) fn improve(error: Error, root: Command, words: &[String]) -> Error {
    if error.kind() == ErrorKind::DisplayHelp {
        return bench_help::help(root, words).unwrap_or(error);
    }
    let subcommand = words.iter().skip(1).find(|word| root.find_subcommand(word).is_some());
    if subcommand.is_none_or(|name| name != "bench") {
        return error;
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
