//! Parses and resolves the offset at which consumption starts.

use std::str::FromStr;

use client::ClientError;
use client::metadata::NamedPartition;
use commands::cluster::Cluster;
use commands::offsets::Offsets;
use commands::time_args::{TimeAgoArg, TimestampArg};
use wire::list_offsets::{EARLIEST, LATEST};

use super::Isolation;
use super::reader::{Cursor, ReadProgress, Reader};

/// The starting position in each partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StartOffset {
    Start,
    End,
    At(i64),
    /// This many offsets after the log start.
    After(i64),
    /// This many offsets before the log end.
    Last(i64),
    Time(TimestampArg),
    Ago(TimeAgoArg),
}

impl FromStr for StartOffset {
    type Err = String;

    fn from_str(text: &str) -> Result<StartOffset, String> {
        let number =
            |digits: &str| digits.parse::<i64>().ok().filter(|n| *n >= 0 && !digits.starts_with('+'));
        // kcat prefixes a start timestamp with `s`.
        let text = text.strip_prefix('s').filter(|time| time.starts_with('@')).unwrap_or(text);
        let from = match text {
            "start" | "beginning" | "earliest" => Some(StartOffset::Start),
            "end" | "latest" => Some(StartOffset::End),
            _ => match text.split_at_checked(1) {
                Some(("-", last)) => number(last).map(StartOffset::Last),
                Some(("+", after)) => number(after).map(StartOffset::After),
                Some(("@", time)) => match time.strip_prefix('-') {
                    Some(ago) => Some(StartOffset::Ago(ago.parse()?)),
                    None => Some(StartOffset::Time(time.parse()?)),
                },
                _ => number(text).map(StartOffset::At),
            },
        };
        from.ok_or_else(|| format!("{text:?} is not start, end, an offset, +N, -N, @TIME or @-DURATION"))
    }
}

/// Resolves each partition's starting offset. An out-of-range offset is clamped with a note on standard error, so
/// that one partition does not prevent reading the others.
pub(super) fn place(
    cluster: &mut Cluster,
    reader: &Reader<'_>,
    places: Vec<NamedPartition>,
    begin: StartOffset,
) -> Result<Vec<Cursor>, ClientError> {
    if places.is_empty() {
        return Ok(Vec::new());
    }

    let topics = &reader.topics;
    cluster.isolation_level = Isolation::Uncommitted.code();
    let starts = cluster.offsets(topics, &places, EARLIEST)?;
    let ends = cluster.offsets(topics, &places, LATEST)?;
    let since = match begin {
        StartOffset::Time(moment) => Some(moment.0),
        StartOffset::Ago(stretch) => Some(stretch.before_now()),
        _ => None,
    };
    let timed = since.map(|ms| cluster.offsets(topics, &places, ms)).transpose()?.unwrap_or_default();

    // Starting at the high watermark would skip the records of open transactions that commit later.
    cluster.isolation_level = reader.isolation().code();
    let is_from_end = matches!(begin, StartOffset::End | StartOffset::Last(_));
    let visible_ends =
        if is_from_end { cluster.offsets(topics, &places, LATEST)? } else { Offsets::default() };

    let mut cursors = Vec::with_capacity(places.len());
    for place in places {
        let (start, end) = (starts.of(&place)?, ends.of(&place)?);
        let wanted = match begin {
            StartOffset::Start => start,
            StartOffset::End => visible_ends.of(&place)?.clamp(start, end),
            StartOffset::At(offset) => offset,
            StartOffset::After(n) => start.saturating_add(n).min(end),
            StartOffset::Last(n) => visible_ends.of(&place)?.saturating_sub(n).clamp(start, end),
            // If no record is at or after that time, start at the end.
            StartOffset::Time(_) | StartOffset::Ago(_) => {
                Some(timed.of(&place)?).filter(|offset| *offset >= 0).unwrap_or(end)
            }
        };
        let next = wanted.clamp(start, end);
        if next != wanted {
            eprintln!(
                "requested offset is out of range for {}/{} ({start} to {end}); starting at {next}",
                place.0, place.1
            );
        }
        cursors.push(Cursor {
            place,
            leader: -1,
            next,
            end,
            committed: next,
            is_behind_transaction: false,
            progress: ReadProgress::Reading,
        });
    }
    Ok(cursors)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn parses_start_offsets() {
        let cases = [
            ("start", StartOffset::Start),
            ("end", StartOffset::End),
            ("17", StartOffset::At(17)),
            ("+2", StartOffset::After(2)),
            ("-5", StartOffset::Last(5)),
            ("@1700000000000", StartOffset::Time(TimestampArg(1_700_000_000_000))),
            ("s@1700000000000", StartOffset::Time(TimestampArg(1_700_000_000_000))),
            ("@1700000000", StartOffset::Time(TimestampArg(1_700_000_000_000))),
            ("@1970-01-02", StartOffset::Time(TimestampArg(86_400_000))),
            ("@-2h", StartOffset::Ago(TimeAgoArg(Duration::from_secs(7_200)))),
        ];
        for (text, from) in cases {
            assert_eq!(text.parse(), Ok(from), "{text}");
        }
        for bad in ["", "middle", "--5", "@", "1.5", "+", "++1", "@-soon", "@20261122"] {
            assert!(bad.parse::<StartOffset>().is_err(), "{bad}");
        }
    }
}
