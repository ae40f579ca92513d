//! Runs the benchmarks for a group of scenarios (rows) that share a load, and collects each scenario's results.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::bail;
use load::clock;
use load::warm::WarmEnd;
use serde_json::Value;

use super::chain::{BrokerLoad, ChainedRow, RowChain};
use super::disk_idle::DiskIdleWait;
use super::document::{RowDocument, Side, SlotDocument, SlotTime};
use super::harness::Harness;
use super::process::RunningBroker;
use super::slot::Load;
use super::suite::{Kind, Row, has_tls};
use super::{figures, footprint, goals};
use crate::bench::quantity::DurationArg;
use crate::exit::PreconditionError;
use crate::exit::sentence;
use crate::report::data::{GENERATOR_SHARE_MAX, WarmUpFacts};
use crate::report::json::RunReport;

/// Maximum number of attempts for a run that produces no report.
const TRIES_MAX: u32 = 2;

/// Free disk space to keep in addition to the bytes that a run may write.
const RESERVE: u64 = 6 << 30;

/// A run is worthwhile only if it may write at least this many bytes.
const BYTES_MIN: u64 = 1 << 30;

/// The result of one run, before it is added to the scenarios that share it.
#[derive(Debug)]
struct SlotResult {
    pair: u32,
    folder: String,
    tries: u32,
    report: Result<Value, String>,
    quiet: DiskIdleWait,
    bytes_max: u64,
    time: SlotTime,
}

/// The results so far of each scenario in a group that is measured together.
#[derive(Debug)]
struct RowResults {
    slots: Vec<Vec<SlotDocument>>,
    /// The reason why each scenario was abandoned, if it was. A load that fails in its first run would fail in every
    /// run, wasting minutes each time.
    given_up: Vec<Option<String>>,
}

impl RowResults {
    fn of(chain: &RowChain<'_>) -> Self {
        let rows = chain.links.len();
        Self { slots: vec![Vec::new(); rows], given_up: vec![None; rows] }
    }
}

/// The broker that receives a load.
#[derive(Debug, Clone, Copy)]
struct Target<'a> {
    address: &'a str,
    pid: u32,
}

impl Harness<'_> {
    /// Measures the scenarios in `chain`. `command` returns the command line that reproduces a scenario.
    pub(super) fn measure(
        &mut self,
        chain: &RowChain<'_>,
        pairs: u32,
        duration: DurationArg,
        command: impl Fn(&Row) -> String,
    ) -> anyhow::Result<Vec<RowDocument>> {
        let started_unix_ms = u64::try_from(clock::wall_ms()).unwrap_or(0);
        let ceilings = chain.links.iter().map(|link| self.ceiling(link, duration));
        let ceilings: Vec<Option<f64>> = ceilings.collect::<anyhow::Result<_>>()?;
        let mut found = RowResults::of(chain);
        for pair in 1..=pairs {
            self.walk(chain, (pair, duration), &ceilings, &mut found)?;
        }
        let rows = chain.links.iter().zip(found.slots).zip(found.given_up).zip(ceilings);
        Ok(rows
            .map(|(((link, slots), given_up), ceiling)| RowDocument {
                command: command(link.row),
                started_unix_ms,
                duration_s: link.row.duration.unwrap_or(duration).0.as_secs_f64(),
                ceiling_mb_per_s: ceiling,
                ..self.row_document(link, slots, given_up)
            })
            .collect())
    }

    /// Runs each load in `chain` once, and returns the results of each scenario.
    pub(super) fn one_each(
        &mut self,
        chain: &RowChain<'_>,
        duration: DurationArg,
    ) -> anyhow::Result<Vec<Vec<SlotDocument>>> {
        let mut found = RowResults::of(chain);
        self.walk(chain, (0, duration), &vec![None; chain.links.len()], &mut found)?;
        let mut slots = found.slots;
        slots.iter_mut().for_each(|slots| slots.sort_by_key(|slot| slot.side));
        Ok(slots)
    }

    fn walk(
        &mut self,
        chain: &RowChain<'_>,
        (pair, duration): (u32, DurationArg),
        ceilings: &[Option<f64>],
        found: &mut RowResults,
    ) -> anyhow::Result<()> {
        for lane in chain.walk(pair) {
            let rows = chain.rows_of(lane);
            if rows.iter().all(|(index, _)| found.given_up[*index].is_some()) {
                continue;
            }
            let measured = self.slot(lane, pair, lane.row.duration.unwrap_or(duration))?;
            if let Some(why) = measured.report.as_ref().err().filter(|_| pair <= 1) {
                let why = format!("{} produced no result: {why}", lane.document.broker);
                eprintln!("note    {why}; skipping its remaining runs in this row");
                rows.iter().for_each(|(index, _)| found.given_up[*index] = Some(why.clone()));
            }
            for (index, side) in rows {
                let bound = |report| generator_bound(report, ceilings[index]?);
                let mut document = self.slot_document(chain.links[index].row, side, &measured);
                document.notes.extend(measured.report.as_ref().ok().and_then(bound));
                found.slots[index].push(document);
            }
        }
        Ok(())
    }

    fn row_document(
        &self,
        link: &ChainedRow<'_>,
        slots: Vec<SlotDocument>,
        given_up: Option<String>,
    ) -> RowDocument {
        let row = link.row;
        let not_measured = link.theirs.as_ref().err().cloned().or(given_up);
        let results = match &not_measured {
            Some(_) => Vec::new(),
            None => figures::results(self.lab, &row.figures, &slots),
        };
        let judged = row.beside.is_some() || self.peers[&Side::Theirs].0.name == self.lab.rule.goals_against;
        let judge = |goal| goals::judge(self.lab, goal, &results, &slots, not_measured.as_deref());
        RowDocument {
            name: row.name.clone(),
            title: row.title.clone(),
            about: row.about.clone(),
            command: String::new(),
            ours: link.ours.clone(),
            theirs: link.theirs.as_ref().ok().cloned(),
            goals: row.goal.iter().filter(|_| judged).map(judge).collect(),
            not_measured,
            started_unix_ms: 0,
            seconds: slots.iter().map(|slot| slot.time.seconds()).sum(),
            duration_s: 0.0,
            ceiling_mb_per_s: None,
            slots,
            unpinned: Vec::new(),
            results,
        }
    }

    /// Measures the generator's maximum throughput for the scenario's Ringlog load against a null broker, while the
    /// real brokers are paused. Returns `None` if the maximum is irrelevant to the scenario, or if the scenario uses
    /// `--share-of-limit`.
    fn ceiling(&mut self, link: &ChainedRow<'_>, duration: DurationArg) -> anyhow::Result<Option<f64>> {
        let row = link.row;
        let about_it = row.ours_flags.iter().any(|flag| flag == "--share-of-limit");
        // Skip TLS scenarios, because the null broker does not support TLS and a plaintext maximum would be too high.
        if !row.warm || row.needs_tls() || row.kind != Kind::Load || about_it || link.theirs.is_err() {
            return Ok(None);
        }
        let load = format!("{} {}", link.ours.workload, link.ours.flags.join(" "));
        if let Some(known) = self.ceilings.get(&load) {
            return Ok(Some(*known));
        }
        self.watch.await_space();
        self.rest(None);
        let nobody = Target { address: "127.0.0.1:0", pid: 0 };
        let lane = BrokerLoad { row, side: Side::Ours, broker: Side::Ours, document: link.ours.clone() };
        let found = self.load_of(&lane, nobody, duration, self.lab.rule.slot_bytes.0).ceiling()?;
        self.ceilings.insert(load, found);
        Ok(Some(found))
    }

    /// Runs one slot, which is one benchmark run on one broker.
    fn slot(
        &mut self,
        lane: &BrokerLoad<'_>,
        pair: u32,
        duration: DurationArg,
    ) -> anyhow::Result<SlotResult> {
        let name = if pair == 0 { "unpinned".to_string() } else { format!("{pair:02}") };
        let folder = format!("{}/{name}-{}", lane.row.name, lane.side.word());
        let out = self.out.join(&folder);
        eprintln!("run     {folder}: {} {}", lane.document.broker, lane.document.mode);
        let (mut tries, began, mut start_s) = (0, Instant::now(), 0.0);
        let (report, quiet, bytes_max) = loop {
            tries += 1;
            // Let the previous broker finish deleting its topic before it is paused.
            let waited = self.watch.await_space();
            let starting = Instant::now();
            match lane.row.kind {
                Kind::Load => self.activate_broker(lane.broker)?,
                // A run that measures memory footprint starts its own broker, so pause both long-running brokers.
                Kind::Footprint => self.rest(None),
            }
            start_s += starting.elapsed().as_secs_f64();
            let quiet = self.watch.wait(waited);
            let bytes = self.lab.rule.slot_bytes.0.min(self.watch.free().saturating_sub(RESERVE));
            if bytes < BYTES_MIN {
                bail!(PreconditionError::new(format!(
                    "the disk has {:.1} GiB free, too little for a run; free some space or choose \
                     another disk with --data",
                    quiet.free_bytes as f64 / (1u64 << 30) as f64
                )));
            }
            let report = self.load(lane, duration, bytes, &out);
            self.go_on()?;
            match report {
                Ok(report) => break (Ok(report), quiet, bytes),
                Err(e) if tries == TRIES_MAX => break (Err(sentence(&e)), quiet, bytes),
                Err(e) => eprintln!("note    {folder}: {}; trying again", sentence(&e)),
            }
        };
        self.remember(lane, &out, report.as_ref().ok());
        let time = SlotTime::of(began.elapsed().as_secs_f64(), start_s, &quiet, report.as_ref().ok());
        Ok(SlotResult { pair, folder, tries, report, quiet, bytes_max, time })
    }

    /// Remembers a valid run whose warm-up converged, as the warm-up reference for the next run of the same load.
    fn remember(&mut self, lane: &BrokerLoad<'_>, out: &Path, report: Option<&Value>) {
        let settled = |report: &Value| report["warm_up"]["end"] == "agreed" && report["verdict"] == "valid";
        let key = (lane.broker, load_name(lane));
        match report {
            Some(report) if settled(report) => drop(self.warm_for.insert(key, out.join("report.json"))),
            _ => drop(self.warm_for.remove(&key)),
        }
    }

    fn load(
        &self,
        lane: &BrokerLoad<'_>,
        duration: DurationArg,
        bytes: u64,
        out: &Path,
    ) -> anyhow::Result<Value> {
        let load = |running: &RunningBroker| {
            let address = if has_tls(&lane.document.flags) { &running.tls_address } else { &running.address };
            let target = Target { address, pid: running.pid() };
            self.load_of(lane, target, duration, bytes)
        };
        match lane.row.kind {
            Kind::Load => load(&self.running[&lane.broker].0).run(out, self.stop),
            Kind::Footprint => {
                let (peer, home) = &self.peers[&lane.broker];
                footprint::run((peer, home), &self.place, load, out, self.stop)
            }
        }
    }

    fn load_of<'b>(
        &'b self,
        lane: &'b BrokerLoad<'_>,
        target: Target<'_>,
        duration: DurationArg,
        bytes: u64,
    ) -> Load<'b> {
        Load {
            workload: self.workload(&lane.document.workload),
            flags: &lane.document.flags,
            topic: lane.document.topic.clone().into_iter().collect(),
            duration: duration.0,
            warm: lane.row.warm.then_some(&self.lab.rule),
            like: self.warm_for.get(&(lane.broker, load_name(lane))).map(|path| &**path),
            bytes,
            address: target.address.to_string(),
            certificate: self.place.certificate.as_deref().filter(|_| has_tls(&lane.document.flags)),
            pid: target.pid,
            name: lane.document.broker.clone(),
            flushes: lane.broker == Side::Ours && lane.document.flushed,
            core: self.load_core,
            data: &self.place.data,
            broker_cores: &self.place.cores,
        }
    }

    fn slot_document(&self, row: &Row, side: Side, measured: &SlotResult) -> SlotDocument {
        let quiet = measured.quiet;
        let mut notes = Vec::new();
        if !quiet.reached {
            let what = if quiet.space_back { "the disk was not idle" } else { "disk space was not freed" };
            notes.push(format!("{what} after {:.0} s", quiet.seconds));
        }
        let (mut verdict, mut warm_up, mut values) = ("failed".to_string(), None, BTreeMap::new());
        match &measured.report {
            Err(e) => notes.push(e.clone()),
            Ok(report) => {
                verdict = report["verdict"].as_str().unwrap_or("failed").to_string();
                let reasons = report["validity"]["reasons"].as_array().into_iter().flatten();
                notes.extend(reasons.filter_map(Value::as_str).map(str::to_string));
                notes.extend(faults(&report["check"]));
                let parsed = serde_json::from_str::<RunReport>(&report.to_string()).ok();
                notes.extend(parsed.and_then(|report| report.deferred_work()));
                warm_up = serde_json::from_value::<WarmUpFacts>(report["warm_up"].clone()).ok();
                if let Some(warm_up) = warm_up.as_ref().filter(|w| w.end != WarmEnd::Agreed) {
                    notes.push(format!(
                        "the warm-up did not stabilise within {} %; {} partitions had no record",
                        self.lab.rule.tolerance * 100.0,
                        warm_up.untouched
                    ));
                }
                values = figures::values(self.lab, &row.figures, report);
            }
        }
        SlotDocument {
            pair: measured.pair,
            side,
            folder: measured.folder.clone(),
            tries: measured.tries,
            verdict,
            notes,
            disturbed: measured.report.as_ref().ok().map(goals::disturbed),
            warm_up,
            quiet: Some(quiet),
            time: measured.time,
            bytes_max: measured.bytes_max,
            values,
        }
    }
}

/// Returns a key that identifies a load on one broker.
fn load_name(lane: &BrokerLoad<'_>) -> String {
    let document = &lane.document;
    format!("{} {} {}", document.workload, document.mode, document.flags.join(" "))
}

/// Summarizes the faults that a data check found, or returns `None` if there are none.
fn faults(check: &Value) -> Option<String> {
    let count = |name: &str| check[name].as_u64().filter(|n| *n > 0).map(|n| format!("{n} {name}"));
    let found: Vec<String> =
        ["lost", "duplicate", "reordered", "corrupt"].into_iter().filter_map(count).collect();
    (!found.is_empty()).then(|| format!("acknowledged records: {}", found.join(", ")))
}

/// Returns a note if the run's throughput is so close to the load generator's maximum that the generator may have
/// been the bottleneck.
fn generator_bound(report: &Value, ceiling_mb_per_s: f64) -> Option<String> {
    let rate = |key: &str| report[key]["mb_per_s"].as_f64().filter(|rate| *rate > 0.0);
    let share = rate("throughput").or_else(|| rate("throughput_read"))? / ceiling_mb_per_s;
    (share >= GENERATOR_SHARE_MAX).then(|| {
        format!(
            "generator-bound: {:.0} % of the {ceiling_mb_per_s:.0} MB/s that the generator reaches \
             against a null broker",
            share * 100.0
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_run_at_half_the_generators_maximum_is_marked_generator_bound() {
        let produced = |mb: f64| json!({"throughput": {"mb_per_s": mb}, "throughput_read": null});
        assert_eq!(generator_bound(&produced(499.0), 1_000.0), None);
        let said = generator_bound(&produced(500.0), 1_000.0).expect("half of it");
        assert!(said.contains("50 % of the 1000 MB/s"), "{said}");
        let read = json!({"throughput": {"mb_per_s": 0.0}, "throughput_read": {"mb_per_s": 900.0}});
        assert!(generator_bound(&read, 1_000.0).is_some(), "a run that only reads is judged by what it read");
        assert_eq!(generator_bound(&json!({}), 1_000.0), None);
    }
}
