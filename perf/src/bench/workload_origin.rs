//! Recognizes a built-in workload, so that the commands that a report suggests can name it.

use std::path::Path;

use report::run::data::{Origin, PACES, Setting};

use super::builtin;
use super::load_options::LoadOptions;
use super::resolve::resolve_load;

/// The built-in workload that a run with these `settings` used. An edited copy keeps the name, so the options are compared too.
pub(super) fn unedited_builtin(workload: &str, settings: &[Setting]) -> Option<&'static str> {
    let (name, text) = builtin::workload(Path::new(workload))?;
    let original = resolve_load(&LoadOptions::default(), &toml::from_str(text).ok()?, String::new()).settings;
    let is_missing = |setting: &Setting, from: &[Setting]| {
        setting.origin == Origin::Workload
            && !from.iter().any(|other| other.name == setting.name && other.value == setting.value)
    };
    let is_pace = |setting: &Setting| PACES.contains(&setting.name.trim_start_matches("load."));
    let is_overridden = |setting: &Setting| {
        let mut given = settings.iter().filter(|other| matches!(other.origin, Origin::Flag | Origin::File));
        given.any(|other| other.name == setting.name || (is_pace(other) && is_pace(setting)))
    };
    let is_edited = settings.iter().any(|setting| is_missing(setting, &original))
        || original.iter().any(|setting| is_missing(setting, settings) && !is_overridden(setting));
    (!is_edited).then_some(name)
}

#[cfg(test)]
mod tests {
    use report::assess::suggestion::command;
    use report::sample;

    use super::*;

    #[test]
    fn an_edited_copy_is_not_taken_for_the_built_in_workload() {
        let (_, text) = builtin::workload(Path::new("typical")).unwrap();
        let suggested = |flags: &str, edit: fn(&mut LoadOptions)| {
            let mut file: LoadOptions = toml::from_str(text).unwrap();
            edit(&mut file);
            let load = resolve_load(&toml::from_str(flags).unwrap(), &file, String::new());
            let mut document = sample::run(7).document;
            document.command_line = format!("ringlog bench --partitions {}", load.plan.partitions);
            document.builtin_workload = unedited_builtin(&load.name, &load.settings).map(str::to_string);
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
}
