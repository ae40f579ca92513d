//! The frame of every page. `live.js` replaces the elements marked `data-live` and draws each `figure`.

use std::collections::BTreeMap;

use serde_json::json;

use super::html::{Html, text};
use super::problems;
use crate::admin::status::cluster::ClusterStatus;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("live.js");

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
    pub(super) summary: Html,
    /// The text in the search box, if the page has one.
    pub(super) search: Option<String>,
    /// Keys of `CHARTS` in `live.js`.
    pub(super) charts: &'static [&'static str],
    /// Current values for the charts, in addition to the brokers' traffic.
    pub(super) gauges: serde_json::Value,
    pub(super) tables: Vec<Html>,
}

impl Page {
    pub(super) fn notice(title: &str, message: &str) -> Page {
        let summary = Html(format!("<p class=\"banner warn\">{}</p>", text(message)));
        Page { title: title.to_owned(), summary, ..Page::default() }
    }

    pub(super) fn render(self, cluster: Option<&ClusterStatus>) -> String {
        let tabs = [OVERVIEW, TOPICS, GROUPS].map(|tab| {
            let current = if self.tab == Some(tab) { " aria-current=\"page\"" } else { "" };
            format!("<a href=\"{}\"{current}>{}</a>", tab.0, tab.1)
        });
        let reports = cluster.iter().flat_map(|cluster| &cluster.reports);
        let traffic: BTreeMap<_, _> = reports.map(|(node, report)| (node.0, &report.traffic)).collect();
        let figure = |chart| Html(format!("<figure data-chart=\"{chart}\"></figure>"));
        let source = cluster
            .map(|cluster| format!(" · cluster {} · served by node {}", cluster.cluster_id, cluster.own.0));
        format!(
            include_str!("page.html"),
            title = text(&self.title),
            style = STYLE,
            script = SCRIPT,
            tabs = tabs.concat(),
            problems = cluster
                .map(|cluster| problems::banner(cluster, self.tab == Some(OVERVIEW)))
                .unwrap_or_default(),
            summary = self.summary,
            sample = text(json!({ "brokers": traffic, "gauges": self.gauges })),
            search = self.search.as_deref().map(search_box).unwrap_or_default(),
            charts = self.charts.iter().map(figure).collect::<Html>(),
            tables = self.tables.into_iter().collect::<Html>(),
            version = crate::VERSION,
            source = text(source.unwrap_or_default()),
        )
    }
}

fn search_box(value: &str) -> Html {
    Html(format!(
        "<form role=\"search\"><input type=\"search\" name=\"q\" value=\"{}\" placeholder=\"Filter by name\" \
         aria-label=\"Filter by name\"><button>Filter</button></form>",
        text(value)
    ))
}
