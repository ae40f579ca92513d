//! The HTML skeleton that all pages share.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use maud::{DOCTYPE, Markup, PreEscaped, Render, html};
use report::compare::overlay::FailedValue;
use report::{RunReport, identity};
use text::units;

use super::html::printable;
use crate::page::run::facts::shortened;

/// The default size limit of a page.
pub const PAGE_BYTES_MAX: usize = 2_000_000;

/// Maximum characters of each text on the first screen.
const TEXT_SHOWN_MAX: usize = 1_000;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = concat!(
    "\"use strict\";\n",
    include_str!("export.js"),
    include_str!("zoom.js"),
    include_str!("controls.js")
);

/// Renders what a reader sees without scrolling. An element of class `status` in `chart` appears next to the title.
pub(crate) fn first_screen(title: &str, load: &str, result: &str, chart: Markup) -> Markup {
    html! {
        div.first-screen {
            h1 { (shortened(title, TEXT_SHOWN_MAX)) }
            p.sub.load { (shortened(load, TEXT_SHOWN_MAX)) }
            p.result { (shortened(result, TEXT_SHOWN_MAX)) }
            (chart)
        }
    }
}

/// Hides `body` until the reader clicks `title`. An empty body yields nothing.
pub(crate) fn folded(title: &str, body: &Markup) -> Markup {
    html! { @if !body.0.is_empty() { details.fold { summary { (title) } (body) } } }
}

/// The number of parts with which every [`load_line`] starts.
pub(crate) const LOAD_PARTS_MIN: usize = 8;

/// Describes the load, brokers and durability of a run in plain text.
pub(crate) fn load_line(report: &RunReport) -> String {
    let load = &report.load;
    let groups = |kind| format!("{} of ", units::counted(load.groups.into(), kind));
    let groups = match (&report.consumer_groups, &report.share_groups) {
        (Some(_), _) => groups("committing group"),
        (None, Some(_)) => groups("share group"),
        (None, None) => String::new(),
    };
    let consumers = match report.per_group.len() as u64 {
        0 => format!("{groups}{}", units::counted(load.consumers.into(), "consumer")),
        named => {
            let members = units::counted(report.total_consumers(), "consumer");
            format!("{members} in {}", units::counted(named, "named group"))
        }
    };
    let mut parts = vec![
        load.arrivals.label(),
        format!(
            "{} records in {} batches, {}",
            units::bytes(load.record_bytes),
            units::bytes(load.batch_bytes),
            if load.compression == "none" { "uncompressed" } else { &load.compression },
        ),
        load.linger(),
        load.layout(),
        units::counted(load.producers.into(), "producer"),
        consumers,
        brokers(report),
        format!("{}{}", report.durability.displayed(), load.extras()),
    ];

    if report.remote.is_some() {
        let [replicas, in_sync, ..] = report.topic.rows().map(|(name, value)| format!("{name} {value}"));
        parts.extend([replicas, in_sync]);
    } else if let Some(factor) = report.setting("load.replication-factor").filter(|factor| *factor != "-1") {
        parts.push(format!("replication factor {factor}"));
    }
    parts.extend((load.rtt_ms > 0.0).then(|| format!("{} ms added to each round trip", load.rtt_ms)));
    parts.extend(report.compression_ratio.map(|ratio| format!("compression ratio {ratio:.2}")));
    parts.extend(report.broker.cold_jvm.then(|| "JVM not warm".to_owned()));
    let has_kill = report.failover.as_ref().is_some_and(|failover| failover.killed.is_some());
    parts.extend(has_kill.then(|| "one broker killed".to_owned()));
    parts.join(" · ")
}

/// States the number of brokers and of their CPUs, as far as they are known.
fn brokers(report: &RunReport) -> String {
    let remote = report.remote.as_ref().map(|_| report.brokers.len());
    let count = remote.or(report.cluster.as_ref().map(|cluster| cluster.brokers as usize)).unwrap_or(1);

    // A Ringlog broker reports one core for each CPU that it uses.
    let reported = || report.brokers.iter().map(|broker| Some(broker.stages.as_ref()?.cores.len())).sum();
    identity::size(count, report.broker.cpu_count().or_else(reported))
}

/// The line at the top of a page whose results are not final.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Banner {
    /// The results are complete.
    None,
    /// The benchmark is still running. `controls.js` reloads the page until its file is replaced with the final one.
    Running,
    /// Some results are missing, for this reason.
    Incomplete(String),
}

impl Banner {
    /// Names the values of a sweep over `parameter` that failed, if any did.
    pub fn for_failures(parameter: &str, failures: &[FailedValue]) -> Banner {
        if failures.is_empty() {
            Banner::None
        } else {
            Banner::Incomplete(FailedValue::notice(parameter, failures))
        }
    }
}

impl Render for Banner {
    fn render(&self) -> Markup {
        match self {
            Banner::None => Markup::default(),
            Banner::Running => {
                html! { p #running { "Unfinished: this page updates while the benchmark runs." } }
            }
            Banner::Incomplete(reason) => html! { p #incomplete { (shortened(reason, TEXT_SHOWN_MAX)) } },
        }
    }
}

/// Wraps `sections` in an HTML document. Its content security policy forbids all network requests.
pub(crate) fn html(title: &str, sections: &[Markup]) -> String {
    html_within(PAGE_BYTES_MAX, title, sections)
}

/// [`html`] with another size limit.
pub(crate) fn html_within(bytes_max: usize, title: &str, sections: &[Markup]) -> String {
    let out = scripted(title, None, sections, "");
    assert!(out.len() <= bytes_max, "runs, intervals and rows are bounded, so is the page");
    out
}

/// Renders a page whose content security policy allows only the shared controls and `script` to run. `generator` names
/// the command that wrote a page other than a report. The caller must limit the page's size.
pub(crate) fn scripted(
    title: &str,
    generator: Option<&str>,
    sections: &[Markup],
    script: &'static str,
) -> String {
    let hash = BASE64_STANDARD.encode(digest(&SHA256, [SCRIPT, script].concat().as_bytes()));
    let scripts = format!("script-src 'sha256-{hash}'");
    let rest = "default-src 'none'; style-src 'unsafe-inline'; img-src data:";

    // The start of the policy identifies a report's page, which a run may overwrite (see `folder`). Other pages must
    // not match.
    let policy =
        if generator.is_none() { format!("{rest}; {scripts}") } else { format!("{scripts}; {rest}") };

    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                @if let Some(generator) = generator { meta name="generator" content=(generator); }
                meta http-equiv="Content-Security-Policy" content=(policy);
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                link rel="icon" href="data:,";
                title { (title) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                @for section in sections { (section) }
                script { (PreEscaped(SCRIPT)) (PreEscaped(script)) }
            }
        }
    };
    page.0.chars().map(printable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::folder::check_documents;

    #[test]
    fn the_load_line_states_that_a_broker_was_killed() {
        let mut report = report::sample::run(7).document;
        assert!(load_line(&report).contains("killed"));

        report.failover.as_mut().unwrap().killed = None;
        assert!(!load_line(&report).contains("killed"));
    }

    #[test]
    fn the_load_line_states_linger_and_the_known_brokers_and_cpus() {
        let mut report = report::sample::run(7).document;
        (report.load.linger_ms, report.broker.cpus_available) = (0.25, Some(6));
        report.cluster.as_mut().unwrap().brokers = 3;
        let line = load_line(&report);
        assert!(
            line.contains(" · linger 0.25 ms · ") && line.contains(" · 3 brokers on 6 CPUs · "),
            "{line}"
        );

        (report.cluster, report.broker) = (None, report::run::data::BrokerFacts::foreign("b:9092"));
        report.brokers[0].stages = None;
        assert!(load_line(&report).contains(" · 1 broker, CPUs unknown · "));
    }

    #[test]
    fn a_banner_starts_the_page_and_is_plain_text() {
        let page = html("<body>", &[Banner::Incomplete("<b>\u{1}first".to_string()).render()]);
        assert!(page.contains("<body><p id=\"incomplete\">&lt;b&gt;\u{fffd}first</p><script>"));
    }

    #[test]
    fn a_run_may_replace_a_report_page_but_not_an_index() {
        let dir = tempfile::tempdir().unwrap();
        for (page, is_report) in [(html("", &[]), true), (scripted("", Some("index"), &[], ""), false)] {
            std::fs::write(dir.path().join("index.html"), page).unwrap();
            assert_eq!(check_documents(dir.path()).is_ok(), is_report);
        }
    }
}
