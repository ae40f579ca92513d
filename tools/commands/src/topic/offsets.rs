//! `ringlog topic offsets`, which shows each partition's earliest offset, latest offset or offset at a given time,
//! like `kafka-get-offsets`.

use std::str::FromStr;

use clap::Args;
use client::metadata::NamedPartition;
use serde_json::json;
use wire::list_offsets::{EARLIEST, LATEST, MAX_TIMESTAMP};

use crate::cluster::Cluster;
use crate::names::Topics;
use crate::output::{OutputFormat, print_json};
use crate::table::table;
use crate::time_args::{TimeAgoArg, TimestampArg};

/// The arguments of `ringlog topic offsets`.
#[derive(Args, Clone, Debug)]
pub(super) struct OffsetsArgs {
    #[command(flatten)]
    topics: Topics,
    /// Offset to look up: end, start, newest (the record with the largest timestamp), or the first record at or after a
    /// time such as 2026-11-22T07:12:30 or -1h
    #[arg(
        long,
        visible_alias = "time",
        default_value = "end",
        value_name = "WHEN",
        allow_hyphen_values = true
    )]
    at: OffsetQuery,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OffsetQuery {
    /// One of the special timestamps in [`wire::list_offsets`].
    Mark(i64),
    Time(TimestampArg),
    Ago(TimeAgoArg),
}

impl FromStr for OffsetQuery {
    type Err = String;

    fn from_str(text: &str) -> Result<OffsetQuery, String> {
        Ok(match text {
            // `kafka-get-offsets` uses the numeric forms.
            "end" | "latest" | "-1" => OffsetQuery::Mark(LATEST),
            "start" | "beginning" | "earliest" | "-2" => OffsetQuery::Mark(EARLIEST),
            "newest" | "max-timestamp" | "-3" => OffsetQuery::Mark(MAX_TIMESTAMP),
            _ => match text.trim_start_matches('@').strip_prefix('-') {
                Some(ago) => OffsetQuery::Ago(ago.parse()?),
                None => OffsetQuery::Time(text.trim_start_matches('@').parse()?),
            },
        })
    }
}

/// Runs `ringlog topic offsets`.
pub(super) fn run(cluster: &mut Cluster, args: &OffsetsArgs, look: OutputFormat) -> anyhow::Result<()> {
    let names = args.topics.resolve(cluster)?;
    let topics = cluster.existing(&names)?;
    let places: Vec<NamedPartition> = topics.iter().flat_map(|t| t.places().collect::<Vec<_>>()).collect();
    let timestamp = match args.at {
        OffsetQuery::Mark(mark) => mark,
        OffsetQuery::Time(moment) => {
            moment.tell_if_unlikely();
            moment.0
        }
        OffsetQuery::Ago(stretch) => stretch.before_now(),
    };
    let told = cluster.offsets(&topics, &places, timestamp)?;
    let mut found = Vec::with_capacity(places.len());
    for place in places {
        // An offset of -1 means that no record is at or after that time.
        let offset = Some(told.of(&place)?).filter(|offset| *offset >= 0);
        found.push((place, offset));
    }
    if look.is_json() {
        let one = |((topic, partition), offset): &(NamedPartition, Option<i64>)| json!({"topic": topic, "partition": partition, "offset": offset});
        print_json([("offsets", found.iter().map(one).collect::<Vec<_>>().into())]);
    } else {
        let row = |((topic, partition), offset): &(NamedPartition, Option<i64>)| {
            vec![topic.clone(), partition.to_string(), offset.map_or("-".to_owned(), |n| n.to_string())]
        };
        let rows: Vec<_> = found.iter().map(row).collect();
        print!("{}", table(&["TOPIC", "PARTITION", "OFFSET"], &rows));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn parses_keywords_numbers_timestamps_and_durations() {
        let cases = [
            ("end", OffsetQuery::Mark(LATEST)),
            ("-1", OffsetQuery::Mark(LATEST)),
            ("earliest", OffsetQuery::Mark(EARLIEST)),
            ("max-timestamp", OffsetQuery::Mark(MAX_TIMESTAMP)),
            ("1700000000", OffsetQuery::Time(TimestampArg(1_700_000_000_000))),
            ("@1970-01-02", OffsetQuery::Time(TimestampArg(86_400_000))),
            ("-1h", OffsetQuery::Ago(TimeAgoArg(Duration::from_secs(3_600)))),
        ];
        for (text, when) in cases {
            assert_eq!(text.parse(), Ok(when), "{text}");
        }
        assert!("noon".parse::<OffsetQuery>().is_err() && "-".parse::<OffsetQuery>().is_err());
    }
}
