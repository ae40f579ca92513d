//! Generates the settings reference, `docs/reference/settings.md`.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use super::def::{Def, Support};
use super::describe::documentation;
use super::{broker, group_overrides, topic};

const INTRO: &str = "\
# Settings

Ringlog uses Kafka's setting names, types and meanings. Defaults also match Kafka's unless the description says
otherwise. This page is generated from the definitions in `engine/metadata/src/config`.

- [Broker settings](#broker-settings)
- [Ringlog-specific broker settings](#ringlog-specific-broker-settings)
- [Topic settings](#topic-settings)
- [Group settings](#group-settings)
- [Ignored settings](#ignored-settings)

## Sources and precedence

A broker reads its settings from these sources, highest precedence first:

1. Dynamic changes, made on a running broker with `ringlog config set broker NAME=VALUE` or `kafka-configs`. These are
   allowed for the settings marked *Dynamic* below.
2. The flags `--data`, `--listen` and `--cores`, which set `log.dirs`, `listeners` and `server.cores`.
3. `--set NAME=VALUE`, for example `--set num.partitions=4`.
4. `RINGLOG_` environment variables. Write the name in upper case with underscores, as in `RINGLOG_NUM_PARTITIONS=4`.
   The forms `RINGLOG_KAFKA__NUM_PARTITIONS` and `RINGLOG_MEMORY__POOL_BYTES` also work.
5. The environment variables of Kafka's container images, such as `KAFKA_NUM_PARTITIONS` or `KAFKA_CFG_NUM_PARTITIONS`.
6. The file given with `--config`: either a Kafka `server.properties`, or a TOML file with Kafka's settings under `[kafka]`.
7. The [topic defaults](../cluster.md#topic-defaults) of dedicated controllers.

`ringlog serve --list-settings` prints the value and the source of every setting, without dynamic changes and the
controllers' defaults.

To apply an `ssl.*` or `sasl.*` setting to a single listener, add the listener's prefix, as in
`listener.name.NAME.ssl.keystore.location`.

## Using a Kafka server.properties file

The broker lists the file's ignored and unknown settings in one warning at startup. It refuses to start if a setting
requires a Java plug-in, or if an unknown name is within two letters of a setting that has an effect. The same applies to
`KAFKA_` variables. If the file does not set `listeners`, the broker listens on port 9092 of all interfaces, as
Kafka does. Listeners named in `controller.listener.names` do not serve clients.
";

const IGNORED_INTRO: &str = "
## Ignored settings

These settings have no effect. Ringlog accepts and reports them so that Kafka's configuration files and tools keep
working. They are grouped by the reason.
";

/// Renders the page as Markdown.
#[must_use]
pub fn page() -> String {
    let mut out = INTRO.to_owned();
    write(&mut out).expect("writing to a string cannot fail");
    out
}

fn write(out: &mut String) -> fmt::Result {
    let ours = broker::ringlog_specific_defs();
    let is_ours = |def: &&Def| ours.iter().any(|own| own.name == def.name);
    let kafka: Vec<&Def> = broker::defs().iter().copied().filter(|def| !is_ours(def)).collect();
    let topics: Vec<&Def> = topic::DEFS.iter().collect();
    let groups: Vec<&Def> = group_overrides::DEFS.iter().collect();
    let dynamic = ("Dynamic", |def: &Def| if def.dynamic { "yes".to_owned() } else { String::new() });
    let inherited = ("Inherits from", |def: &Def| {
        def.synonyms.iter().map(|s| format!("`{}`", s.name)).collect::<Vec<_>>().join(", ")
    });
    table(out, "Broker settings", &kafka, dynamic)?;
    table(out, "Ringlog-specific broker settings", &ours.iter().collect::<Vec<_>>(), dynamic)?;
    table(out, "Topic settings", &topics, inherited)?;
    table(out, "Group settings", &groups, inherited)?;
    out.push_str(IGNORED_INTRO);
    list_ignored(out, "broker", broker::defs())?;
    list_ignored(out, "topic", &topics)?;
    list_ignored(out, "group", &groups)
}

/// Lists the settings that have no effect, with one bullet per reason.
fn list_ignored(out: &mut String, scope: &str, defs: &[&Def]) -> fmt::Result {
    let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for def in defs {
        let reason = match def.support {
            Support::Works => continue,
            Support::NoEffect(reason) => reason,
            Support::Dropped => "removed from Kafka",
        };
        let (first, rest) = reason.split_at(1);
        let reason = format!("{}{rest}", first.to_uppercase());
        by_reason.entry(reason).or_default().push(format!("`{}`", def.name));
    }
    writeln!(out, "\n### Ignored {scope} settings\n")?;
    for (reason, names) in by_reason {
        writeln!(out, "- **{reason}:** {}", names.join(", "))?;
    }
    Ok(())
}

fn default(def: &Def) -> String {
    match def.default {
        None => "none".to_owned(),
        Some("") => "empty".to_owned(),
        Some(value) => format!("`{value}`"),
    }
}

fn table(
    out: &mut String,
    title: &str,
    defs: &[&Def],
    (column, cell): (&str, impl Fn(&Def) -> String),
) -> fmt::Result {
    writeln!(
        out,
        "\n## {title}\n\n| Name | Type | Default | Valid values | {column} | Description |\n|---|---|---|---|---|---|"
    )?;
    for def in defs.iter().filter(|def| def.support == Support::Works) {
        writeln!(
            out,
            "| `{}` | {:?} | {} | {} | {} | {} |",
            def.name,
            def.kind.value_type(),
            default(def),
            def.kind.range(),
            cell(def),
            documentation(def)
        )?;
    }
    Ok(())
}
