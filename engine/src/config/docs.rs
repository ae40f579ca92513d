//! The documentation page of all settings, in Markdown.

use std::fmt::{self, Write};

use super::def::{Def, Support};
use super::describe::documentation;
use super::{broker, own_group, topic};

const INTRO: &str = "\
# Settings

Names, types and meanings are Kafka's; defaults too, except where the text says so. Settings that Kafka has no name for
stand in a table of their own.

A broker takes a setting from these places, the strongest first:

| from | spelled | |
|---|---|---|
| a flag | `--data`, `--listen`, `--cores` | stand for `log.dirs`, `listeners`, `server.cores` |
| `--set` | `--set num.partitions=4` | any name below |
| the environment | `RINGLOG_NUM_PARTITIONS=4`, `RINGLOG_MEMORY_POOL_BYTES=67108864` | any name below, with `_` for what joins \
its words; `RINGLOG_KAFKA__NUM_PARTITIONS` and `RINGLOG_MEMORY__POOL_BYTES` too |
| a file | `--config ringlog.toml`, `--config server.properties` | TOML with Kafka's names under `[kafka]`, or a file \
of Kafka's own |

`ringlog serve --list-settings` prints them all with the values that hold and where those come from.

A `server.properties` is taken as it is. What has no effect here is named in one warning at the start, unknown names
too; what asks for a plug-in in Java is refused. Settings of encryption and logins (`ssl.*`, `sasl.*`) may be set for one listener \
alone, as
`listener.name.NAME.ssl.keystore.location`. Without `listeners` such a broker listens on every
interface, port 9092, as Kafka does. Listeners in `controller.listener.names` are not opened.

The environment of Kafka's container images (`KAFKA_NUM_PARTITIONS=4`, `KAFKA_CFG_NUM_PARTITIONS=4`) is taken too, below our
own.

Settings marked *at run time* can be altered while the broker runs (`ringlog config set broker NAME=VALUE`,
`kafka-configs`), and stand above all of the above.
";

/// The whole page: broker settings, ours, topic settings and group settings, then what changes nothing.
#[must_use]
pub fn page() -> String {
    let mut out = INTRO.to_owned();
    write(&mut out).expect("a String takes any text");
    out
}

fn write(out: &mut String) -> fmt::Result {
    let ours = broker::of_our_own();
    let is_ours = |def: &&Def| ours.iter().any(|own| own.name == def.name);
    let of_broker = broker::defs().iter().copied().filter(|def| !is_ours(def));
    let (works, idle): (Vec<&Def>, Vec<&Def>) = of_broker.partition(|def| def.support == Support::Works);
    let at_run_time = ("at run time", |def: &Def| if def.dynamic { "yes".to_owned() } else { String::new() });
    let wide = ("broker-wide name", |def: &Def| {
        def.synonyms.iter().map(|s| format!("`{}`", s.name)).collect::<Vec<_>>().join(", ")
    });
    table(out, "Broker settings", &works, at_run_time)?;
    table(out, "Broker settings of our own", &ours.iter().collect::<Vec<_>>(), at_run_time)?;
    table(out, "Topic settings", &topic::DEFS.iter().collect::<Vec<_>>(), wide)?;
    table(out, "Group settings", &own_group::DEFS.iter().collect::<Vec<_>>(), wide)?;
    writeln!(
        out,
        "\n## Broker settings without effect\n\nThey are kept and reported, so that files and tools of Kafka work.\n\n\
         | name | default | why |\n|---|---|---|"
    )?;
    for def in idle {
        let Support::NoEffect(why) = def.support else { continue };
        writeln!(out, "| `{}` | {} | {why} |", def.name, default(def))?;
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
        "\n## {title}\n\n| name | type | default | range | {column} | meaning |\n|---|---|---|---|---|---|"
    )?;
    for def in defs {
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
