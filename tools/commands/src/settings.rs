//! `ringlog serve --list-settings`, which prints every broker setting with its value and description.

use std::fmt::Write;

use metadata::config::{Def, Origin, Support, broker};
use server::Config;

/// The line width, which fits an 80-column terminal.
const WIDTH: usize = 79;

/// Lists every setting with its effective value and source. Settings that have no effect come last, without a
/// description.
pub(super) fn list(config: &Config) -> String {
    let mut out = String::new();
    let (works, idle): (Vec<&Def>, Vec<&Def>) = broker::defs()
        .iter()
        .copied()
        .partition(|def| def.support == Support::Works && def.alias_of.is_none());
    for def in works {
        line(&mut out, config, def);
        let range = match def.kind.range() {
            range if range.is_empty() => String::new(),
            range => format!(" Range: {range}."),
        };
        wrap(&mut out, &format!("{}{range}", def.doc));
    }
    out.push_str("\n# Kafka settings that have no effect in Ringlog, and aliases\n\n");
    for def in idle {
        line(&mut out, config, def);
    }
    out
}

fn line(out: &mut String, config: &Config, def: &Def) {
    let given = config.broker.given(def.name);
    let value = match &given {
        Some(_) if def.is_sensitive() => "(withheld)",
        Some(given) => &given.value,
        None => "",
    };
    let from = match given.as_ref().map_or(Origin::Default, |given| given.origin) {
        Origin::Default => "",
        Origin::Controller => "  (controller)",
        Origin::File => "  (file)",
        Origin::Env => "  (environment)",
        Origin::Set => "  (--set)",
        Origin::Flag => "  (flag)",
        Origin::DynamicDefault | Origin::DynamicBroker => "  (dynamic)",
    };
    writeln!(out, "{}={value}{from}", def.name).expect("writing to a string cannot fail");
}

/// Appends `text` as indented lines of at most [`WIDTH`] columns.
fn wrap(out: &mut String, text: &str) {
    out.push_str(&text::layout::wrap(&format!("    {text}"), WIDTH, 4));
    out.push('\n');
}
