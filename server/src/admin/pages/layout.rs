//! The frame of every page. `live.js` replaces the elements marked `data-live` and draws each `figure`.

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::json;

use super::problems;
use crate::admin::status::cluster::ClusterStatus;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("live.js");
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E\
    %3Ccircle cx='8' cy='8' r='6' fill='none' stroke='%230067a8' stroke-width='3'/%3E%3C/svg%3E";

/// The links of the footer, and their labels.
const NODE_LINKS: [(&str, &str); 6] = [
    ("metrics", "Metrics"),
    ("health", "Health"),
    ("damage", "Corruption"),
    ("scrub", "Scrubber"),
    ("clock", "Clock"),
    ("histograms", "Histograms"),
];

/// A link of the main navigation, and its label.
pub(super) type Tab = (&'static str, &'static str);
pub(super) const OVERVIEW: Tab = ("./", "Overview");
pub(super) const TOPICS: Tab = ("topics", "Topics");
pub(super) const GROUPS: Tab = ("groups", "Groups");

#[derive(Default)]
pub(super) struct Page {
    pub(super) tab: Option<Tab>,
    pub(super) title: String,
    /// The content above the charts.
    pub(super) summary: Markup,
    /// The text in the search box, if the page has one.
    pub(super) search: Option<String>,
    /// Keys of `CHARTS` in `live.js`.
    pub(super) charts: &'static [&'static str],
    /// Current values for the charts, in addition to the brokers' traffic.
    pub(super) gauges: serde_json::Value,
    pub(super) tables: Vec<Markup>,
}

impl Page {
    pub(super) fn notice(title: &str, message: &str) -> Page {
        let summary = html! { p.banner.warn { (message) } };
        Page { title: title.to_owned(), summary, ..Page::default() }
    }

    pub(super) fn render(self, cluster: Option<&ClusterStatus>) -> String {
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) " · Ringlog" }
                    link rel="icon" href=(ICON);
                    noscript { meta http-equiv="refresh" content="5"; }
                    style { (PreEscaped(STYLE)) }
                }
                body {
                    (header(self.tab))
                    main { (self.content(cluster)) }
                    (footer(cluster))
                    script { (PreEscaped(SCRIPT)) }
                }
            }
        };
        page.into_string()
    }

    fn content(&self, cluster: Option<&ClusterStatus>) -> Markup {
        let reports = cluster.iter().flat_map(|cluster| &cluster.reports);
        let traffic: BTreeMap<_, _> = reports.map(|(node, report)| (node.0, &report.traffic)).collect();
        let sample = json!({ "brokers": traffic, "gauges": self.gauges });

        html! {
            p #stale .banner.bad role="alert" hidden {}
            div #summary data-live data-sample=(sample) {
                h1 { (self.title) }
                @if let Some(cluster) = cluster { (problems::banner(cluster, self.tab == Some(OVERVIEW))) }
                (self.summary)
            }
            @if let Some(search) = &self.search { (search_box(search)) }
            div.charts {
                @for chart in self.charts { figure data-chart=(chart) {} }
            }
            div #tables data-live {
                @for table in &self.tables { (table) }
            }
        }
    }
}

fn header(current: Option<Tab>) -> Markup {
    html! {
        header.top {
            div {
                a.brand href="./" { "Ringlog" }
                nav {
                    @for tab @ (link, label) in [OVERVIEW, TOPICS, GROUPS] {
                        a href=(link) aria-current=[(current == Some(tab)).then_some("page")] { (label) }
                    }
                }
                button #pause hidden { "Pause" }
            }
        }
    }
}

fn search_box(value: &str) -> Markup {
    html! {
        form role="search" {
            input type="search" name="q" value=(value) placeholder="Filter by name"
                aria-label="Filter by name";
            button { "Filter" }
        }
    }
}

fn footer(cluster: Option<&ClusterStatus>) -> Markup {
    html! {
        footer {
            p {
                "Ringlog " (crate::VERSION)
                @if let Some(cluster) = cluster {
                    " · cluster " (cluster.cluster_id) " · served by node " (cluster.own.0)
                }
            }
            nav {
                "This node:"
                @for (link, label) in NODE_LINKS { " " a href=(link) { (label) } }
            }
        }
    }
}
