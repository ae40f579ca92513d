//! Groups rows that share a load into a *chain*, so that the shared load runs only once for all of them.
//!
//! A *lane* is one load on one broker, and a row compares two lanes. If one of a row's lanes is at either end of a
//! chain, its other lane is added next to it, so the rows A B and A C form the chain C A B. The chain runs forwards
//! for odd pairs and backwards for even ones: C A B, B A C, C A B and so on. A row's two lanes are always adjacent,
//! so each row keeps the order A B B A.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

use super::document::{Side, SideDocument};
use super::peer::{BrokerDefinition, Mode};
use super::suite::{Row, has_tls};

/// Maximum number of scenarios (rows) that are measured together as a chain. It is small because an interrupted chain
/// is repeated in full.
const ROWS_MAX: usize = 3;

/// A *lane*: one load on one broker.
#[derive(Debug, Clone)]
pub(super) struct BrokerLoad<'a> {
    /// The first scenario (row) that uses this load. The load's run directories are named after it.
    pub(super) row: &'a Row,
    /// The side that this load has in `row`.
    pub(super) side: Side,
    /// The broker that receives the load.
    pub(super) broker: Side,
    pub(super) document: SideDocument,
}

/// One scenario (row) in a group of scenarios that are measured together.
#[derive(Debug)]
pub(super) struct ChainedRow<'a> {
    pub(super) row: &'a Row,
    pub(super) ours: SideDocument,
    /// The side that Ringlog is compared with, or the reason why there is none. Without that side, the scenario is
    /// not run.
    pub(super) theirs: Result<SideDocument, String>,
    /// The indexes of the scenario's two loads in `RowChain::lanes`, with Ringlog's load first.
    lanes: Option<[usize; 2]>,
}

/// Scenarios (rows) that are measured together because they share a load.
#[derive(Debug, Default)]
pub(super) struct RowChain<'a> {
    pub(super) links: Vec<ChainedRow<'a>>,
    lanes: Vec<BrokerLoad<'a>>,
    order: VecDeque<usize>,
}

/// The broker definition and package directory of each side.
pub(super) type Peers = BTreeMap<Side, (BrokerDefinition, PathBuf)>;

impl<'a> RowChain<'a> {
    /// Returns the chain's loads in the order in which they run for the 1-based `pair`.
    pub(super) fn walk(&self, pair: u32) -> Vec<&BrokerLoad<'a>> {
        let forwards = self.order.iter().map(|index| &self.lanes[*index]);
        if pair % 2 == 1 { forwards.collect() } else { forwards.rev().collect() }
    }

    /// Returns the index of each scenario that uses the load `lane`, and the load's side in that scenario.
    pub(super) fn rows_of(&self, lane: &BrokerLoad<'_>) -> Vec<(usize, Side)> {
        let index = self.lanes.iter().position(|one| one.is(lane));
        let side = |link: &ChainedRow<'_>| match link.lanes {
            Some([ours, _]) if Some(ours) == index => Some(Side::Ours),
            Some([_, theirs]) if Some(theirs) == index => Some(Side::Theirs),
            _ => None,
        };
        let sides = self.links.iter().map(side).enumerate();
        sides.filter_map(|(row, side)| Some((row, side?))).collect()
    }

    /// Returns the number of benchmark runs that the chain needs per pair.
    pub(super) fn len(&self) -> usize {
        self.lanes.len()
    }

    /// Adds a scenario if its two loads can run next to each other in the chain. Returns whether it was added.
    fn take(&mut self, row: &'a Row, ours: &BrokerLoad<'a>, theirs: &BrokerLoad<'a>) -> bool {
        let ends =
            [self.order.front(), self.order.back()].map(|end| end.map(|index| self.lanes[*index].clone()));
        let at =
            |lane: &BrokerLoad<'_>| ends.iter().position(|end| end.as_ref().is_some_and(|end| end.is(lane)));
        let room = self.links.len() < ROWS_MAX;
        let found = match (at(ours), at(theirs)) {
            (Some(end), None) if room => Some((end, theirs)),
            (None, Some(end)) if room => Some((end, ours)),
            _ => None,
        };
        let known =
            |lanes: &[BrokerLoad<'_>], lane: &BrokerLoad<'_>| lanes.iter().position(|one| one.is(lane));
        match found {
            // The new load must not be in the chain already, or it would run twice.
            Some((end, new)) if known(&self.lanes, new).is_none() => {
                let index = self.lanes.len();
                self.lanes.push(new.clone());
                if end == 0 { self.order.push_front(index) } else { self.order.push_back(index) }
            }
            _ if self.links.is_empty() => {
                self.lanes = vec![ours.clone(), theirs.clone()];
                self.order = VecDeque::from([0, 1]);
            }
            _ => return false,
        }
        let lanes = [ours, theirs].map(|lane| known(&self.lanes, lane).expect("the lane was added above"));
        let (ours, theirs) = (ours.document.clone(), Ok(theirs.document.clone()));
        self.links.push(ChainedRow { row, ours, theirs, lanes: Some(lanes) });
        true
    }
}

impl BrokerLoad<'_> {
    /// Returns whether `self` and `other` run the same load on the same broker for the same duration.
    fn is(&self, other: &BrokerLoad<'_>) -> bool {
        let shape = |row: &Row| (row.kind, row.warm, row.duration);
        let same_broker = (self.broker, &self.document) == (other.broker, &other.document);
        same_broker && shape(self.row) == shape(other.row)
    }
}

/// Groups scenarios into chains that share loads, so that as few runs as possible are needed. Scenarios stay in
/// order, and the two loads of each scenario run consecutively.
///
/// # Errors
/// If a scenario requests a durability mode that Ringlog does not have.
pub(super) fn chains<'a>(rows: &[&'a Row], peers: &Peers) -> anyhow::Result<Vec<RowChain<'a>>> {
    let mut all: Vec<RowChain<'a>> = Vec::new();
    for row in rows {
        let (ours, theirs) = lanes(row, peers);
        let ours = ours.map_err(anyhow::Error::msg)?;
        match theirs {
            Ok(theirs) => {
                if !all.last_mut().is_some_and(|last| last.take(row, &ours, &theirs)) {
                    let mut chain = RowChain::default();
                    chain.take(row, &ours, &theirs);
                    all.push(chain);
                }
            }
            Err(reason) => {
                let link = ChainedRow { row, ours: ours.document, theirs: Err(reason), lanes: None };
                all.push(RowChain { links: vec![link], ..RowChain::default() });
            }
        }
    }
    Ok(all)
}

/// Returns a scenario's loads for Ringlog and for the other side. Each is an error message if its broker lacks the
/// requested durability mode.
fn lanes<'a>(
    row: &'a Row,
    peers: &Peers,
) -> (Result<BrokerLoad<'a>, String>, Result<BrokerLoad<'a>, String>) {
    let lane = |side, broker, word: &str, workload: &str, flags: &[String]| {
        let (peer, _) = &peers[&broker];
        match peer.mode(word) {
            _ if has_tls(flags) && peer.start.tls.is_empty() => {
                Err(format!("the definition of {} {} has no TLS settings", peer.title, peer.version))
            }
            Some(mode) => {
                Ok(BrokerLoad { row, side, broker, document: side_document(peer, mode, workload, flags) })
            }
            None => Err(format!("{} {} offers no {word} mode", peer.title, peer.version)),
        }
    };
    let flags = [&row.flags[..], &row.ours_flags].concat();
    let ours = lane(Side::Ours, Side::Ours, &row.ours, &row.workload, &flags);
    let theirs = match (&row.beside, &row.theirs) {
        (Some(beside), _) => {
            let workload = beside.workload.as_ref().unwrap_or(&row.workload);
            lane(Side::Theirs, Side::Ours, &beside.mode, workload, &beside.flags)
        }
        (None, Some(word)) => lane(Side::Theirs, Side::Theirs, word, &row.workload, &row.flags),
        (None, None) => Err("the row defines no baseline to compare with".to_string()),
    };
    (ours, theirs)
}

/// Returns the topic settings for a broker in the given mode.
pub(super) fn topic(peer: &BrokerDefinition, mode: &Mode) -> BTreeMap<String, String> {
    let mut all = peer.topic.clone();
    all.extend(mode.topic.clone());
    all
}

fn side_document(peer: &BrokerDefinition, mode: &Mode, workload: &str, flags: &[String]) -> SideDocument {
    SideDocument {
        broker: format!("{} {}", peer.title, peer.version),
        mode: mode.name.clone(),
        flushed: mode.flushed,
        meaning: mode.meaning.clone(),
        workload: workload.to_string(),
        flags: flags.to_vec(),
        topic: topic(peer, mode),
    }
}

#[cfg(test)]
mod tests {
    use super::super::suite::Suite;
    use super::*;

    fn perf() -> PathBuf {
        PathBuf::from(env!("CARGO_MANIFEST_DIR"))
    }

    fn peers(theirs: &str) -> Peers {
        let peer = |name: &str| {
            (BrokerDefinition::read(&perf().join("peers"), name).expect("a peer"), PathBuf::new())
        };
        BTreeMap::from([(Side::Ours, peer("ringlog")), (Side::Theirs, peer(theirs))])
    }

    fn walked(chain: &RowChain<'_>, pair: u32) -> Vec<(Side, String)> {
        chain.walk(pair).iter().map(|lane| (lane.broker, lane.document.mode.clone())).collect()
    }

    #[test]
    fn rows_that_share_a_load_form_one_chain_with_that_load_in_the_middle() {
        let lab = Suite::read(&perf()).expect("the lab");
        let names = ["saturated-16k", "saturated-16k-flushed"].map(str::to_string);
        let rows = lab.rows(false, &names).expect("rows");
        let all = chains(&rows, &peers("kafka")).expect("chains");
        assert_eq!((all.len(), all[0].len(), all[0].links.len()), (1, 3, 2));
        let forwards = walked(&all[0], 1);
        let modes: Vec<&str> = forwards.iter().map(|(_, mode)| mode.as_str()).collect();
        assert_eq!(modes, ["flush.messages=1", "flushed", "page cache"]);
        assert_eq!(walked(&all[0], 2), forwards.into_iter().rev().collect::<Vec<_>>());
    }

    #[test]
    fn built_in_scenarios_run_their_two_loads_consecutively_and_repeat_no_load() {
        let lab = Suite::read(&perf()).expect("the lab");
        for peer in ["kafka", "tansu", "ringlog"] {
            let rows = lab.rows(true, &[]).expect("rows");
            let all = chains(&rows, &peers(peer)).expect("chains");
            assert_eq!(all.iter().map(|chain| chain.links.len()).sum::<usize>(), lab.row.len());
            for chain in &all {
                let walk = chain.walk(1);
                for (index, link) in chain.links.iter().enumerate().filter(|(_, link)| link.theirs.is_ok()) {
                    let has =
                        |lane: &&&BrokerLoad<'_>| chain.rows_of(lane).iter().any(|(row, _)| *row == index);
                    let at: Vec<usize> =
                        walk.iter().enumerate().filter(|(_, lane)| has(lane)).map(|(at, _)| at).collect();
                    assert_eq!(at.len(), 2, "{peer}: {}", link.row.name);
                    assert_eq!(at[1] - at[0], 1, "{peer}: {}", link.row.name);
                }
                for (at, lane) in walk.iter().enumerate() {
                    assert!(walk[..at].iter().all(|before| !before.is(lane)), "{peer}: {}", lane.row.name);
                }
            }
        }
    }

    #[test]
    fn a_scenario_without_a_second_side_has_no_runs_and_gives_the_reason() {
        let lab = Suite::read(&perf()).expect("the lab");
        let rows = lab.rows(false, &["depth1-flushed".to_string()]).expect("a row");
        let all = chains(&rows, &peers("tansu")).expect("chains");
        assert!(all[0].links[0].theirs.as_ref().is_err_and(|why| why.contains("flushed")), "{all:?}");
        assert_eq!(all[0].len(), 0);
    }
}
