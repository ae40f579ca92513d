//! `ringlog serve --list-settings`: every setting of a broker with what it is and does.

use std::fmt::Write;

use metadata::config::{Def, Origin, Support, broker};
use server::Config;

/// Columns of a terminal that is not wide.
const WIDTH: usize = 79;

/// Every setting with the value that holds and where it comes from; those that change nothing come last, without a
/// text of their own.
pub(super) fn list(config: &Config) -> String {
    let mut out = String::new();
    let (works, idle): (Vec<&Def>, Vec<&Def>) = broker::defs()
        .iter()
        .copied()
        .partition(|def| def.support == Support::Works && def.other_name_of.is_none());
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
        Origin::File => "  (file)",
        Origin::Env => "  (environment)",
        Origin::Set => "  (--set)",
        Origin::Flag => "  (flag)",
        Origin::DynamicDefault | Origin::DynamicBroker => "  (dynamic)",
    };
    writeln!(out, "{}={value}{from}", def.name).expect("a String takes any text");
}

/// Indented lines of at most [`WIDTH`] columns.
fn wrap(out: &mut String, text: &str) {
    let mut column = 0;
    for word in text.split_whitespace() {
        let width = word.chars().count();
        if column == 0 || column + 1 + width > WIDTH {
            out.push_str(if column == 0 { "    " } else { "\n    " });
            column = 4 + width;
        } else {
            out.push(' ');
            column += 1 + width;
        }
        out.push_str(word);
    }
    out.push('\n');
}
