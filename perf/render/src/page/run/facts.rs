//! Renders the second half of the page: settings, broker, machine, the command to reproduce the run, and the method.

use maud::{Markup, Render, html};
use report::RunReport;
use report::broker::shards::BrokerShards;
use report::latency::hlog::tagged;
use report::latency::quantile::SAMPLES_BEYOND_MIN;
use report::run::data::{LatencySet, MachineFingerprint, Origin, Setting};
use text::units;

use crate::page::common::html::{figure, join, printable};

/// Maximum number of settings on the page. `report.json` lists all of them.
const SETTINGS_SHOWN_MAX: usize = 300;
/// Maximum characters per setting name or value.
const VALUE_SHOWN_MAX: usize = 200;
/// Maximum characters of the command line.
const COMMAND_SHOWN_MAX: usize = 4_000;

/// Renders the effective settings, with the explicitly set ones in bold.
pub(crate) fn settings(document: &RunReport) -> Markup {
    if document.settings.is_empty() {
        return Markup::default();
    }

    let shown = &document.settings[..document.settings.len().min(SETTINGS_SHOWN_MAX)];
    let (left, right) = shown.split_at(shown.len().div_ceil(2));
    html! {
        section {
            h2 { "Settings" }
            p.lead {
                "Effective settings and their sources. Explicitly set values are bold."
                @if shown.len() < document.settings.len() { " See report.json for the full list." }
            }
            div.two {
                (setting_table(left))
                @if !right.is_empty() { (setting_table(right)) }
            }
        }
    }
}

fn setting_table(settings: &[Setting]) -> Markup {
    html! {
        div.card {
            table {
                thead { tr { th { "setting" } th { "value" } th { "origin" } } }
                tbody {
                    @for setting in settings {
                        @let is_set = !matches!(setting.origin, Origin::Default | Origin::Derived);
                        tr class=[is_set.then_some("set")] {
                            td { code { (shortened(&setting.name, VALUE_SHOWN_MAX)) } }
                            td { (shortened(&setting.value, VALUE_SHOWN_MAX)) }
                            td { span.chip { (setting.origin.word()) } }
                        }
                    }
                }
            }
        }
    }
}

/// Truncates `value` to `characters_max` characters, and appends an ellipsis if it was longer. Replaces control
/// characters now, so that size limits count their longer replacements.
pub(crate) fn shortened(value: &str, characters_max: usize) -> String {
    let mut characters = value.chars().map(printable);

    let mut out: String = characters.by_ref().take(characters_max).collect();
    if characters.next().is_some() {
        out.push('…');
    }
    out
}

/// Renders the broker and machine tables side by side.
pub(crate) fn machine(document: &RunReport) -> Markup {
    html! {
        section {
            h2 { @if document.remote.is_some() { "Broker and client machine" } @else { "Broker and machine" } }
            p.lead { "Runs are comparable if they have the same hardware id." }
            div.two { (fact_table(&broker_facts(document))) (machine_card(&document.machine)) }
        }
    }
}

/// A name and its value.
type Fact = (&'static str, Markup);

fn fact(name: &'static str, value: impl Render) -> Fact {
    (name, value.render())
}

/// Renders only the machine table, for pages with several brokers.
pub(crate) fn machine_table(machine: &MachineFingerprint) -> Markup {
    html! { section { h2 { "Machine" } (machine_card(machine)) } }
}

/// The table of a machine's hardware and operating system.
pub(crate) fn machine_card(machine: &MachineFingerprint) -> Markup {
    fact_table(&machine_facts(machine))
}

fn broker_facts(document: &RunReport) -> Vec<Fact> {
    let broker = &document.broker;
    let mut facts = vec![
        fact("Broker", shortened(&broker.name, VALUE_SHOWN_MAX)),
        ("Address", html! { code { (broker.address) } }),
        fact("Durability", document.durability.displayed()),
        fact("Buffers", broker.buffers_text()),
    ];
    facts.extend(broker.io_backend.as_deref().map(|backend| fact("I/O backend", backend)));
    facts.extend(broker.tuning.as_deref().map(|tuning| fact("Tuning", shortened(tuning, COMMAND_SHOWN_MAX))));
    if let Some(pid) = broker.pid {
        facts.push(fact("Process", pid));
    }
    if !broker.cores.is_empty() {
        facts.push(("Cores", join(&broker.cores, ", ")));
    }
    for shards in BrokerShards::lines(&broker.shards) {
        facts.push(fact("Shards", shortened(&shards, COMMAND_SHOWN_MAX)));
    }
    if let Some(ready) = broker.ready_ms {
        facts.push((
            "Startup time",
            html! { (figure("broker.ready_ms", ready, &units::significant(ready))) " ms" },
        ));
    }
    if let Some(bytes) = broker.journal_unfilled_bytes.filter(|bytes| *bytes > 0) {
        facts.push(fact("Journal", format!("{} not zero-filled when the load began", units::bytes(bytes))));
    }
    if let Some(cpu) = broker.cpu_seconds {
        let seconds = figure("broker.cpu_seconds", cpu, &units::significant(cpu));
        facts.push(("CPU time", html! { (seconds) " s" }));
        let gigabytes = document.throughput.bytes as f64 / 1e9;
        if gigabytes > 0.0 {
            facts.push(fact("CPU per GB produced", format!("{} s", units::significant(cpu / gigabytes))));
        }
    }
    if let Some(rss) = broker.rss_bytes_max {
        facts.push(("Resident memory, max", figure("broker.rss_bytes_max", rss, &units::bytes(rss))));
    }
    if let Some(bytes) = broker.backlog.map(|backlog| backlog.end_bytes) {
        facts.push((
            "Journal backlog at the end",
            figure("broker.backlog.end_bytes", bytes, &units::bytes(bytes)),
        ));
    }
    if let Some(count) = document.replicas.as_ref().map(|replicas| replicas.under_replicated_max) {
        facts.push((
            "Under-replicated partitions, max",
            figure("replicas.under_replicated_max", count, &units::grouped(count)),
        ));
    }
    if let Some(pool) = broker.pool_bytes {
        facts.push(("Buffer pool", figure("broker.pool_bytes", pool, &units::bytes(pool))));
    }
    facts
}

fn machine_facts(machine: &MachineFingerprint) -> Vec<Fact> {
    let memlock = machine.memlock_bytes.map_or_else(|| "unlimited".to_string(), units::bytes);
    let block = if machine.logical_block_bytes > 0 {
        format!("{} B logical blocks", machine.logical_block_bytes)
    } else {
        String::new()
    };
    let device =
        [machine.device.as_str(), &machine.device_model, &machine.scheduler, &machine.write_cache, &block];
    let device: Vec<&str> = device.into_iter().filter(|part| !part.is_empty()).collect();
    let plain: [(&'static str, String); 10] = [
        ("Hardware id", machine.hardware_id.clone()),
        ("Processor", machine.cpu_model.clone()),
        ("Cores", machine.cores.to_string()),
        ("Memory", units::bytes(machine.memory_bytes)),
        ("Kernel", machine.kernel.clone()),
        ("System", machine.os.clone()),
        (
            "File system",
            format!("{} at {} ({})", machine.filesystem, machine.mount_point, machine.mount_options),
        ),
        ("Device", device.join(" · ")),
        ("Clock", machine.clocksource.clone()),
        ("Governor", machine.governor.clone()),
    ];
    let mut facts: Vec<Fact> = plain
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| fact(name, shortened(&value, VALUE_SHOWN_MAX)))
        .collect();
    facts.push(fact("Memlock limit", memlock));
    facts
}

fn fact_table(facts: &[Fact]) -> Markup {
    html! {
        div.card {
            table.facts { @for (name, value) in facts { tr { td { (name) } td { (value) } } } }
        }
    }
}

/// Renders the command line and links to the raw data files.
pub(crate) fn reproduce(document: &RunReport, latency: &LatencySet) -> Markup {
    let percentiles: Vec<Markup> = tagged(latency)
        .into_iter()
        .filter(|(_, histogram)| histogram.is_some_and(|histogram| !histogram.is_empty()))
        .map(|(tag, _)| file(&format!("{tag}.hgrm")))
        .collect();

    html! {
        section {
            h2 { "Run it again" }
            p.lead {
                "Seed " (document.load.seed) " determines arrival times, sizes and payloads. Data files: "
                (file("report.json")) " (full results), " (file("latency.hlog")) " (histograms per interval)"
                @if !percentiles.is_empty() { ", " (join(&percentiles, ", ")) " (percentiles)" }
                "."
            }
            pre { (command(&document.command_line)) }
        }
    }
}

/// Renders a link to a file in the page's directory.
pub(crate) fn file(name: &str) -> Markup {
    html! { a href=(name) { code { (name) } } }
}

/// Renders a command line that wraps only between arguments, never at the hyphens of a flag.
pub(crate) fn command(line: &str) -> Markup {
    let line = shortened(line, COMMAND_SHOWN_MAX);
    join(line.split(' ').map(|word| html! { span.arg { (word) } }), " ")
}

/// Renders the section that explains how each value is computed.
pub(crate) fn method(document: &RunReport) -> Markup {
    let beyond = SAMPLES_BEYOND_MIN;
    let entries = [
        ("Response time", "Time from a record's scheduled send to its acknowledgement. It includes any wait to be sent, so \
             a stall counts for every record that it delays.".to_string()),
        ("Service time", "Time from the actual send of a request to its acknowledgement. The gap between response time \
             and service time is queueing in the client.".to_string()),
        ("End to end", "Time from a record's scheduled send until a consumer receives it, measured on monotonic \
             clocks. Between workers on different hosts, it includes their clock error.".to_string()),
        ("Percentiles", format!("Each latency metric has one histogram of all its samples (nanoseconds, three significant \
             digits). Histograms are merged; percentiles are never averaged. A percentile with fewer than \
             {beyond} samples above it is omitted.")),
        ("Throughput", "Bytes of keys and values divided by elapsed time, excluding the warm-up. MB is 10⁶ bytes, MiB \
             is 2²⁰.".to_string()),
        ("Durability", durability_words(document)),
        ("Data check", "Each record carries its producer and sequence number, and each batch a checksum. Every consumer \
             group must read every acknowledged record exactly once, in order and unchanged, including \
             warm-up records. Reading an offset again after a rebalance is a redelivery, not a duplicate. \
             A share group must accept every record, in any order.".to_string()),
        ("Validity", "A run is valid if it reached the planned rate and no request failed. It is noisy if late sends or CPU \
             steal time may have worsened its figures: latencies are then upper bounds, and throughput is a lower bound.".to_string()),
    ];
    explained("How each number was computed", &entries)
}

/// Returns the anchor ID of a term's definition, such as `response-time`.
fn anchor(term: &str) -> String {
    term.to_lowercase().replace(' ', "-")
}

/// Links `content` to the definition of `term`.
pub(crate) fn term(term: &str, content: impl Render) -> Markup {
    html! { a.term href={ "#" (anchor(term)) } { (content) } }
}

/// Renders a section of terms and their definitions.
pub(crate) fn explained(title: &str, entries: &[(&str, String)]) -> Markup {
    html! {
        section {
            h2 { (title) }
            dl.how {
                @for (name, words) in entries { div id=(anchor(name)) { dt { (name) } dd { (words) } } }
            }
        }
    }
}

fn durability_words(document: &RunReport) -> String {
    use report::run::data::DurabilityMode;
    let meaning = match document.durability.mode {
        DurabilityMode::Flushed { .. } => "records were flushed to disk before they were acknowledged.",
        DurabilityMode::Relaxed { .. } => {
            "records were acknowledged once written and flushed later. They survive a broker crash but \
             not a power loss on all replicas."
        }
        DurabilityMode::Unknown { .. } => {
            "the broker did not report whether it flushes before acknowledging."
        }
    };
    format!("{}: {meaning}", document.durability.displayed())
}

/// Renders the footer with the run ID, tool version and schema version.
pub(crate) fn footer(document: &RunReport) -> Markup {
    html! {
        footer {
            "Run " (document.run_id) " · ringlog " (document.tool_version)
            " · schema " (document.schema_version)
        }
    }
}
