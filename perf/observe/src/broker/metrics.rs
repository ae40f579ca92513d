//! Computes a broker's stage latencies and the load of its cores from two snapshots of its metrics.

use std::collections::BTreeMap;

use anyhow::anyhow;
use client::admin;
use hdrhistogram::Histogram;
use load::histogram_math;
use report::broker::sent_bytes::SentBytes;
use report::broker::stages::{BrokerStages, CoreBusy, StageTime};
use report::latency::figures::Percentiles;
use report::latency::hlog;

/// A snapshot of the broker's cumulative metrics.
#[derive(Debug, Default)]
pub(super) struct BrokerMetricsSnapshot {
    /// Histograms merged over all cores, keyed by `API.STAGE` or by a plain name.
    histograms: BTreeMap<String, Histogram<u64>>,
    cores: BTreeMap<u16, CoreReading>,
    /// The `API.STAGE` keys, in the order in which a request passes through the stages.
    order: Vec<String>,
    /// The total seconds and the number of samples of each stage of Produce requests, summed over all cores.
    produce_totals: BTreeMap<String, (f64, f64)>,
    /// The time that Produce requests were held back, summed over all cores.
    held_s: Option<f64>,
    /// How often an append waited for journal capacity.
    journal_waits: f64,
    throttled_requests: Option<f64>,
    copied_bytes: Option<u64>,
    /// Includes `spliced_bytes`.
    zero_copy_bytes: Option<u64>,
    spliced_bytes: Option<u64>,
    /// Total size of all cores' buffer pools, in bytes.
    pub(super) pool_bytes: u64,
}

/// The counters and gauges of one core.
#[derive(Debug, Default, Clone, Copy)]
struct CoreReading {
    busy_s: f64,
    clock_s: f64,
    leaders: Option<u64>,
    replicas: Option<u64>,
    connections: Option<u64>,
    appended_bytes: Option<u64>,
}

impl BrokerMetricsSnapshot {
    /// Parses the bodies of `/histograms` and `/metrics`.
    pub(super) fn parse(histograms: &str, metrics: &str) -> anyhow::Result<Self> {
        let mut snapshot = Self::without_histograms(metrics);
        snapshot.take_histograms(histograms.as_bytes())?;
        Ok(snapshot)
    }

    /// Parses the body of `/metrics`.
    fn without_histograms(metrics: &str) -> Self {
        let mut snapshot = Self::default();
        snapshot.take_metrics(metrics);
        snapshot
    }

    /// Merges in the histograms of an HdrHistogram interval log, whose tags are `CORE.API.STAGE` or `CORE.NAME`.
    fn take_histograms(&mut self, log: &[u8]) -> anyhow::Result<()> {
        let taken = hlog::read(log, |tag, _, one| {
            let Some((_core, name)) = tag.split_once('.') else { return Ok(()) };
            match self.histograms.get_mut(name) {
                Some(all) => histogram_math::add(all, one).map_err(|e| format!("{tag}: {e}")),
                None => {
                    self.histograms.insert(name.to_string(), one.clone());
                    Ok(())
                }
            }
        });
        taken.map_err(|(entry, why)| anyhow!("cannot read entry {entry} of the broker's histograms: {why}"))
    }

    fn take_metrics(&mut self, page: &str) {
        for (name, labels, value) in admin::samples(page) {
            let of = |name| admin::label(labels, name);
            let core = of("core").and_then(|core| core.parse().ok()).unwrap_or(0);
            match name {
                "ringlog_core_busy_seconds_total" => self.cores.entry(core).or_default().busy_s = value,
                "ringlog_core_clock_seconds_total" => self.cores.entry(core).or_default().clock_s = value,
                "ringlog_leader_count" => self.cores.entry(core).or_default().leaders = Some(value as u64),
                "ringlog_partitions" => self.cores.entry(core).or_default().replicas = Some(value as u64),
                "ringlog_connections" => self.cores.entry(core).or_default().connections = Some(value as u64),
                "ringlog_log_bytes_in_total" => {
                    self.cores.entry(core).or_default().appended_bytes = Some(value as u64)
                }
                "ringlog_produce_held_seconds_total" => *self.held_s.get_or_insert(0.0) += value,
                "ringlog_throttled_total" => *self.throttled_requests.get_or_insert(0.0) += value,
                "ringlog_produce_waits_total" => self.journal_waits += value,
                "ringlog_socket_copied_bytes_total" => *self.copied_bytes.get_or_insert(0) += value as u64,
                "ringlog_zero_copy_bytes_total" => *self.zero_copy_bytes.get_or_insert(0) += value as u64,
                "ringlog_zero_copy_spliced_bytes_total" => {
                    *self.spliced_bytes.get_or_insert(0) += value as u64
                }
                "ringlog_pool_bytes" => self.pool_bytes += value as u64,
                // The metrics page lists the stages in the order in which a request passes through them.
                "ringlog_request_seconds_count" => {
                    self.order
                        .extend(of("api").zip(of("stage")).map(|(api, stage)| format!("{api}.{stage}")));
                }
                _ => {}
            }

            if let (Some("produce"), Some(stage)) = (of("api"), of("stage")) {
                let (seconds, count) = self.produce_totals.entry(stage.to_string()).or_default();
                match name {
                    "ringlog_request_seconds_sum" => *seconds += value,
                    "ringlog_request_seconds_count" => *count += value,
                    _ => {}
                }
            }
        }
    }

    /// The seconds that Produce requests have spent in a stage since `start`, and their number, if there were any.
    fn stage_since(&self, start: &BrokerMetricsSnapshot, stage: &str) -> Option<(f64, f64)> {
        let (seconds, count) = *self.produce_totals.get(stage)?;
        let (seconds_before, count_before) = start.produce_totals.get(stage).copied().unwrap_or_default();
        (count > count_before).then_some((seconds - seconds_before, count - count_before))
    }

    /// The mean time that Produce requests have spent in a stage since `start`.
    fn stage_us(&self, start: &BrokerMetricsSnapshot, stage: &str) -> Option<f64> {
        self.stage_since(start, stage).map(|(seconds, count)| seconds / count * 1e6)
    }

    fn held_us(&self, start: &BrokerMetricsSnapshot) -> Option<f64> {
        let (_, requests) = self.stage_since(start, "total")?;
        let held_us = (self.held_s? - start.held_s?) / requests * 1e6;

        // A full journal also holds requests back. Only the `append` stage, which includes the held time, shows that.
        let append_us = self.stage_us(start, "append").filter(|_| self.journal_waits > start.journal_waits);
        Some(held_us.max(append_us.unwrap_or(0.0)))
    }

    /// The bytes sent since `start`. Returns `None` if a counter is missing or was reset.
    fn sent_bytes(&self, start: &BrokerMetricsSnapshot) -> Option<SentBytes> {
        let copied = self.copied_bytes?.checked_sub(start.copied_bytes?)?;
        let zero_copy = self.zero_copy_bytes?.checked_sub(start.zero_copy_bytes?)?;
        let spliced = self.spliced_bytes?.checked_sub(start.spliced_bytes?)?;

        Some(SentBytes { copied, sendmsg_zc: zero_copy.saturating_sub(spliced), spliced })
    }

    /// Returns the difference from `start`, an earlier snapshot of the same broker.
    pub(super) fn since(&self, start: &BrokerMetricsSnapshot) -> anyhow::Result<BrokerStages> {
        let mut window_s: f64 = 0.0;
        let mut cores = Vec::new();
        for (&core, now) in &self.cores {
            let before = start.cores.get(&core).copied().unwrap_or_default();
            let passed = now.clock_s - before.clock_s;
            window_s = window_s.max(passed);
            let busy_share = if passed > 0.0 { (now.busy_s - before.busy_s) / passed } else { 0.0 };
            cores.push(CoreBusy {
                core,
                busy_share,
                leaders: now.leaders,
                replicas: now.replicas,
                // Clients may already have disconnected when the last snapshot is taken.
                connections: before.connections,
                appended_bytes: now
                    .appended_bytes
                    .zip(before.appended_bytes)
                    .and_then(|(now, before)| now.checked_sub(before)),
            });
        }
        let mut stages = BrokerStages {
            window_s,
            time_us: Vec::new(),
            flush_bytes: None,
            acks_per_flush: None,
            cores,
            marks: Vec::new(),
            held_us: self.held_us(start),
            sent_bytes: self.sent_bytes(start),
            throttled_requests: (self.throttled_requests.zip(start.throttled_requests))
                .map(|(now, before)| (now - before) as u64),
        };
        for (name, after) in &self.histograms {
            let mut within = after.clone();
            if let Some(before) = start.histograms.get(name) {
                histogram_math::subtract(&mut within, before)
                    .map_err(|e| anyhow!("cannot compute the change in broker histogram {name}: {e}"))?;
            }
            match name.split_once('.') {
                Some((api, stage)) => stages.time_us.extend(StageTime::of(api, stage, &within)),
                None if name == "flush_bytes" => stages.flush_bytes = Percentiles::plain(Some(&within)),
                None if name == "acks_per_flush" => stages.acks_per_flush = Percentiles::plain(Some(&within)),
                None => {}
            }
        }
        let order = |time: &StageTime| {
            let name = format!("{}.{}", time.api, time.stage);
            self.order.iter().position(|stage| *stage == name).unwrap_or(self.order.len())
        };
        stages.time_us.sort_by_cached_key(order);
        Ok(stages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# HELP ringlog_core_busy_seconds_total x\nringlog_core_busy_seconds_total{core=\"1\"} 2.5\n\
        ringlog_core_clock_seconds_total{core=\"1\"} 10\n";

    fn looked(values: &[u64], metrics: &str) -> BrokerMetricsSnapshot {
        let mut histogram = Histogram::<u64>::new_with_bounds(64, 60_000_000_000, 2).expect("bounds");
        values.iter().for_each(|v| histogram.record(*v).expect("in bounds"));
        let mut look = BrokerMetricsSnapshot::default();
        look.histograms.insert("produce.flush".to_string(), histogram);
        look.take_metrics(metrics);
        look
    }

    #[test]
    fn held_time_is_summed_over_cores_and_divided_by_the_requests() {
        let snapshot = |held_s: u64, requests: u64| {
            let core = |id| {
                format!(
                    "ringlog_produce_held_seconds_total{{core=\"{id}\"}} {held_s}\n\
                     ringlog_request_seconds_count{{core=\"{id}\",api=\"produce\",stage=\"total\"}} {requests}\n"
                )
            };
            looked(&[], &[0, 1].map(core).concat())
        };

        assert_eq!(snapshot(3, 9).held_us(&snapshot(1, 1)), Some(250_000.0));
        assert_eq!(snapshot(3, 1).held_us(&snapshot(1, 1)), None);
    }

    #[test]
    fn appends_count_as_held_time_only_if_the_journal_was_full() {
        let start = looked(&[], "ringlog_produce_held_seconds_total 0\n");
        for (waits, held_us) in [(0, 0.0), (3, 500_000.0)] {
            let page = format!(
                "ringlog_produce_held_seconds_total 0\nringlog_produce_waits_total {waits}\n\
                 ringlog_request_seconds_count{{api=\"produce\",stage=\"total\"}} 4\n\
                 ringlog_request_seconds_count{{api=\"produce\",stage=\"append\"}} 4\n\
                 ringlog_request_seconds_sum{{api=\"produce\",stage=\"append\"}} 2\n"
            );
            assert_eq!(looked(&[], &page).held_us(&start), Some(held_us));
        }
    }

    #[test]
    fn sent_bytes_are_summed_over_cores_and_count_each_byte_once() {
        let page = |copied: u64, zero_copy: u64, spliced: u64| {
            let core = |id| {
                format!(
                    "ringlog_socket_copied_bytes_total{{core=\"{id}\"}} {copied}\n\
                     ringlog_zero_copy_bytes_total{{core=\"{id}\"}} {zero_copy}\n\
                     ringlog_zero_copy_spliced_bytes_total{{core=\"{id}\"}} {spliced}\n"
                )
            };
            [0, 1].map(core).concat()
        };
        let start = looked(&[], &page(1, 20, 10));
        let end = looked(&[], &page(2, 70, 40));

        assert_eq!(end.sent_bytes(&start), Some(SentBytes { copied: 2, sendmsg_zc: 40, spliced: 60 }));
        assert_eq!(start.sent_bytes(&end), None, "the broker restarted");

        let without_splice_counter = looked(&[], &page(2, 70, 40).replace("spliced", "other"));
        assert_eq!(without_splice_counter.sent_bytes(&start), None);
    }

    #[test]
    fn core_load_combines_gauges_with_the_change_in_counters() {
        let snapshot = |value: u64| {
            let names = ["leader_count", "partitions", "connections", "log_bytes_in_total"];
            looked(&[], &names.map(|name| format!("ringlog_{name}{{core=\"1\"}} {value}\n")).concat())
        };
        let core = snapshot(7).since(&snapshot(2)).expect("a later snapshot").cores[0];
        assert_eq!(
            [core.leaders, core.replicas, core.connections, core.appended_bytes],
            [7, 7, 2, 5].map(Some)
        );
    }

    #[test]
    fn a_stage_time_is_the_mean_between_two_metrics_pages() {
        let snapshot = |seconds: u32, count: u32| {
            let series = [("commit", 1), ("flush", 2), ("acknowledge", 4), ("total", 7)].map(|(stage, weight)| {
                let (labels, sum) = (format!("{{api=\"produce\",stage=\"{stage}\"}}"), seconds * weight);
                format!("ringlog_request_seconds_sum{labels} {sum}\nringlog_request_seconds_count{labels} {count}\n")
            });
            BrokerMetricsSnapshot::without_histograms(&series.concat())
        };
        assert_eq!(snapshot(6, 10).stage_us(&snapshot(5, 2), "flush"), Some(250_000.0));
        assert_eq!(snapshot(5, 2).stage_us(&snapshot(5, 2), "flush"), None);
    }

    #[test]
    fn stage_results_are_the_difference_between_two_snapshots() {
        let start = looked(&[900_000], PAGE);
        let end = looked(&[900_000, 200_000, 300_000], &PAGE.replace("2.5", "3.5").replace(" 10", " 14"));
        let stages = end.since(&start).expect("a later look");
        assert_eq!(stages.cores, [CoreBusy { core: 1, busy_share: 0.25, ..CoreBusy::default() }]);
        assert_eq!((stages.window_s, stages.time_us.len()), (4.0, 1));
        let flush = &stages.time_us[0];
        assert_eq!((flush.api.as_str(), flush.stage.as_str(), flush.figures.count), ("produce", "flush", 2));
        assert!((295.0..305.0).contains(&flush.figures.max), "{}", flush.figures.max);
        assert!(start.since(&end).is_err(), "a broker's histograms never shrink");
    }
}
