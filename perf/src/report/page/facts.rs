//! Renders the second half of the page: settings, broker, machine, the command to reproduce the run, and the method.

use std::fmt::Write;

use super::html::{escaped, figure};
use crate::report::data::{LatencySet, MachineFingerprint, Origin, Setting};
use crate::report::hlog::tagged;
use crate::report::json::RunReport;
use crate::report::quantile::SAMPLES_BEYOND_MIN;
use crate::report::shards::BrokerShards;
use crate::report::units;

/// Maximum number of settings on the page. `report.json` lists all of them.
const SETTINGS_SHOWN_MAX: usize = 300;
/// Maximum characters per setting name or value.
const VALUE_SHOWN_MAX: usize = 200;
/// Maximum characters of the command line.
const COMMAND_SHOWN_MAX: usize = 4_000;

/// Renders the effective settings, with the explicitly set ones in bold.
pub(super) fn settings(document: &RunReport) -> String {
    if document.settings.is_empty() {
        return String::new();
    }
    let shown = &document.settings[..document.settings.len().min(SETTINGS_SHOWN_MAX)];
    let (left, right) = shown.split_at(shown.len().div_ceil(2));
    let more = if shown.len() < document.settings.len() { " See report.json for the full list." } else { "" };
    format!(
        "<section>\n<h2>Settings</h2>\n<p class=\"lead\">Effective settings and their sources. \
         Explicitly set values are bold.{more}</p>\n<div class=\"two\">{}{}</div>\n</section>\n",
        setting_table(left),
        setting_table(right)
    )
}

fn setting_table(settings: &[Setting]) -> String {
    if settings.is_empty() {
        return String::new();
    }
    let mut out = "<div class=\"card\"><table>\n<thead><tr><th>setting</th><th>value</th><th>origin</th></tr></thead>\n<tbody>\n"
        .to_string();
    for setting in settings {
        let class =
            if matches!(setting.origin, Origin::Default | Origin::Derived) { "" } else { " class=\"set\"" };
        let _ = writeln!(
            out,
            "<tr{class}><td><code>{}</code></td><td>{}</td><td><span class=\"chip\">{}</span></td></tr>",
            escaped(&shortened(&setting.name, VALUE_SHOWN_MAX)),
            escaped(&shortened(&setting.value, VALUE_SHOWN_MAX)),
            setting.origin.word()
        );
    }
    out.push_str("</tbody>\n</table></div>");
    out
}

/// Truncates `value` to `characters_max` characters, and appends an ellipsis if it was longer.
pub(super) fn shortened(value: &str, characters_max: usize) -> String {
    let mut characters = value.chars();
    let mut out: String = characters.by_ref().take(characters_max).collect();
    if characters.next().is_some() {
        out.push('…');
    }
    out
}

/// Renders the broker and machine tables side by side.
pub(super) fn machine(document: &RunReport) -> String {
    let title = if document.remote.is_some() { "Broker and client machine" } else { "Broker and machine" };
    format!(
        "<section>\n<h2>{title}</h2>\n<p class=\"lead\">Runs are comparable if they have the \
         same hardware id.</p>\n<div class=\"two\">{}{}</div>\n</section>\n",
        fact_table(&broker_facts(document)),
        machine_card(&document.machine)
    )
}

/// A name and its HTML value.
type Fact = (&'static str, String);

/// Renders only the machine table, for pages with several brokers.
pub(super) fn machine_table(machine: &MachineFingerprint) -> String {
    format!("<section>\n<h2>Machine</h2>\n{}\n</section>\n", machine_card(machine))
}

/// The table of a machine's hardware and operating system.
pub(super) fn machine_card(machine: &MachineFingerprint) -> String {
    fact_table(&machine_facts(machine))
}

fn broker_facts(document: &RunReport) -> Vec<Fact> {
    let broker = &document.broker;
    let mut facts = vec![
        ("Broker", escaped(&shortened(&broker.name, VALUE_SHOWN_MAX))),
        ("Address", format!("<code>{}</code>", escaped(&broker.address))),
        ("Durability", escaped(document.durability.displayed())),
        ("Buffers", broker.buffers_text().to_string()),
    ];
    facts.extend(broker.io_backend.as_deref().map(|backend| ("I/O backend", escaped(backend))));
    facts.extend(
        broker.tuning.as_deref().map(|tuning| ("Tuning", escaped(&shortened(tuning, COMMAND_SHOWN_MAX)))),
    );
    if let Some(pid) = broker.pid {
        facts.push(("Process", pid.to_string()));
    }
    if !broker.cores.is_empty() {
        let cores: Vec<String> = broker.cores.iter().map(u32::to_string).collect();
        facts.push(("Cores", cores.join(", ")));
    }
    for shards in BrokerShards::lines(&broker.shards) {
        facts.push(("Shards", escaped(&shortened(&shards, COMMAND_SHOWN_MAX))));
    }
    if let Some(ready) = broker.ready_ms {
        facts.push((
            "Startup time",
            format!("{} ms", figure("broker.ready_ms", ready, &units::significant(ready))),
        ));
    }
    if let Some(bytes) = broker.journal_unfilled_bytes.filter(|bytes| *bytes > 0) {
        facts.push(("Journal", format!("{} not zero-filled when the load began", units::bytes(bytes))));
    }
    if let Some(cpu) = broker.cpu_seconds {
        facts
            .push(("CPU time", format!("{} s", figure("broker.cpu_seconds", cpu, &units::significant(cpu)))));
        let gigabytes = document.throughput.bytes as f64 / 1e9;
        if gigabytes > 0.0 {
            facts.push(("CPU per GB produced", format!("{} s", units::significant(cpu / gigabytes))));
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
        .map(|(name, value)| (name, escaped(&shortened(&value, VALUE_SHOWN_MAX))))
        .collect();
    facts.push(("Memlock limit", memlock));
    facts
}

fn fact_table(facts: &[Fact]) -> String {
    let rows: String =
        facts.iter().map(|(name, value)| format!("<tr><td>{name}</td><td>{value}</td></tr>\n")).collect();
    format!("<div class=\"card\"><table class=\"facts\">\n{rows}</table></div>")
}

/// Renders the command line and links to the raw data files.
pub(super) fn reproduce(document: &RunReport, latency: &LatencySet) -> String {
    let texts: Vec<String> = tagged(latency)
        .into_iter()
        .filter(|(_, histogram)| histogram.is_some_and(|histogram| !histogram.is_empty()))
        .map(|(tag, _)| file(&format!("{tag}.hgrm")))
        .collect();
    let texts =
        if texts.is_empty() { String::new() } else { format!(", {} (percentiles)", texts.join(", ")) };
    format!(
        "<section>\n<h2>Run it again</h2>\n<p class=\"lead\">Seed {} determines arrival times, sizes and \
         payloads. Data files: {} (full results), {} (histograms per interval){texts}.</p>\n\
         <pre>{}</pre>\n</section>\n",
        document.load.seed,
        file("report.json"),
        file("latency.hlog"),
        command(&document.command_line)
    )
}

/// Renders a link to a file in the page's directory.
pub(super) fn file(name: &str) -> String {
    format!("<a href=\"{name}\"><code>{name}</code></a>")
}

/// Renders a command line that wraps only between arguments, never at the hyphens of a flag.
pub(super) fn command(line: &str) -> String {
    let words: Vec<String> = shortened(line, COMMAND_SHOWN_MAX)
        .split(' ')
        .map(|word| format!("<span class=\"arg\">{}</span>", escaped(word)))
        .collect();
    words.join(" ")
}

/// Renders the section that explains how each value is computed.
pub(super) fn method(document: &RunReport) -> String {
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

/// Wraps `html` in a link to the definition of `term`.
pub(super) fn term(term: &str, html: &str) -> String {
    format!("<a class=\"term\" href=\"#{}\">{html}</a>", anchor(term))
}

/// Renders a section of terms and their definitions.
pub(super) fn explained(title: &str, entries: &[(&str, String)]) -> String {
    let entries: String = entries
        .iter()
        .map(|(name, words)| {
            format!("<div id=\"{}\"><dt>{name}</dt><dd>{}</dd></div>\n", anchor(name), escaped(words))
        })
        .collect();
    format!("<section>\n<h2>{title}</h2>\n<dl class=\"how\">\n{entries}</dl>\n</section>\n")
}

fn durability_words(document: &RunReport) -> String {
    use crate::report::data::DurabilityMode;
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
pub(super) fn footer(document: &RunReport) -> String {
    format!(
        "<footer>Run {} · ringlog {} · schema {}</footer>\n",
        escaped(&document.run_id),
        escaped(&document.tool_version),
        document.schema_version
    )
}
