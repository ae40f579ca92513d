//! The page for people: what is wrong, what the disk has left, the cluster, topics and groups. It is whole without a script, and asks for
//! itself again every five seconds.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use super::brokers::ClusterView;
use super::health::Health;
use super::state::CoreReport;
use super::topics::TopicStats;
use engine::base::NodeId;
use engine::node::CommitLag;

/// Rows of a table; the metrics have more.
const ROWS_MAX: usize = 100;

/// What the page shows.
pub(super) struct StatusPage<'a> {
    /// What is wrong.
    pub(super) health: &'a Health,
    /// Newest report of each core.
    pub(super) cores: &'a [CoreReport],
    /// The cluster, once core 0 has told it.
    pub(super) cluster: Option<&'a ClusterView>,
    /// Topics by name.
    pub(super) topics: &'a BTreeMap<&'a str, TopicStats>,
    /// Commits of groups.
    pub(super) commits: Vec<&'a CommitLag>,
    /// Now, ms since the epoch.
    pub(super) now_ms: i64,
}

const STYLE: &str = "\
:root{color-scheme:light dark;--line:#8884;--soft:#666;--good:#176639;--bad:#a31515}\
@media(prefers-color-scheme:dark){:root{--soft:#aaa;--good:#6fce97;--bad:#ff9c9c}}\
body{font:16px/1.45 system-ui,sans-serif;max-width:60rem;margin:0 auto;padding:1rem}\
h1{font-size:1.4rem;margin:0}h2{font-size:1.1rem;margin:1.8rem 0 .4rem}\
p{margin:.3rem 0}.soft{color:var(--soft)}.good{color:var(--good)}.bad{color:var(--bad)}\
ul{padding-left:1.2rem}div{overflow-x:auto}table{border-collapse:collapse;width:100%}\
th,td{text-align:right;padding:.3rem .6rem;border-bottom:1px solid var(--line);white-space:nowrap}\
th:first-child,td:first-child{text-align:left;padding-left:0;white-space:normal;overflow-wrap:anywhere}\
th{font-weight:600;color:var(--soft)}a{color:inherit}\
@media(max-width:40rem){table{font-size:.9rem}th,td{padding:.3rem}th{white-space:normal}\
th:first-child,td:first-child{min-width:8rem}th:nth-child(5),td:nth-child(5){display:none}}";

/// The page.
pub(super) fn render(home: &StatusPage<'_>) -> String {
    let mut out = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><meta http-equiv=\"refresh\" content=\"5\">\
         <title>Ringlog</title><style>{STYLE}</style>\n<h1>Ringlog {}</h1>\n",
        crate::VERSION
    );
    let known = home.cluster.filter(|known| known.image.brokers().len() > 1);
    let Health { faults, warnings } = home.health;
    if faults.is_empty() && warnings.is_empty() {
        out.push_str("<p class=\"good\">This broker is healthy.</p>\n");
    } else {
        out.push_str("<ul class=\"bad\">\n");
        for wrong in faults.lines().chain(warnings.lines()) {
            let _ = writeln!(out, "<li>{}", text(wrong));
        }
        out.push_str("</ul>\n");
    }
    disk(&mut out, home);
    if let Some(known) = known {
        cluster(&mut out, known);
    }
    topics(&mut out, home);
    groups(&mut out, home);
    out.push_str(
        "<h2>More</h2>\n<p><a href=\"/metrics\">metrics</a> · <a href=\"/health\">health</a> · \
         <a href=\"/damage\">corruption</a> · <a href=\"/scrub\">scrubber</a> · <a href=\"/clock\">clock</a> · \
         <a href=\"/histograms\">histograms</a></p>\n</html>\n",
    );
    out
}

fn disk(out: &mut String, home: &StatusPage<'_>) {
    let most = |of: fn(&CoreReport) -> u64| home.cores.iter().map(of).max().unwrap_or(0);
    let connections: usize = home.cores.iter().map(|core| core.connections).sum();
    let held: u64 = home.topics.values().map(|topic| topic.sum(|log| log.bytes)).sum();
    let _ = writeln!(
        out,
        "<p class=\"soft\">cores {} · connections {connections} · logs {} · disk {} free (produce requests are rejected below {})</p>",
        home.cores.len(),
        bytes(held),
        bytes(most(|core| core.shard.disk_bytes_free)),
        bytes(most(|core| core.shard.disk_bytes_floor)),
    );
}

fn cluster(out: &mut String, known: &ClusterView) {
    out.push_str("<h2>Cluster</h2>\n");
    if known.leader.is_none() {
        out.push_str(
            "<p class=\"bad\">No active controller is reachable, so this information may be out of date.</p>\n",
        );
    }
    table(out, &["broker", "role", "leaders", "replicas", "leaders per core"]);
    for broker in known.rows() {
        let by_core = broker.leads.iter().map(usize::to_string).collect::<Vec<_>>().join(" ");
        let leads: usize = broker.leads.iter().sum();
        row(out, &broker.name, &[&broker.role, &leads, &broker.replicas, &by_core]);
    }
    out.push_str("</table></div>\n");
    let unwell = known.unwell();
    if unwell.is_empty() {
        out.push_str("<p class=\"good\">No partitions are offline or under-replicated.</p>\n");
        return;
    }
    let _ = writeln!(out, "<p class=\"bad\">Offline or under-replicated partitions: {}</p>", unwell.len());
    table(out, &["partition", "leader", "replicas", "ISR"]);
    let list = |nodes: &[NodeId]| nodes.iter().map(|node| node.0.to_string()).collect::<Vec<_>>().join(",");
    for (topic, index, partition) in unwell.into_iter().take(ROWS_MAX) {
        let leader = partition.leader.map_or("none".to_owned(), |node| node.0.to_string());
        row(out, &format!("{topic}/{index}"), &[&leader, &list(&partition.replicas), &list(&partition.isr)]);
    }
    out.push_str("</table></div>\n");
}

fn topics(out: &mut String, home: &StatusPage<'_>) {
    out.push_str("<h2>Topics</h2>\n");
    if home.topics.is_empty() {
        out.push_str("<p class=\"soft\">No topics.</p>\n");
        return;
    }
    table(out, &["topic", "partitions", "records", "size", "appended since startup"]);
    for (name, topic) in home.topics.iter().take(ROWS_MAX) {
        // Of a compacted topic this counts the gaps too.
        let records = topic.sum(|log| log.end.0.saturating_sub(log.start.0).max(0).unsigned_abs());
        let taken = topic.sum(|log| log.bytes_in);
        row(out, name, &[&topic.logs.len(), &records, &bytes(topic.sum(|log| log.bytes)), &bytes(taken)]);
    }
    end(out, home.topics.len());
}

fn groups(out: &mut String, home: &StatusPage<'_>) {
    let mut groups: BTreeMap<&str, (usize, i64, Option<i64>)> = BTreeMap::new();
    for commit in &home.commits {
        let (partitions, lag, since) = groups.entry(&commit.group).or_default();
        *partitions += 1;
        *lag += commit.lag.unwrap_or(0);
        *since = [*since, commit.first_unread_ms].into_iter().flatten().min();
    }
    out.push_str("<h2>Consumer groups</h2>\n");
    if groups.is_empty() {
        out.push_str("<p class=\"soft\">No group has committed offsets.</p>\n");
        return;
    }
    table(out, &["group", "partitions", "lag (records)", "lag (seconds)"]);
    for (name, (partitions, lag, since)) in groups.iter().take(ROWS_MAX) {
        let seconds = match (lag, since) {
            (0, _) => "0".to_owned(),
            (_, Some(since)) => (home.now_ms.saturating_sub(*since).max(0) / 1000).to_string(),
            (_, None) => "?".to_owned(),
        };
        row(out, name, &[partitions, lag, &seconds]);
    }
    end(out, groups.len());
}

fn table(out: &mut String, heads: &[&str]) {
    out.push_str("<div><table><tr>");
    for head in heads {
        let _ = write!(out, "<th>{head}");
    }
    out.push('\n');
}

fn row(out: &mut String, name: &str, cells: &[&dyn Display]) {
    let _ = write!(out, "<tr><td>{}", text(name));
    for cell in cells {
        let _ = write!(out, "<td>{cell}");
    }
    out.push('\n');
}

fn end(out: &mut String, rows: usize) {
    out.push_str("</table></div>\n");
    if rows > ROWS_MAX {
        let _ = writeln!(out, "<p class=\"soft\">{} more are not shown; see /metrics.</p>", rows - ROWS_MAX);
    }
}

/// Words of users as text, never as markup.
fn text(words: &str) -> String {
    words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// A size as people say it: 10^3 a step.
fn bytes(n: u64) -> String {
    const UNITS: [&str; 6] = ["B", "kB", "MB", "GB", "TB", "PB"];
    let mut value = n as f64;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    let digits = usize::from(unit > 0 && value < 9.95);
    format!("{value:.digits$} {}", UNITS[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(faults: &str, commits: &[CommitLag]) -> String {
        let topics = BTreeMap::from([("a<b>", TopicStats::default())]);
        let health = Health { faults: faults.to_owned(), warnings: String::new() };
        render(&StatusPage {
            health: &health,
            cores: &[],
            cluster: None,
            topics: &topics,
            commits: commits.iter().collect(),
            now_ms: 9_000,
        })
    }

    #[test]
    fn names_of_users_stay_text() {
        let commit = CommitLag {
            group: "<script>".to_owned(),
            topic: "t".to_owned(),
            partition: 0,
            committed: 1,
            lag: Some(4),
            first_unread_ms: Some(2_000),
        };
        let page = page("the disk of \"x\" is gone\n", &[commit]);
        assert!(page.contains("<td>a&lt;b&gt;") && !page.contains("<script>"), "{page}");
        assert!(page.contains("<li>the disk of &quot;x&quot; is gone"), "{page}");
        assert!(page.contains("<td>&lt;script&gt;<td>1<td>4<td>7\n"), "{page}");
    }

    #[test]
    fn sizes_are_said_in_steps_of_a_thousand() {
        for (n, said) in
            [(0, "0 B"), (999, "999 B"), (1_500, "1.5 kB"), (999_999, "1.0 MB"), (25_000_000_000, "25 GB")]
        {
            assert_eq!(bytes(n), said);
        }
    }
}
