//! Checks that `docs/reference/commands.md` matches the clap definitions. `UPDATE_DOCS=1` regenerates the page.
//!
//! The page is built from the definitions instead of from `--help` output, which depends on the terminal width and
//! shows the current values of environment variables.

use std::path::Path;

use clap::builder::PossibleValue;
use clap::{Arg, Command, CommandFactory};
use tools::cli::Cli;

const UPDATE: &str = "UPDATE_DOCS=1 cargo test --workspace --test it commands_page";

/// The minimum size of a set of shared options that is documented only once. Smaller sets are repeated under each
/// command, unless they are global.
const SHARED_OPTIONS_MIN: usize = 3;

/// The maximum number of flags that a link to shared options lists. For a larger set, the link shows the set's
/// heading instead.
const LISTED_FLAGS_MAX: usize = 10;

/// The help headings whose options subcommands inherit. The page's introduction says so once, instead of a link
/// under each subcommand.
const INHERITED_HEADINGS: [&str; 2] = ["Global", "Security"];

/// A table row that documents one argument.
#[derive(Clone, PartialEq)]
struct Row {
    heading: String,
    /// The long or short flag; `None` for a positional argument.
    flag: Option<String>,
    is_global: bool,
    markdown: String,
}

/// The documentation of one command.
struct Section {
    name: String,
    introduction: String,
    rows: Vec<Row>,
    notes: String,
}

/// A set of options that have the same help heading and are accepted by exactly the same commands.
struct OptionGroup {
    commands: Vec<String>,
    rows: Vec<Row>,
}

#[test]
fn the_commands_page_matches_the_definitions() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference");
    let path = directory.join("commands.md");
    let page = page();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::create_dir_all(&directory).expect("failed to create docs/reference");
        std::fs::write(&path, &page).expect("failed to write the page");
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(committed == page, "docs/reference/commands.md is missing or stale: run {UPDATE}");
}

#[test]
fn shared_options_are_described_under_their_first_command() {
    let page = page();
    let bench = page.split("\n## ringlog bench\n").nth(1).unwrap().split("\n### ").next().unwrap();
    assert!(bench.contains("#### Load options of `ringlog bench`") && bench.contains("| `--linger <TIME>`"));
    assert_eq!(page.matches("| `--mb-rate <MB>`").count(), 1);
}

fn page() -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let mut sections = Vec::new();
    collect_sections(&mut root, "ringlog", &mut sections);
    let groups = shared_groups(&sections);

    let mut blocks = vec![
        "# Command reference".to_owned(),
        format!("<!-- Generated; do not edit. To regenerate, run: {UPDATE} -->"),
        "Every command accepts `--help`. Options that several commands accept are described once, under \
         the first of them. A subcommand also accepts the global and security options of the commands \
         above it. For the keys of JSON output, see [Command output](command-output.md)."
            .to_owned(),
    ];
    for section in sections {
        let mut own_rows = section.rows;
        let mut links = Vec::new();
        let mut tables: Vec<(String, Vec<Row>)> = Vec::new();
        for group in groups.iter().filter(|group| group.commands.contains(&section.name)) {
            own_rows.retain(|row| !group.rows.contains(row));
            if inherits(&section.name, group) {
                continue;
            }

            let title = group_title(group);
            if group.commands[0] != section.name {
                links.push(link(&group_label(group), &title));
            } else if let Some((_, rows)) = tables.iter_mut().find(|(other, _)| *other == title) {
                rows.extend_from_slice(&group.rows);
            } else {
                tables.push((title, group.rows.clone()));
            }
        }
        blocks.extend([section.introduction, table(&own_rows)]);
        if !links.is_empty() {
            blocks.push(format!("Also accepts {}.", links.join(", ")));
        }
        blocks.push(section.notes);
        for (title, rows) in tables {
            blocks.extend([format!("#### {title}"), table(&rows)]);
        }
    }
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n\n") + "\n"
}

/// Appends the sections of `command` and its visible subcommands, depth first.
fn collect_sections(command: &mut Command, name: &str, sections: &mut Vec<Section>) {
    let level = if name.matches(' ').count() > 1 { "###" } else { "##" };
    let mut blocks = vec![format!("{level} {name}")];
    blocks.extend(command.get_long_about().or(command.get_about()).map(|text| sentence(&text.to_string())));
    let aliases: Vec<&str> = command.get_visible_aliases().collect();
    if !aliases.is_empty() {
        blocks.push(format!("Aliases: `{}`.", aliases.join("`, `")));
    }
    if command.get_arguments().any(|arg| arg.is_positional() || arg.is_required_set()) {
        blocks.push(code_block(&command.render_usage().to_string()));
    }
    let children: Vec<String> = command
        .get_subcommands()
        .filter(|child| !child.is_hide_set())
        .map(|child| link(child.get_name(), &format!("{name} {}", child.get_name())))
        .collect();
    if !children.is_empty() {
        blocks.push(format!("Commands: {}.", children.join(", ")));
    }
    let arguments =
        command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_long() != Some("help"));
    let notes = command.get_after_long_help().or(command.get_after_help());
    sections.push(Section {
        name: name.to_owned(),
        introduction: blocks.join("\n\n"),
        rows: arguments.map(argument_row).collect(),
        notes: notes.map(|text| code_block(&text.to_string())).unwrap_or_default(),
    });
    for child in command.get_subcommands_mut().filter(|child| !child.is_hide_set()) {
        let child_name = format!("{name} {}", child.get_name());
        collect_sections(child, &child_name, sections);
    }
}

/// Finds the groups of shared options, which the page documents only once. The groups are in order of first
/// appearance.
fn shared_groups(sections: &[Section]) -> Vec<OptionGroup> {
    let mut groups: Vec<OptionGroup> = Vec::new();
    for row in sections.iter().flat_map(|section| &section.rows) {
        if row.flag.is_none() || groups.iter().any(|group| group.rows.contains(row)) {
            continue;
        }
        let accepting = sections.iter().filter(|section| section.rows.contains(row));
        let commands: Vec<String> = accepting.map(|section| section.name.clone()).collect();
        let existing = groups
            .iter()
            .position(|group| group.commands == commands && group.rows[0].heading == row.heading);
        match existing {
            Some(index) => groups[index].rows.push(row.clone()),
            None => groups.push(OptionGroup { commands, rows: vec![row.clone()] }),
        }
    }
    groups.retain(|group| {
        group.commands.len() > 1 && (group.rows.len() >= SHARED_OPTIONS_MIN || group.rows[0].is_global)
    });
    groups
}

/// Returns whether `command` has the options of `group` from its parent command.
fn inherits(command: &str, group: &OptionGroup) -> bool {
    let Some((parent, _)) = command.rsplit_once(' ') else { return false };
    let row = &group.rows[0];

    row.is_global
        && INHERITED_HEADINGS.contains(&row.heading.as_str())
        && group.commands.iter().any(|name| name == parent)
}

fn group_label(group: &OptionGroup) -> String {
    let flags: Vec<&str> = group.rows.iter().filter_map(|row| row.flag.as_deref()).collect();
    if flags.len() <= LISTED_FLAGS_MAX {
        format!("`{}`", flags.join("`, `"))
    } else {
        format!("the {}", group_title(group).to_lowercase())
    }
}

fn group_title(group: &OptionGroup) -> String {
    match group.rows[0].heading.as_str() {
        "Options" => format!("Options of `{}`", group.commands[0]),
        heading => format!("{heading} options of `{}`", group.commands[0]),
    }
}

fn argument_row(arg: &Arg) -> Row {
    let short = arg.get_short().map(|short| format!("-{short}"));
    let long = arg.get_long().map(|long| format!("--{long}"));
    let mut spellings = vec![arg.to_string()];
    if long.is_some() {
        spellings.extend(short.clone());
    }
    spellings.extend(arg.get_visible_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")));
    let cells = [format!("`{}`", spellings.join("`, `")), description(arg)];
    Row {
        heading: arg.get_help_heading().unwrap_or("Options").to_owned(),
        flag: long.or(short),
        is_global: arg.is_global_set(),
        markdown: format!("| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | ")),
    }
}

fn description(arg: &Arg) -> String {
    let mut sentences: Vec<String> = Vec::new();
    sentences.extend(arg.get_long_help().or(arg.get_help()).map(|text| sentence(&text.to_string())));
    if arg.get_action().takes_values() {
        let values: Vec<String> = arg
            .get_possible_values()
            .iter()
            .filter(|value| !value.is_hide_set())
            .map(possible_value)
            .collect();
        if !values.is_empty() && !arg.is_hide_possible_values_set() {
            sentences.push(format!("Values: {}.", values.join(", ")));
        }
        // Defaults that depend on the machine, such as data directories, are marked as hidden.
        let defaults: Vec<String> =
            arg.get_default_values().iter().map(|value| value.to_string_lossy().into_owned()).collect();
        if !defaults.is_empty() && !arg.is_hide_default_value_set() {
            sentences.push(format!("Default: `{}`.", defaults.join(",")));
        }
    }
    sentences.extend(arg.get_env().map(|name| format!("Environment: `{}`.", name.to_string_lossy())));
    sentences.join(" ")
}

fn possible_value(value: &PossibleValue) -> String {
    match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), escape(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    }
}

fn table(rows: &[Row]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let lines: Vec<&str> = rows.iter().map(|row| row.markdown.as_str()).collect();
    format!("| Argument | Description |\n|---|---|\n{}", lines.join("\n"))
}

fn code_block(text: &str) -> String {
    format!("```text\n{}\n```", text.trim_end())
}

/// Links to a heading of this page, using GitHub's anchor format.
fn link(label: &str, heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || c == '-');
    format!("[{label}](#{anchor})")
}

fn sentence(help: &str) -> String {
    let text = escape(help);
    if text.ends_with(['.', '?', '…']) { text } else { text + "." }
}

/// Joins help text into one line and escapes Markdown syntax outside code spans.
fn escape(help: &str) -> String {
    let mut escaped = String::new();
    let mut in_code = false;
    for c in help.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        in_code ^= c == '`';
        if !in_code && matches!(c, '*' | '<' | '$' | '\\') {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
