//! The lines on consumer groups, share groups and named topics in a run's summary.

use report::RunReport;
use report::latency::figures::Percentiles;
use report::traffic::groups::share_sentence;
use report::traffic::tail::ConsumerLag;
use text::units;

use crate::lines::line;

/// The most groups, and the most topics, that the summary lists. The page lists all.
const LISTED_MAX: usize = 8;

/// Appends a row for each named group and topic. Without named groups, appends the results of share groups, and those
/// of consumer groups if something interrupted them.
pub(crate) fn summary(out: &mut String, document: &RunReport) {
    named_rows(out, document);
    if !document.per_group.is_empty() {
        return;
    }

    if let Some(groups) = &document.consumer_groups
        && (groups.commit_errors > 0 || groups.rebalance_pauses > 0)
    {
        line(out, &format!("groups: {}", groups.sentence()));
    }
    if let Some(stats) = &document.share_groups {
        line(out, &format!("queue: {}", share_sentence(stats)));
    }
}

fn named_rows(out: &mut String, document: &RunReport) {
    let groups = document.per_group.iter().map(|group| {
        let figures = cells(None, group.end_to_end_us, group.lag.as_ref(), Some(group.rebalance_s));
        (format!("group {}", group.name), figures)
    });
    let topics = document.per_topic.iter().map(|topic| {
        let figures =
            cells(topic.produce.response_us, topic.end_to_end_us, topic.lag.as_ref(), topic.rebalance_s);
        (format!("topic {}", topic.name), figures)
    });
    let rows: Vec<_> = groups.take(LISTED_MAX).chain(topics.take(LISTED_MAX)).collect();
    let Some(width) = rows.iter().map(|(name, _)| name.len()).max() else { return };

    let omitted = document.per_group.len() + document.per_topic.len() - rows.len();
    let headings = ["produce_p99", "end_to_end_p99", "lag", "rebalance_time"].map(String::from);
    for (name, [produce, end_to_end, lag, rebalances]) in [(String::new(), headings)].into_iter().chain(rows)
    {
        line(out, &format!("{name:width$}{produce:>13}{end_to_end:>16}{lag:>12}{rebalances:>16}"));
    }
    if omitted > 0 {
        line(out, &format!("{omitted} more on the page"));
    }
    for note in [document.totals_note(), document.calculated_note()].into_iter().flatten() {
        line(out, &note);
    }
}

fn cells(
    produce: Option<Percentiles>,
    end_to_end: Option<Percentiles>,
    lag: Option<&ConsumerLag>,
    rebalance_s: Option<f64>,
) -> [String; 4] {
    let p99 = |latency: Option<Percentiles>| Some(units::with_unit(latency?.p99?, "us"));
    let lag = lag.map(|lag| units::grouped(lag.max_records));
    let rebalances = rebalance_s.map(|seconds| format!("{} s", units::significant_trimmed(seconds)));
    [p99(produce), p99(end_to_end), lag, rebalances].map(|cell| cell.unwrap_or_else(|| "-".to_string()))
}

#[cfg(test)]
mod tests {
    use report::sample::{self, distributed::with_named_rows};

    use super::*;

    #[test]
    fn each_named_group_and_topic_has_a_row_and_left_out_groups_are_named() {
        let mut out = String::new();
        summary(&mut out, &with_named_rows(sample::run(7)).document);

        let lines: Vec<&str> = out.lines().map(str::trim).collect();
        assert!(lines[1].starts_with("group analytics") && lines[1].ends_with("2.5 s"), "{out}");
        assert!(lines[2].starts_with("group payments") && lines[3].starts_with("topic orders"), "{out}");
        assert!(lines[4].ends_with("leave out analytics"), "{out}");
        assert!(lines[5].ends_with("not measured: analytics (75.0 % of samples)"), "{out}");
    }
}
