//! Builds the commands that a report suggests. They use the same load and the same brokers as the reported run.

use crate::RunReport;
use crate::run::data::{Origin, PACES};

/// Flags that do not apply to the null broker.
const NOT_FOR_NULL_BROKER: [&str; 17] = [
    "null",
    "set",
    "broker-binary",
    "nodes",
    "kill-one",
    "fault",
    "tls",
    "transactional",
    "command-config",
    "command-property",
    "group",
    "group-protocol",
    "group-per-topic",
    "commit-interval",
    "processing-time",
    "max-poll-records",
    "release-fraction",
];

/// Returns whether the run tested external brokers, given with `--brokers`.
pub fn is_remote(document: &RunReport) -> bool {
    flags(&document.command_line).any(|(name, _)| name == "brokers" || name == "broker-hosts")
}

/// An example of an interleaved comparison on the brokers of this run.
pub fn compare_command(document: &RunReport) -> String {
    let has_fixed_partitions = document.command_line.contains(" --existing-topic true");
    let sides = if has_fixed_partitions { "linger=0ms linger=5ms" } else { "partitions=6 partitions=60" };
    command(document, &format!("compare {sides}"), &[])
}

/// The shortest `ringlog bench SUBCOMMAND` for the load of this run, with the flags in `changed` appended.
pub fn command(document: &RunReport, subcommand: &str, changed: &[(&str, String)]) -> String {
    let builtin = document.builtin_workload.as_deref();
    let is_implied = |name: &str| {
        let key = format!("load.{name}");
        // A repeatable option lists the workload's values before those from flags, so the origin of its last value
        // shows whether a flag was given.
        match document.settings.iter().rfind(|setting| setting.name == key).map(|setting| setting.origin) {
            Some(Origin::Workload) => builtin.is_some(),
            Some(Origin::Default) => true,
            _ => false,
        }
    };
    let replaces_rate = subcommand == "search" || changed.iter().any(|(name, _)| PACES.contains(name));
    let mut line = format!("ringlog bench {subcommand}").trim_end().to_string();
    if let Some(name) = builtin {
        line.push_str(&format!(" --workload {name}"));
    }
    for (name, flag) in flags(&document.command_line) {
        let is_unsupported = subcommand == "null" && NOT_FOR_NULL_BROKER.contains(&name);
        let is_replaced =
            changed.iter().any(|(new, _)| *new == name) || (replaces_rate && PACES.contains(&name));
        if !(is_implied(name) || is_unsupported || is_replaced) {
            line.push_str(flag);
        }
    }
    for (name, value) in changed {
        line.push_str(&format!(" --{name} {value}"));
    }
    line
}

/// The name and the whole text (` --name value`) of each flag. Single-quoted values are never split.
fn flags(command_line: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut bounds = Vec::new();
    let (mut quoted, mut escaped) = (false, false);
    for (at, character) in command_line.char_indices() {
        match character {
            _ if escaped => escaped = false,
            '\'' => quoted = !quoted,
            '\\' if !quoted => escaped = true,
            ' ' if !quoted && command_line[at..].starts_with(" --") => bounds.push(at),
            _ => {}
        }
    }
    bounds.push(command_line.len());
    (1..bounds.len()).map(move |i| {
        let flag = &command_line[bounds[i - 1]..bounds[i]];
        (flag[" --".len()..].split([' ', '=']).next().unwrap_or_default(), flag)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::data::Setting;
    use crate::sample;

    #[test]
    fn suggestions_keep_the_target_and_its_quoting() {
        let target = r" --brokers b1:9092 --hosts c1,c2 --command-config 'it'\''s --rate x'";
        let setting = |name: &str, origin| Setting { name: name.to_string(), value: String::new(), origin };
        let mut document = sample::run(7).document;
        document.workload = "custom".to_string();
        document.command_line = format!("ringlog bench --rate 500{target} --seed 1");
        document.settings =
            vec![setting("load.brokers", Origin::Derived), setting("load.seed", Origin::Default)];
        assert!(is_remote(&document));
        assert_eq!(
            command(&document, "", &[("rate", "250".to_string())]),
            format!("ringlog bench{target} --rate 250")
        );
        assert_eq!(command(&document, "search", &[]), format!("ringlog bench search{target}"));
        assert!(!command(&document, "", &[("hosts", "c3".to_string())]).contains("c1,c2"));
        assert!(compare_command(&document).ends_with(target));
    }
}
