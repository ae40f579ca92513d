//! Runs `bench versus`: reads the suite, estimates the duration, downloads the broker, and then measures and saves
//! each row.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use anyhow::Context;
use load::clock;

use super::VersusArgs;
use super::chain::{Peers, chains};
use super::disk_idle::DiskIdleMonitor;
use super::document::{self, RowDocument, RuleDocument, SCHEMA_VERSION, Side, VersusReport};
use super::harness::Harness;
use super::peer::BrokerDefinition;
use super::process::{self, BrokerEnvironment};
use super::suite::{Row, Suite};
use super::{estimate, goals, table};
use crate::bench::certificate::Certificate;
use crate::bench::{self, quantity::DurationArg};
use crate::exit;
use crate::report::identity;
use crate::report::{calendar, folder, machine, page};

/// Name of Ringlog's own broker definition.
const OURS: &str = "ringlog";

/// Default measurement duration of a run, in seconds.
const DURATION_S: u64 = 10;

/// The error for a run that was interrupted with Ctrl-C.
#[derive(Debug, thiserror::Error)]
#[error("interrupted; to resume, repeat the command with the same --out")]
pub struct Interrupted;

/// Runs a comparison and returns its exit code.
///
/// # Errors
/// If the comparison cannot start or a broker cannot run. Rows that have already finished are kept.
pub fn run(args: &VersusArgs) -> anyhow::Result<u8> {
    let dir = bench::builtin::lab(args.lab.as_ref())?;
    let lab = Suite::read(&dir).map_err(exit::UsageError::because)?;
    let peers = dir.join("peers");
    let peer = |name: &str| BrokerDefinition::read(&peers, name).map_err(exit::UsageError::because);
    let (ours, theirs) = (peer(OURS)?, peer(&args.peer)?);
    let rows = lab.rows(args.full, &args.row).map_err(exit::UsageError::because)?;
    let duration = args.duration.unwrap_or(DurationArg(std::time::Duration::from_secs(DURATION_S)));
    std::fs::create_dir_all(&args.data).with_context(|| format!("cannot create {}", args.data.display()))?;
    bench::disk::check(&args.data, 0)?;
    let machine = machine::fingerprint(&args.data);
    let started_unix_ms = u64::try_from(clock::wall_ms()).unwrap_or(0);
    let run_id = calendar::run_id(started_unix_ms, &machine.hardware_id);
    let out = folder::create(args.out.as_deref(), &format!("versus-{}-{run_id}", args.peer))?;
    folder::claim(&out, "table.md").map_err(exit::UsageError::because)?;
    let earlier = earlier(&out);
    check_machine(earlier.as_ref(), &machine.hardware_id).map_err(exit::UsageError::because)?;
    let mut done = finished(&out, &rows)?;
    let left: Vec<&Row> = rows.iter().filter(|row| !done.contains_key(&row.name)).copied().collect();
    let free = || rows.iter().filter(|row| lacks_unpinned(args, row, done.get(&row.name))).copied();
    let mut peers: Peers = [(Side::Ours, ours), (Side::Theirs, theirs)]
        .map(|(side, peer)| (side, (peer, PathBuf::new())))
        .into();
    let walks = chains(&left, &peers)?;
    let free_walks = chains(&free().collect::<Vec<_>>(), &peers)?;
    estimate::announce(args, &lab, (&walks, &free_walks), &peers, duration, (&dir, &out));
    if !done.is_empty() {
        eprintln!("kept    {}", done.keys().cloned().collect::<Vec<_>>().join(", "));
    }

    let stop: Arc<AtomicBool> = crate::stop::on_signal_or_hangup()?;
    let place = BrokerEnvironment {
        homes: args.data.join("peers"),
        data: args.data.join("versus"),
        logs: out.clone(),
        cores: args.broker_cores.clone(),
        certificate: rows.iter().any(|row| row.needs_tls()).then(Certificate::new).transpose()?.map(Arc::new),
    };
    match crate::scratch::remove_abandoned(&place.data) {
        0 => {}
        cleared => eprintln!("note    removed leftover data of {cleared} brokers from a killed comparison"),
    }
    for (peer, home) in peers.values_mut() {
        *home = process::fetch(peer, &place)?;
    }
    let rule = &lab.rule;
    let mut house = Harness {
        lab: &lab,
        dir: &dir,
        out: &out,
        place,
        load_core: args.generator_core(),
        stop: &stop,
        watch: DiskIdleMonitor::new(&args.data, rule.dirty_max.0, rule.quiet_max.0),
        peers,
        running: BTreeMap::new(),
        warm_for: BTreeMap::new(),
        ceilings: BTreeMap::new(),
    };
    let mut document = VersusReport {
        schema_version: SCHEMA_VERSION,
        tool_version: identity::build().to_string(),
        command_line: command_line(args),
        started_unix_ms,
        machine,
        broker_cores: args.broker_cores.clone(),
        load_core: args.generator_core(),
        rule: RuleDocument {
            window_s: rule.window.0.as_secs_f64(),
            tolerance: rule.tolerance,
            warm_max_s: rule.warm_max.0.as_secs_f64(),
            quiet_max_s: rule.quiet_max.0.as_secs_f64(),
        },
        // Keep the earlier broker details, because a resumed comparison may not start the brokers again.
        brokers: earlier.map_or_else(Vec::new, |document| document.brokers),
        rows: Vec::new(),
    };
    for walk in &walks {
        let measured = house.measure(walk, args.pairs, duration, |row| command(args, row, duration))?;
        for row in measured {
            table::print(&row);
            done.insert(row.name.clone(), row);
        }
        for (_, broker) in house.running.values() {
            document.brokers.retain(|known| known.side != broker.side);
            document.brokers.push(broker.clone());
        }
        document.brokers.sort_by_key(|broker| broker.side);
        save(&mut document, &lab, &done, &out)?;
    }
    if free_walks.iter().any(|walk| walk.len() > 0) {
        eprintln!("unpin   one run of each side without CPU pinning");
        house.unpin();
    }
    for walk in free_walks.iter().filter(|walk| walk.len() > 0) {
        let measured = house.one_each(walk, duration)?;
        for (link, slots) in walk.links.iter().zip(measured) {
            let finished = done.get_mut(&link.row.name).expect("every row is done");
            finished.unpinned = slots;
            table::print_unpinned(finished);
        }
        save(&mut document, &lab, &done, &out)?;
    }
    save(&mut document, &lab, &done, &out)?;
    house.end();
    println!("report  {}", out.join("index.html").display());
    println!("table   {}", out.join("table.md").display());
    let slots = || document.rows.iter().flat_map(|row| row.slots.iter().chain(&row.unpinned));
    let lossy: Vec<&str> = slots().filter(|slot| slot.failed_check()).map(|slot| &*slot.folder).collect();
    if !lossy.is_empty() {
        eprintln!("ringlog: the data check failed in {}", lossy.join(", "));
        return Ok(exit::DATA_CHECK);
    }
    let failed = slots().filter(|slot| slot.verdict == "failed").count();
    if failed > 0 {
        eprintln!("ringlog: {failed} runs produced no report; see their notes in versus.json");
        return Ok(exit::FAILED);
    }
    Ok(0)
}

fn row_path(out: &Path, row: &str) -> PathBuf {
    out.join(row).join("row.json")
}

/// Returns whether a row still needs its unpinned runs. `--unpinned` requests them for all rows, and `--full` for
/// rows with a goal. `done` is `None` if the row's pairs have not been measured yet.
fn lacks_unpinned(args: &VersusArgs, row: &Row, done: Option<&RowDocument>) -> bool {
    let asked = args.unpinned || (args.full && !row.goal.is_empty());
    asked && done.is_none_or(|row| row.unpinned.is_empty() && row.theirs.is_some())
}

/// Reads the rows that an earlier invocation finished in `out`.
fn finished(out: &Path, rows: &[&Row]) -> anyhow::Result<BTreeMap<String, RowDocument>> {
    let mut done = BTreeMap::new();
    for row in rows {
        if let Some(document) = document::read_row(&row_path(out, &row.name))? {
            done.insert(row.name.clone(), document);
        }
    }
    Ok(done)
}

/// Reads the `versus.json` that an earlier invocation left in `out`.
fn earlier(out: &Path) -> Option<VersusReport> {
    let text = std::fs::read_to_string(out.join("versus.json")).ok()?;
    serde_json::from_str(&text).ok()
}

/// Rejects an output directory that has results from another machine, so that one table never mixes machines.
fn check_machine(earlier: Option<&VersusReport>, hardware_id: &str) -> anyhow::Result<()> {
    let other = earlier.map(|document| &document.machine.hardware_id).filter(|id| *id != hardware_id);
    match other {
        Some(id) => anyhow::bail!(
            "the output directory has results from another machine (hw-id {id}, this one is \
             {hardware_id}): choose another with --out"
        ),
        None => Ok(()),
    }
}

/// Writes all finished rows, including those of earlier invocations.
fn save(
    document: &mut VersusReport,
    lab: &Suite,
    done: &BTreeMap<String, RowDocument>,
    out: &Path,
) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    for row in &lab.row {
        let path = row_path(out, &row.name);
        let finished = match done.get(&row.name) {
            Some(finished) => Some(finished.clone()),
            None => document::read_row(&path)?,
        };
        let Some(mut finished) = finished else { continue };
        goals::reevaluate_goals(lab, &mut finished, out);
        document::write(&path, &finished)?;
        rows.push(finished);
    }
    // A resumed comparison takes its start time from its earliest row.
    if let Some(first) = rows.iter().map(|row| row.started_unix_ms).min() {
        document.started_unix_ms = first;
    }
    document.rows = rows;
    document::write(&out.join("versus.json"), document)?;
    std::fs::write(out.join("index.html"), page::versus(document, out)).context("cannot write the page")?;
    std::fs::write(out.join("table.md"), table::markdown(document)).context("cannot write the table")
}

/// Returns the command line that reproduces one row.
fn command(args: &VersusArgs, row: &Row, duration: DurationArg) -> String {
    let mut line = format!("ringlog bench versus {} --row {}", args.peer, row.name);
    if duration.0.as_secs() != DURATION_S {
        line.push_str(&format!(" --duration {duration}"));
    }
    if args.unpinned {
        line.push_str(" --unpinned");
    }
    if args.pairs != 5 {
        line.push_str(&format!(" --pairs {}", args.pairs));
    }
    if (args.broker_cores.as_str(), args.generator_core()) != ("0", Some(1)) {
        line.push_str(&place(args));
    }
    line
}

/// Returns the flags that select the broker's and the generator's CPUs.
fn place(args: &VersusArgs) -> String {
    let load = args.generator_core().map_or("--load-free".to_string(), |cpu| format!("--load-core {cpu}"));
    format!(" --broker-cores {} {load}", args.broker_cores)
}

fn command_line(args: &VersusArgs) -> String {
    let mut line = format!("ringlog bench versus {}", args.peer);
    for (given, flag) in [(args.quick, "--quick"), (args.full, "--full")] {
        if given {
            line.push_str(&format!(" {flag}"));
        }
    }
    if args.unpinned {
        line.push_str(" --unpinned");
    }
    for row in &args.row {
        line.push_str(&format!(" --row {row}"));
    }
    if let Some(duration) = args.duration {
        line.push_str(&format!(" --duration {duration}"));
    }
    line.push_str(&format!(" --pairs {}{}", args.pairs, place(args)));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_needs_its_unpinned_runs_until_they_exist() {
        let document = crate::versus::sample::document();
        let [mut row, skipped] = [0, 1].map(|index| document.rows[index].clone());
        let args = |line: &str| {
            let line = ["bench", "versus", "kafka"].into_iter().chain(line.split(' '));
            let bench = bench::Bench::parse(line).expect("it parses");
            let Some(bench::BenchCommand::Versus(args)) = bench.question else { panic!("it is a versus") };
            args
        };
        let lab = Suite::read(Path::new(env!("CARGO_MANIFEST_DIR"))).expect("the lab");
        let named = |name: &str| lab.row.iter().find(|row| row.name == name).expect("a row");
        let (judged, unjudged) = (named("saturated-16k"), named("partitions-1000-theirs"));
        assert!(!lacks_unpinned(&args("--full"), judged, Some(&row)), "it is there");
        row.unpinned.clear();
        assert!(lacks_unpinned(&args("--full"), judged, Some(&row)));
        assert!(!lacks_unpinned(&args("--full"), unjudged, Some(&row)), "no goal asks for it");
        assert!(lacks_unpinned(&args("--row x --unpinned"), unjudged, Some(&row)));
        assert!(!lacks_unpinned(&args("--quick"), judged, Some(&row)), "nobody asked for it");
        assert!(
            !lacks_unpinned(&args("--full"), judged, Some(&skipped)),
            "there is nothing to run it beside"
        );
    }

    #[test]
    fn output_directory_from_another_machine_is_not_resumed() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(earlier(dir.path()).is_none(), "a new folder");
        let document = crate::versus::sample::document();
        document::write(&dir.path().join("versus.json"), &document).expect("written");
        let here = document.machine.hardware_id;
        let earlier = earlier(dir.path());
        assert!(earlier.is_some() && check_machine(earlier.as_ref(), &here).is_ok());
        let refused = check_machine(earlier.as_ref(), "elsewhere").expect_err("another machine").to_string();
        assert!(refused.contains("elsewhere") && refused.contains(&here), "{refused}");
    }
}
