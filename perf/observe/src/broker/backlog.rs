//! Reads a broker's journal backlog from its metrics, and estimates when it reaches its limit.

use std::collections::HashMap;
use std::time::Instant;

use client::admin;
use report::RunReport;
use report::broker::backlog::{JournalBacklog, RECENT_PARTS};
use text::units;

/// By default, a broker limits its backlog to this multiple of the free space, and to [`FILES_MAX`] journal files
/// per log directory.
const FREE_SPACE_FACTOR: f64 = 4.0;
const FILES_MAX: f64 = 16_384.0;
const DEFAULT_FILE_BYTES: i64 = 64 << 20;

/// The broker settings that limit the backlog; `None` for a default.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct BacklogSettings {
    limit_bytes: Option<i64>,
    file_bytes: Option<i64>,
}

impl BacklogSettings {
    pub(super) fn parse(settings: &HashMap<String, String>) -> Self {
        let number = |name: &str| settings.get(name)?.parse().ok();
        Self { limit_bytes: number("journal.backlog_bytes"), file_bytes: number("journal.file_bytes") }
    }
}

/// One broker's backlog metrics at one moment.
#[derive(Debug, Clone)]
pub(super) struct BacklogReading {
    at: Instant,
    bytes_by_core: Vec<f64>,
    free_bytes_by_dir: Vec<f64>,
    limit_hits: f64,
    /// The time and size of each later reading that exceeded all readings before it.
    later_peaks: Vec<(Instant, f64)>,
}

impl BacklogReading {
    /// Parses the body of `/metrics`; `None` for a version without a backlog.
    pub(super) fn parse(page: &str) -> Option<Self> {
        let values = |wanted: &str| -> Vec<f64> {
            admin::samples(page).filter(|(name, ..)| *name == wanted).map(|(.., value)| value).collect()
        };
        let reading = Self {
            at: Instant::now(),
            bytes_by_core: values("ringlog_backlog_bytes"),
            free_bytes_by_dir: values("ringlog_log_dir_free_bytes"),
            limit_hits: values("ringlog_backlog_limit_hits_total").iter().sum(),
            later_peaks: Vec::new(),
        };
        (!reading.bytes_by_core.is_empty()).then_some(reading)
    }

    fn bytes(&self) -> f64 {
        self.bytes_by_core.iter().sum()
    }

    /// Remembers a later reading of the same broker if it is the highest so far.
    pub(super) fn record_peak(&mut self, later: &Self) {
        if later.bytes() > self.peak_until(later.at) {
            self.later_peaks.push((later.at, later.bytes()));
        }
    }

    fn peak_until(&self, end: Instant) -> f64 {
        self.later_peaks.iter().rfind(|(at, _)| *at <= end).map_or(self.bytes(), |(_, bytes)| *bytes)
    }

    /// The change since an earlier reading of the same broker.
    pub(super) fn since(&self, start: &Self, settings: BacklogSettings) -> JournalBacklog {
        let elapsed_s = (self.at - start.at).as_secs_f64();

        // Peaks are compared, because retention makes a steady backlog rise and fall.
        let earlier_peak = start.peak_until(self.at - (self.at - start.at) / RECENT_PARTS);
        let peak = start.peak_until(self.at).max(self.bytes());

        JournalBacklog {
            recent_growth_bytes: Some((peak - earlier_peak) as u64),
            start_bytes: start.bytes() as u64,
            end_bytes: self.bytes() as u64,
            limit_reached: self.limit_hits > start.limit_hits,
            limit_in_s: self
                .periods_to_limit(start, settings)
                .map(|periods| (periods * elapsed_s).round() as u64),
        }
    }

    /// How often the growth since `start` can repeat until the first core reaches its share of the limit, or the
    /// disk is full. It is an upper bound, because it assumes that only the backlog consumes the free space.
    fn periods_to_limit(&self, start: &Self, settings: BacklogSettings) -> Option<f64> {
        let total_growth = self.bytes() - start.bytes();
        if total_growth <= 0.0 || self.free_bytes_by_dir.is_empty() {
            return None;
        }
        let (cores, dirs) = (self.bytes_by_core.len() as f64, self.free_bytes_by_dir.len() as f64);
        let free: f64 = self.free_bytes_by_dir.iter().sum();
        let growing =
            self.bytes_by_core.iter().zip(&start.bytes_by_core).filter(|(now, before)| now > before);
        let periods = growing.map(|(now, before)| {
            // Scale up to the whole broker, because each core has an equal share of every limit.
            let (bytes, growth) = (now * cores, (now - before) * cores);
            match settings.limit_bytes {
                Some(..0) => f64::INFINITY,
                Some(limit) => (limit as f64 - bytes) / growth,
                None => {
                    let files = FILES_MAX * dirs * settings.file_bytes.unwrap_or(DEFAULT_FILE_BYTES) as f64;
                    let by_space =
                        (FREE_SPACE_FACTOR * free - bytes) / (growth + FREE_SPACE_FACTOR * total_growth);
                    by_space.min((files - bytes) / growth)
                }
            }
        });
        Some(periods.fold(free / total_growth, f64::min).max(0.0))
    }
}

/// Returns a note if the backlog of a Ringlog broker is unknown, although the benchmark did not take that broker down.
pub(crate) fn unread_note(report: &RunReport) -> Option<String> {
    // Only Ringlog brokers have a version. If one does, a broker that did not respond runs Ringlog too.
    report.broker_versions()?;

    let others = report.brokers.iter().filter(|broker| !report.is_victim(broker.id));
    let unread = others.filter(|broker| broker.backlog.is_none() || broker.note.is_some()).count();
    (unread > 0 && report.throughput.records > 0).then(|| {
        format!(
            "the journal backlog of {} could not be read from the admin endpoint, so the result may depend on a \
             growing backlog",
            units::counted(unread as u64, "broker")
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use report::traffic::faults::AffectedBroker;

    use super::*;

    fn reading(bytes_per_core: u64, hits: u64) -> BacklogReading {
        let core = |id| {
            format!(
                "ringlog_backlog_bytes{{core=\"{id}\"}} {bytes_per_core}\n\
                 ringlog_backlog_limit_hits_total{{core=\"{id}\"}} {hits}\n"
            )
        };
        BacklogReading::parse(&[0, 1].map(core).concat()).unwrap()
    }

    /// This crate must build without the broker's crates, so the test reads their source.
    #[test]
    fn the_default_limits_are_those_of_the_broker() {
        let files_max = units::grouped(FILES_MAX as u64).replace(',', "_");
        for (path, name, value) in [
            (
                "storage/src/shard/write/backlog/limit.rs",
                "const WASTE_DIVISOR:",
                format!("= {FREE_SPACE_FACTOR};"),
            ),
            ("storage/src/shard/context/settings.rs", "const BACKLOG_FILES_MAX:", format!("= {files_max};")),
            (
                "metadata/src/config/ringlog_defs.rs",
                "\"journal.file_bytes\"",
                format!("\"{DEFAULT_FILE_BYTES}\""),
            ),
        ] {
            let source =
                std::fs::read_to_string(format!("{}/../../engine/{path}", env!("CARGO_MANIFEST_DIR")));
            let is_same =
                source.expect(path).lines().any(|line| line.contains(name) && line.contains(&value));
            assert!(is_same, "engine/{path} no longer has {name} {value}; update this file's constants");
        }
    }

    #[test]
    fn an_unread_backlog_is_noted_only_for_ringlog() {
        let mut report = report::sample::distributed::run(7).document;
        assert_eq!(unread_note(&report), None);
        report.brokers[1].backlog = None;
        assert!(unread_note(&report).unwrap().contains("of 1 broker could not be read"));
        report.brokers.iter_mut().for_each(|broker| broker.version = None);
        assert_eq!(unread_note(&report), None);
    }

    #[test]
    fn the_unread_metrics_of_a_victim_are_not_noted() {
        let mut report = report::sample::distributed::run(7).document;
        report.brokers[1].backlog = None;
        report.brokers[1].note = Some("the broker restarted".to_owned());

        let victim = AffectedBroker { id: report.brokers[1].id, led: 1, was_controller: false };
        report.faults.as_mut().expect("the sample has faults").commands[0].broker = Some(victim);
        assert_eq!(unread_note(&report), None);
        assert!(!report.broker_notes().concat().contains("restarted"));
    }

    #[test]
    fn a_backlog_that_levels_off_below_its_limit_is_not_growing() {
        for (gigabytes, hits, is_growing) in [
            ([1, 2, 3, 4, 5, 6], 0, true),
            ([0, 0, 0, 0, 0, 4], 0, true),
            ([2, 4, 4, 4, 4, 4], 0, false),
            ([2, 5, 3, 5, 3, 5], 0, false),
            ([2, 4, 4, 4, 4, 4], 1, true),
        ] {
            let mut start = reading(0, 0);
            let mut now = start.clone();
            for size in gigabytes {
                now = BacklogReading {
                    at: now.at + Duration::from_secs(30),
                    ..reading(size * 500_000_000, hits)
                };
                start.record_peak(&now);
            }

            let mut report = report::sample::run(7).document;
            report.throughput.bytes = 45_000_000_000;
            report.broker.backlog = Some(now.since(&start, BacklogSettings::default()));
            assert_eq!(report.backlog_growth().is_some(), is_growing, "{gigabytes:?}, {hits}");
        }
    }

    #[test]
    fn the_busiest_core_determines_when_the_limit_is_reached() {
        let start = reading(0, 0);
        let end = BacklogReading {
            at: start.at + Duration::from_secs(10),
            bytes_by_core: vec![100.0, 0.0],
            free_bytes_by_dir: vec![1_550.0],
            ..start.clone()
        };
        for (limit, seconds) in [("", 100), ("1000", 40), ("100", 0), ("-1", 155)] {
            let settings =
                BacklogSettings::parse(&[("journal.backlog_bytes".to_owned(), limit.to_owned())].into());
            assert_eq!(end.since(&start, settings).limit_in_s, Some(seconds), "{limit}");
        }
    }

    #[test]
    fn backlog_is_summed_over_cores_and_brokers_and_ignores_earlier_limit_hits() {
        let settings = BacklogSettings::default();
        let below = reading(30, 7).since(&reading(10, 7), settings);
        let expected = JournalBacklog {
            start_bytes: 20,
            end_bytes: 60,
            recent_growth_bytes: Some(40),
            ..Default::default()
        };
        assert_eq!(below, expected);

        let total = JournalBacklog::total([below, reading(5, 1).since(&reading(0, 0), settings)].into_iter());
        assert_eq!(
            total,
            Some(JournalBacklog {
                end_bytes: 70,
                limit_reached: true,
                recent_growth_bytes: Some(50),
                ..expected
            })
        );
        assert!(BacklogReading::parse("ringlog_pool_bytes{core=\"0\"} 1\n").is_none());
    }
}
