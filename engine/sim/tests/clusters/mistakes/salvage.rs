//! Instead of undoing a mistake, the operator runs `ringlog log salvage`.

use base::NodeId;
use metadata::{METADATA_DIRECTORY, StoredMetadata};
use sim::node::POOL_BYTES;
use sim_machine::World;
use storage::shard::{SalvageReplica, SalvagedPartition, salvage_directory};

use super::deployment::{AFFECTED, Deployment, Stop};
use super::history::History;
use super::ledger::Ledger;
use super::mistake::{Action, Mistake};
use crate::cluster::id;

async fn salvage(world: World) -> Vec<SalvagedPartition> {
    let disk = world.disk(POOL_BYTES);
    let image = StoredMetadata::read(&disk).await.expect("intact metadata").newest;
    let hosted = SalvageReplica::in_directory(&image, NodeId(id(AFFECTED)), METADATA_DIRECTORY, &[]);
    salvage_directory(&disk, &hosted, world.now()).await.expect("a working disk").unwrap_or_default()
}

/// The acknowledged records without those that salvage reported as lost.
fn remaining(history: &History, salvaged: &[SalvagedPartition]) -> Ledger {
    let mut ledger = history.ledger.clone();
    for partition in salvaged.iter().filter(|partition| !partition.has_other_copy) {
        let Some(topic) = history.topics.get(&partition.key.topic.to_string()) else { continue };
        ledger.acknowledged.entry(topic).or_default().retain(|&offset, _| {
            let is_past_end = partition.is_end_unknown && offset >= partition.offsets.end.0;
            !is_past_end && partition.lost.iter().all(|lost| !(lost.start.0..lost.end.0).contains(&offset))
        });
    }
    ledger
}

fn serves(ledger: &mut Ledger, deployment: &mut Deployment) -> Result<(), String> {
    for stop in [Stop::Crash, Stop::Clean] {
        deployment.start();
        deployment.settle(Deployment::is_healthy);
        let outcome = (ledger.write(deployment)?, ledger.check(deployment)?);
        if outcome != (true, Vec::new()) {
            return Err(format!("after the salvage: {outcome:?} {:?}", deployment.refusal));
        }
        deployment.stop(AFFECTED, stop);
    }
    Ok(())
}

/// Returns whether salvage is the remedy for a mistake. Metadata is excluded because salvage cannot replace it, and
/// indexes because the broker rebuilds them itself.
pub(super) fn applies(mistake: &Mistake) -> bool {
    let kind = &mistake.kind;
    mistake.action != Action::Empty
        && (kind.starts_with("cores") || kind.ends_with(".log") || kind == "topics")
}

pub(super) fn make_and_salvage(
    mistake: &Mistake,
    history: &History,
    deployment: &mut Deployment,
) -> Result<(), String> {
    mistake.make(deployment, history);
    let salvaged = deployment.cluster.universe.run_until(AFFECTED, salvage(deployment.disk(0)));
    let mut ledger = remaining(history, &salvaged);
    let count = |ledger: &Ledger| ledger.acknowledged.values().map(|log| log.len()).sum::<usize>();
    let lost_max = match (mistake.kind.as_str(), history.stop) {
        (kind, Stop::Clean) if kind.starts_with("cores") => 0,
        (kind, _) if kind.ends_with(".log") => mistake.paths.len() * super::history::RECORDS_PER_SEGMENT,
        _ => usize::MAX,
    };
    if count(&history.ledger) - count(&ledger) > lost_max {
        return Err(format!("salvage gave up intact records: {salvaged:?}"));
    }
    serves(&mut ledger, deployment)
}

#[test]
fn an_interrupted_salvage_can_be_repeated() {
    let history = History::record(super::STANDALONE, Stop::Crash);
    let mistakes = super::mistake::enumerate(&history);
    let is_chosen = |m: &&Mistake| m.action == Action::Shorten && m.kind == "topics/relaxed//.log";
    let mistake = mistakes.iter().find(is_chosen).expect("the topic has a segment");
    let prepare = |seed| {
        let mut deployment = Deployment::restored(history.layout, seed, &history.current);
        mistake.make(&mut deployment, &history);
        deployment
    };
    let whole = prepare(1);
    let (universe, began) = (&whole.cluster.universe, whole.cluster.universe.now());
    let salvaged = universe.run_until(AFFECTED, salvage(whole.disk(0)));
    assert!(salvaged.iter().any(|partition| !partition.lost.is_empty()), "{salvaged:?}");
    const CUTS: u32 = 60;
    for cut in 1..=CUTS {
        let mut deployment = prepare(cut.into());
        let interrupted = deployment.disk(0).start(salvage(deployment.disk(0)));
        deployment.cluster.universe.pass((universe.now() - began) * cut / CUTS);
        deployment.cluster.crash(AFFECTED);
        drop(interrupted);
        deployment.cluster.universe.run_until(AFFECTED, salvage(deployment.disk(0)));
        assert_eq!(serves(&mut remaining(&history, &salvaged), &mut deployment), Ok(()), "power cut {cut}");
    }
}
