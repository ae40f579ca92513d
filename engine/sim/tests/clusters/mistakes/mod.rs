//! Tests operator mistakes: every kind of file and directory is removed, truncated or replaced with an older version.
//!
//! The test then starts the node and produces to it. The node must serve all records, repair itself, or refuse to
//! serve and name the cause. No offset may be assigned twice, and every record must be back once the mistake is
//! undone.
//!
//! `bucket` has the mistakes that concern the object store.
//!
//! `MISTAKE=TEXT` runs only the mistakes whose description contains the text. `CI_SAMPLE=n` runs every other one.

mod bucket;
mod deployment;
mod history;
mod ledger;
mod mistake;
mod salvage;
#[path = "../../sample.rs"]
mod sample;
mod warnings;

use std::panic::{AssertUnwindSafe, catch_unwind};

pub(crate) use bucket::survives_a_copy_that_deletes_a_topic;
use deployment::{AFFECTED, Deployment, Layout, Stop};
use history::History;
use mistake::Mistake;
use sample::Sample;

/// The number of samples into which the mistakes are divided for the short CI run.
const SAMPLES: usize = 2;

const COMBINED: &str = "broker,controller";

/// Returns whether `docs/internals/guarantees.md` lists the mistake as undetectable.
fn is_undetectable(mistake: &Mistake, history: &History) -> bool {
    mistake.paths.is_empty() && history.layout.is_standalone() && history.layout.disks == 1
}

fn make_and_undo(mistake: &Mistake, history: &History, deployment: &mut Deployment) -> Result<(), String> {
    let mut ledger = history.ledger.clone();
    mistake.make(deployment, history);
    let files = mistake.files(deployment);
    deployment.start();
    deployment.settle(Deployment::is_healthy);
    let is_writable = ledger.write(deployment)?;
    let degraded = ledger.check(deployment)?;
    let is_serving = is_writable && degraded.is_empty() && deployment.cluster.nodes[AFFECTED].is_some();
    let messages = warnings::take() + deployment.refusal.as_deref().unwrap_or_default();
    if !is_serving && !mistake.is_named_in(&messages) {
        return Err(format!("{degraded:?} are degraded, and no message names the cause\n{messages}"));
    }

    deployment.stop(AFFECTED, history.stop);
    // Do not undo the mistake if the node has recovered and rewritten the files, because overwriting them would be
    // another mistake.
    if !is_serving || mistake.files(deployment) == files {
        mistake.undo(deployment, history);
    }
    deployment.start();
    deployment.settle(Deployment::is_healthy);
    let outcome =
        (ledger.write(deployment), ledger.check(deployment), deployment.cluster.nodes[AFFECTED].is_some());
    if outcome != (Ok(true), Ok(Vec::new()), true) {
        return Err(format!("after the undo: {outcome:?} {:?}\n{messages}\n-- undo", deployment.refusal));
    }
    Ok(())
}

/// Runs `check` on a fresh copy of the deployment for each mistake, and reports all failures together.
fn for_each_mistake(
    layout: Layout,
    applies: fn(&Mistake) -> bool,
    check: impl Fn(&Mistake, &History, &mut Deployment) -> Result<(), String>,
) {
    let filter = std::env::var("MISTAKE").unwrap_or_default();
    let sample = Sample::from_env();

    let (mut runs, mut failures) = (0, 0);
    for (offset, stop) in (0..).zip([Stop::Clean, Stop::Crash]) {
        let history = History::record(layout, stop);
        // Assign the seeds before drawing, so that a mistake has the same seed in a sample as in the whole suite.
        let seeded = (1..).zip(mistake::enumerate(&history));
        for (seed, mistake) in sample.draw(seeded, SAMPLES, offset) {
            let Mistake { action, disk, paths, kind } = &mistake;
            let description = format!("{stop:?} {action:?} {kind} of disk {disk}: {}", paths.join(" "));
            if !applies(&mistake) || !description.contains(&filter) || is_undetectable(&mistake, &history) {
                continue;
            }

            warnings::take();
            let run = || check(&mistake, &history, &mut Deployment::restored(layout, seed, &history.current));
            if let Err(error) =
                catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("panic".to_owned()))
            {
                println!("FAILED {description}\n=> {error}\n{}", warnings::take());
                failures += 1;
            }
            runs += 1;
        }
    }

    println!("{runs} mistakes");
    assert!(runs > 0 && failures == 0, "{failures} of {runs} mistakes failed");
}

const STANDALONE: Layout = Layout { roles: &[COMBINED], disks: 1, cores: 2, is_tiered: false };
const CLUSTER: Layout = Layout { roles: &[COMBINED; 3], disks: 1, cores: 1, is_tiered: false };
const TIERED_STANDALONE: Layout = Layout { is_tiered: true, ..STANDALONE };
const TIERED_CLUSTER: Layout = Layout { is_tiered: true, ..CLUSTER };

#[test]
fn the_workload_leaves_every_kind_of_file() {
    let mistakes =
        [Stop::Clean, Stop::Crash].map(|stop| mistake::enumerate(&History::record(STANDALONE, stop)));
    let kinds: std::collections::BTreeSet<&str> =
        mistakes.iter().flatten().map(|m| m.kind.as_str()).collect();
    let core = ["journal-", "journal-relaxed-", "map-", "checkpoint-"];
    let partition = [".log", ".index", ".timeindex", ".txnindex", ".snapshot", "leader-epoch-checkpoint"];
    for name in core.iter().chain(&partition).chain(&["meta/log-", "clock"]) {
        assert!(kinds.iter().any(|kind| kind.contains(name)), "{name} is not in {kinds:?}");
    }
}

#[test]
fn operator_mistakes_on_a_standalone_broker_can_be_undone() {
    for_each_mistake(STANDALONE, |_| true, make_and_undo);
}

#[test]
fn operator_mistakes_on_a_broker_with_several_disks_can_be_undone() {
    for_each_mistake(Layout { disks: 2, cores: 1, ..STANDALONE }, |_| true, make_and_undo);
}

#[test]
fn operator_mistakes_on_a_cluster_member_can_be_undone() {
    for_each_mistake(CLUSTER, |_| true, make_and_undo);
}

#[test]
fn operator_mistakes_on_a_broker_with_a_dedicated_controller_can_be_undone() {
    for_each_mistake(
        Layout { roles: &["broker", "broker", "controller"], ..CLUSTER },
        |_| true,
        make_and_undo,
    );
}

#[test]
fn operator_mistakes_on_the_only_dedicated_controller_can_be_undone() {
    for_each_mistake(
        Layout { roles: &["controller", "broker", "broker"], ..CLUSTER },
        |_| true,
        make_and_undo,
    );
}

#[test]
fn operator_mistakes_on_one_of_three_dedicated_controllers_can_be_undone() {
    let roles = &["controller", "controller", "controller", "broker"];
    for_each_mistake(Layout { roles, ..CLUSTER }, |_| true, make_and_undo);
}

/// Tiering adds no files, so only the mistakes that make the metadata, a log and the bucket disagree are repeated.
#[test]
fn operator_mistakes_with_tiered_topics_can_be_undone() {
    let applies = |mistake: &Mistake| {
        ["disk", "meta", "topics", "topics/durable", "topics/replicated"].contains(&mistake.kind.as_str())
    };
    for layout in [TIERED_STANDALONE, TIERED_CLUSTER] {
        for_each_mistake(layout, applies, make_and_undo);
    }
}

#[test]
fn salvage_recovers_from_mistakes_on_a_standalone_broker() {
    for_each_mistake(STANDALONE, salvage::applies, salvage::make_and_salvage);
}

#[test]
fn salvage_recovers_from_mistakes_on_a_cluster_member() {
    for_each_mistake(CLUSTER, salvage::applies, salvage::make_and_salvage);
}
