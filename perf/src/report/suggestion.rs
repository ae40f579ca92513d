//! Builds the commands that a report suggests. They use the same load and the same brokers as the reported run.

use std::path::Path;

use super::data::{Origin, Setting};
use super::json::RunReport;
use crate::bench::builtin;
use crate::bench::load_options::{LoadOptions, PACES};
use crate::bench::resolve::settle;

/// Flags that do not apply to the null broker.
const NOT_FOR_NULL_BROKER: [&str; 15] = [
    "null",
    "set",
    "broker-binary",
    "nodes",
    "kill-one",
    "tls",
    "transactional",
    "command-config",
    "command-property",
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
    let builtin = unedited_builtin(document);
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
        let is_unsupported = match subcommand {
            "" => false,
            "null" => NOT_FOR_NULL_BROKER.contains(&name),
            _ => name == "kill-one",
        };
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

/// The built-in workload that the run used. An edited copy keeps the name, so the options are compared too.
fn unedited_builtin(document: &RunReport) -> Option<&'static str> {
    let (name, text) = builtin::workload(Path::new(&document.workload))?;
    let original = settle(&LoadOptions::default(), &toml::from_str(text).ok()?, String::new()).settings;
    let is_missing = |setting: &Setting, from: &[Setting]| {
        setting.origin == Origin::Workload
            && !from.iter().any(|other| other.name == setting.name && other.value == setting.value)
    };
    let is_pace = |setting: &Setting| PACES.contains(&setting.name.trim_start_matches("load."));
    let is_overridden = |setting: &Setting| {
        let mut given =
            document.settings.iter().filter(|other| matches!(other.origin, Origin::Flag | Origin::File));
        given.any(|other| other.name == setting.name || (is_pace(other) && is_pace(setting)))
    };
    let is_edited = document.settings.iter().any(|setting| is_missing(setting, &original))
        || original.iter().any(|setting| is_missing(setting, &document.settings) && !is_overridden(setting));
    (!is_edited).then_some(name)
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
    use crate::report::sample;

    #[test]
    fn an_edited_copy_is_not_taken_for_the_built_in_workload() {
        let (_, text) = builtin::workload(Path::new("typical")).unwrap();
        let suggested = |flags: &str, edit: fn(&mut LoadOptions)| {
            let mut file: LoadOptions = toml::from_str(text).unwrap();
            edit(&mut file);
            let load = settle(&toml::from_str(flags).unwrap(), &file, String::new());
            let mut document = sample::run(7).document;
            document.command_line = format!("ringlog bench --partitions {}", load.plan.partitions);
            (document.workload, document.settings) = (load.name, load.settings);
            command(&document, "", &[])
        };
        assert_eq!(suggested("", |_| ()), "ringlog bench --workload typical");
        assert_eq!(
            suggested("partitions = 7\nmb-rate = 1", |_| ()),
            "ringlog bench --workload typical --partitions 7"
        );
        assert_eq!(suggested("", |file| file.partitions = Some(7)), "ringlog bench --partitions 7");
        assert_eq!(suggested("", |file| file.partitions = None), "ringlog bench");
    }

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
