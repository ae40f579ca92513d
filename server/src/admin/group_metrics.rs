//! Group lag as Prometheus text. The totals by topic include partitions that the series limit omits.

use std::fmt::Write;

use coordinator::group::GroupActivity;
use engine::node::limits::{GROUP_SERIES_BYTES_MAX, GROUP_SERIES_MAX};
use engine::node::{CommitLag, GroupLag, TopicLag};
use engine::telemetry::escape_label;

use super::core_metrics::family;

/// Renders the lag metrics. `now_ms` is the Unix time.
pub(super) fn render<'a>(out: &mut String, cores: impl Iterator<Item = &'a GroupLag> + Clone, now_ms: i64) {
    let mut topics: Vec<&TopicLag> = cores.clone().flat_map(|lag| &lag.topics).collect();
    // Sort by activity and name, so that every scrape over the series limit omits the same groups, namely the least
    // active.
    topics.sort_unstable_by_key(|lag| (lag.activity, &lag.group, &lag.topic));

    let all_commits = topics.iter().flat_map(|&lag| lag.commits.iter().map(move |commit| (lag, commit)));
    let commits: Vec<(String, &CommitLag)> = within_limits(all_commits.clone())
        .map(|(labels, commit)| (format!("{labels},partition=\"{}\"", commit.partition), commit))
        .collect();
    gauge(
        out,
        "group_committed_offset",
        "Committed offset, or start offset of a share group.",
        &commits,
        |c| Some(c.committed),
    );
    gauge(
        out,
        "group_lag",
        "Consumer lag: unfinished records from the group's committed offset.",
        &commits,
        |c| c.lag,
    );
    let doc = "Age of the batch at the group's committed offset. 0 if there is no lag, absent if unknown.";
    gauge(out, "group_lag_seconds", doc, &commits, |c| c.age_ms(now_ms).map(seconds));

    let totals: Vec<(String, &TopicLag)> = within_limits(topics.iter().map(|&lag| (lag, lag))).collect();
    let doc = "Consumer lag over all partitions of the topic, including those beyond the series limit.";
    gauge(out, "group_topic_lag", doc, &totals, |lag| {
        (lag.unknown() < lag.commits.len()).then(|| lag.total())
    });
    let doc = "Greatest known age of an unread batch in any partition of the topic.";
    gauge(out, "group_topic_lag_seconds", doc, &totals, |lag| lag.age_ms(now_ms).map(seconds));
    let doc = "Partitions missing from the group's lag because no in-sync replica could be queried.";
    gauge(out, "group_lag_unknown_partitions", doc, &totals, |lag| Some(lag.unknown()));

    let live = topics[totals.len()..].iter().filter(|lag| lag.activity == GroupActivity::HasMembers);
    let live_left_out: u64 =
        live.map(|lag| lag.commits.len() as u64).chain(cores.clone().map(|lag| lag.omitted_live)).sum();
    let doc = "Committed offsets of groups with members that are missing from the lag totals.";
    family(out, "group_live_offsets_left_out", "gauge", doc);
    let _ = writeln!(out, "ringlog_group_live_offsets_left_out{{}} {live_left_out}");

    let left_out = cores.map(|lag| lag.omitted).sum::<u64>() + (all_commits.count() - commits.len()) as u64;
    family(out, "group_series_left_out", "gauge", "Committed offsets omitted because of the series limit.");
    let _ = writeln!(out, "ringlog_group_series_left_out{{}} {left_out}");
}

/// Takes as many series as the limits allow, and gives each its group and topic labels.
fn within_limits<'a, T>(
    series: impl Iterator<Item = (&'a TopicLag, T)>,
) -> impl Iterator<Item = (String, T)> {
    let mut bytes = 0;
    series.take(GROUP_SERIES_MAX).map_while(move |(lag, item)| {
        bytes += lag.group.len() + lag.topic.len();
        let labels = format!("group=\"{}\",topic=\"{}\"", escape_label(&lag.group), escape_label(&lag.topic));
        (bytes <= GROUP_SERIES_BYTES_MAX).then_some((labels, item))
    })
}

fn gauge<T, V: std::fmt::Display>(
    out: &mut String,
    name: &str,
    doc: &str,
    series: &[(String, T)],
    value: impl Fn(&T) -> Option<V>,
) {
    family(out, name, "gauge", doc);
    for (labels, item) in series {
        if let Some(value) = value(item) {
            let _ = writeln!(out, "ringlog_{name}{{{labels}}} {value}");
        }
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(group: &str, lags: &[(Option<i64>, Option<i64>)], omitted: u64) -> String {
        let commit = |(partition, &(lag, first_unread_ms))| CommitLag {
            partition,
            committed: 7,
            share_state: None,
            lag,
            first_unread_ms,
        };
        let commits = (0..).zip(lags).map(commit).collect();
        let topics = vec![TopicLag {
            group: group.to_owned(),
            activity: GroupActivity::Idle,
            topic: "t".to_owned(),
            commits,
        }];
        let mut out = String::new();
        render(&mut out, [&GroupLag { topics, omitted, omitted_live: 0 }].into_iter(), 10_000);
        out
    }

    fn values<'a>(page: &'a str, name: &str) -> Vec<&'a str> {
        let samples = page.lines().filter(|line| line.starts_with(&format!("ringlog_{name}{{")));
        samples.filter_map(|line| line.rsplit(' ').next()).collect()
    }

    #[test]
    fn unknown_lag_and_age_are_absent_instead_of_zero() {
        let mixed = page("g", &[(Some(0), None), (Some(3), Some(8_500)), (Some(4), None), (None, None)], 0);
        assert!(mixed.contains("ringlog_group_lag{group=\"g\",topic=\"t\",partition=\"1\"} 3\n"), "{mixed}");
        assert_eq!(values(&mixed, "group_committed_offset"), ["7"; 4]);
        assert_eq!(values(&mixed, "group_lag"), ["0", "3", "4"]);
        assert_eq!(values(&mixed, "group_lag_seconds"), ["0", "1.5"]);
        assert_eq!(values(&mixed, "group_topic_lag"), ["7"]);
        assert_eq!(values(&mixed, "group_topic_lag_seconds"), ["1.5"]);
        assert_eq!(values(&mixed, "group_lag_unknown_partitions"), ["1"]);
        assert!(values(&page("g", &[(None, None)], 0), "group_topic_lag").is_empty());
        let ageless = page("g", &[(Some(0), None), (Some(4), None)], 0);
        assert!(values(&ageless, "group_topic_lag_seconds").is_empty());
    }

    #[test]
    fn abandoned_groups_do_not_push_a_live_group_past_the_series_limit() {
        let commit =
            CommitLag { partition: 0, committed: 7, share_state: None, lag: Some(3), first_unread_ms: None };
        let lag = |group, activity| TopicLag {
            group,
            activity,
            topic: "t".to_owned(),
            commits: vec![commit.clone()],
        };
        for (others, series, left_out) in [(GroupActivity::Idle, 4, "0"), (GroupActivity::HasMembers, 0, "1")]
        {
            let mut topics: Vec<_> = (0..GROUP_SERIES_MAX).map(|n| lag(format!("app-{n}"), others)).collect();
            topics.push(lag("live".to_owned(), GroupActivity::HasMembers));
            let mut page = String::new();
            render(&mut page, [&GroupLag { topics, ..GroupLag::default() }].into_iter(), 0);
            assert_eq!(page.matches("group=\"live\"").count(), series);
            assert_eq!(values(&page, "group_live_offsets_left_out"), [left_out]);
        }
    }

    #[test]
    fn group_names_are_escaped() {
        let page = page("a\"b\\c\nd", &[(Some(1), None)], 0);
        assert!(page.contains("group=\"a\\\"b\\\\c\\nd\""), "{page}");
    }

    #[test]
    fn the_total_includes_partitions_beyond_the_series_limit() {
        let page = page("g", &vec![(Some(1), None); GROUP_SERIES_MAX + 3], 4);
        assert_eq!(values(&page, "group_lag").len(), GROUP_SERIES_MAX);
        assert_eq!(values(&page, "group_series_left_out"), ["7"]);
        assert_eq!(values(&page, "group_topic_lag"), [(GROUP_SERIES_MAX + 3).to_string()]);
    }
}
