//! The progress and rate limit of the background scrubber.
//!
//! Progress is stored in the text file `cores/<core>/scrub`, which is replaced atomically, so that a pass resumes
//! after a restart. If the file is invalid, a new pass starts.
//!
//! ```text
//! version: 0
//! pass: 4                                     passes started, including this one
//! began: 1763870400000                        start of this pass, wall clock ms
//! ended: 0                                    end of the last complete pass, or 0
//! checked: 734003200                          bytes verified in this pass
//! damaged: 1                                  corrupt ranges found in this pass
//! at: 5f0c…-…/0 1048576 367001600 1100234     topic/partition, segment, position, expected offset; or `end`
//! ```

use std::fmt::Write as _;

use base::{Instant, Offset, PartitionKey, TopicId, WallMs};

/// The maximum size of a valid `scrub` file.
pub const SCRUB_FILE_BYTES_MAX: usize = 4096;

/// The position at which the scrubber continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScrubPosition {
    /// The partition. If it no longer exists, the scrubber continues with the next one.
    pub key: PartitionKey,
    /// The segment's base offset. If it no longer exists, the scrubber continues with the next segment.
    pub segment: Offset,
    /// The byte position in the segment. It is ignored unless a segment with exactly this base offset still exists.
    pub position: u64,
    /// The expected offset of the batch at that position.
    pub next: Offset,
}

impl ScrubPosition {
    /// Returns the position at the start of a partition.
    #[must_use]
    pub fn start_of(key: PartitionKey) -> ScrubPosition {
        ScrubPosition { key, segment: Offset::ZERO, position: 0, next: Offset::ZERO }
    }
}

/// The progress of one core's scrubber.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Scrub {
    /// The number of passes started.
    pub pass: u64,
    /// When the current pass started.
    pub began: WallMs,
    /// When the last complete pass ended, or 0 if there was none.
    pub ended: WallMs,
    /// Bytes verified in this pass.
    pub checked: u64,
    /// The number of corrupt ranges found in this pass.
    pub damaged: u64,
    /// Where the pass continues, or `None` between passes.
    pub at: Option<ScrubPosition>,
}

impl Scrub {
    /// Returns whether the next pass should start. Passes start at least `interval_ms` apart, but a clock that was
    /// set back does not delay them.
    #[must_use]
    pub fn is_due(&self, now: WallMs, interval_ms: u64) -> bool {
        let since = now.0.saturating_sub(self.began.0);
        self.at.is_none() && (self.pass == 0 || since < 0 || since.unsigned_abs() >= interval_ms)
    }

    /// Starts a new pass at the first partition.
    pub fn begin(&mut self, now: WallMs) {
        let first = PartitionKey { topic: TopicId::ZERO, index: i32::MIN };
        *self = Scrub {
            pass: self.pass + 1,
            began: now,
            ended: self.ended,
            checked: 0,
            damaged: 0,
            at: Some(ScrubPosition::start_of(first)),
        };
    }

    /// Returns the contents of the `scrub` file.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = format!(
            "version: 0\npass: {}\nbegan: {}\nended: {}\nchecked: {}\ndamaged: {}\nat: ",
            self.pass, self.began.0, self.ended.0, self.checked, self.damaged
        );
        // Writing into a String cannot fail.
        let _ = match self.at {
            Some(at) => writeln!(text, "{} {} {} {}", at.key, at.segment, at.position, at.next),
            None => writeln!(text, "end"),
        };
        text
    }

    /// Parses the output of [`Scrub::encode`]. Returns `None` for any other input.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Scrub> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        let mut field = |name: &str| lines.next()?.strip_prefix(name)?.strip_prefix(": ");
        if field("version")? != "0" {
            return None;
        }
        Some(Scrub {
            pass: field("pass")?.parse().ok()?,
            began: WallMs(field("began")?.parse().ok()?),
            ended: WallMs(field("ended")?.parse().ok()?),
            checked: field("checked")?.parse().ok()?,
            damaged: field("damaged")?.parse().ok()?,
            at: match field("at")? {
                "end" => None,
                at => Some(place(at)?),
            },
        })
    }
}

fn place(text: &str) -> Option<ScrubPosition> {
    let mut words = text.split(' ');
    let (topic, index) = words.next()?.rsplit_once('/')?;
    let key = PartitionKey { topic: TopicId(uuid::Uuid::try_parse(topic).ok()?), index: index.parse().ok()? };
    let (segment, position) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let next = words.next()?.parse().ok()?;
    (segment >= 0 && next >= segment).then_some(ScrubPosition {
        key,
        segment: Offset(segment),
        position,
        next: Offset(next),
    })
}

/// A token bucket that limits the scrubber's bytes per second, with bursts of at most one second.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScrubThrottle {
    last: Instant,
    /// The bytes that may be read now. Negative after a read that exceeded the allowance.
    left: i64,
}

impl ScrubThrottle {
    /// Returns whether the scrubber may start a read now, given a limit of `rate` bytes per second.
    pub fn may_go(&mut self, now: Instant, rate: u64) -> bool {
        let rate = i64::try_from(rate).unwrap_or(i64::MAX);
        let passed = i64::try_from(now.since(self.last).as_millis()).unwrap_or(i64::MAX);
        if passed > 0 {
            self.last = now;
            let earned = (i128::from(rate) * i128::from(passed) / 1000).min(i128::from(rate)) as i64;
            self.left = self.left.saturating_add(earned).min(rate);
        }
        self.left > 0
    }

    /// Charges a read of `bytes`.
    pub fn spend(&mut self, bytes: u64) {
        self.left = self.left.saturating_sub(i64::try_from(bytes).unwrap_or(i64::MAX));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn progress_file_round_trips_and_malformed_input_is_rejected() {
        let key = PartitionKey { topic: TopicId(uuid::Uuid::from_u128(9)), index: 3 };
        let at = ScrubPosition { key, segment: Offset(40), position: 8192, next: Offset(77) };
        let mut scrub =
            Scrub { pass: 4, began: WallMs(5), ended: WallMs(4), checked: 6, damaged: 1, at: Some(at) };
        for _ in 0..2 {
            assert_eq!(Scrub::decode(scrub.encode().as_bytes()), Some(scrub));
            scrub.at = None;
        }
        let text = Scrub { at: Some(at), ..scrub }.encode();
        for lie in [text.replace("77", "7"), text.replace("version: 0", "version: 1"), text.replace(' ', "")]
        {
            assert_eq!(Scrub::decode(lie.as_bytes()), None, "{lie}");
        }
        for cut in 0..text.len() - 2 {
            assert_ne!(
                Scrub::decode(&text.as_bytes()[..cut]),
                Some(Scrub { at: Some(at), ..scrub }),
                "{cut}"
            );
        }
    }

    #[test]
    fn passes_start_an_interval_apart_and_never_overlap() {
        let mut scrub = Scrub::default();
        assert!(scrub.is_due(WallMs(0), 1000), "the first is due at once");
        scrub.begin(WallMs(500));
        assert!(!scrub.is_due(WallMs(9_000), 1000), "one is under way");
        scrub.at = None;
        assert!(!scrub.is_due(WallMs(1_499), 1000));
        assert!(scrub.is_due(WallMs(1_500), 1000));
        assert!(scrub.is_due(WallMs(100), 1000), "the clock went back");
    }

    #[test]
    fn throttle_holds_the_rate_and_limits_bursts_to_one_second() {
        let mut pace = ScrubThrottle::default();
        let (mut now, mut read) = (Instant(0), 0_u64);
        for _ in 0..200 {
            now = now.after(Duration::from_millis(50));
            while pace.may_go(now, 1_000_000) {
                pace.spend(120_000);
                read += 120_000;
            }
        }
        assert!((9_800_000..10_200_000).contains(&read), "{read} bytes in 10 s");
        now = now.after(Duration::from_secs(3600));
        let mut burst = 0;
        while pace.may_go(now, 1_000_000) {
            pace.spend(120_000);
            burst += 120_000;
        }
        assert!(burst <= 1_200_000, "{burst}");
    }
}
