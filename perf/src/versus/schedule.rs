//! Orders the runs of a comparison.
//!
//! Starting and warming up a JVM takes minutes, so rows are measured in groups. In each pair, one system runs all of
//! the group's loads and then the other does. Even pairs run backwards, which gives every row the order A B B A and
//! lets a cluster serve two pairs.

use std::collections::BTreeSet;

use report::versus::document::Side;

use super::comparison::ComparisonPlan;
use super::loads::{BrokerLoad, ResolvedRow};
use super::suite::Kind;
use crate::bench::experiment::interleaved;

/// Maximum number of distinct loads in a group. It bounds the time between the two runs of a pair.
const GROUP_LOADS_MAX: usize = 16;

/// The pair number of the extra runs without CPU pinning.
pub(super) const UNPINNED: u32 = 0;

/// One benchmark run.
#[derive(Debug)]
pub(super) struct ScheduledRun<'a> {
    pub(super) pair: u32,
    pub(super) load: &'a BrokerLoad,
    /// The rows that get the result, and the load's side in each. Never empty.
    pub(super) rows: Vec<(&'a ResolvedRow, Side)>,
}

impl ScheduledRun<'_> {
    /// Returns the run's directory, relative to the output directory.
    pub(super) fn folder(&self) -> String {
        let (resolved, side) = self.rows[0];
        let pair = if self.is_pinned() { format!("{:02}", self.pair) } else { "unpinned".to_string() };
        format!("{}/{pair}-{}", resolved.row.name, side.word())
    }

    pub(super) fn is_pinned(&self) -> bool {
        self.pair != UNPINNED
    }

    /// Returns whether `next` can use this run's cluster.
    pub(super) fn shares_cluster(&self, next: &Self) -> bool {
        let cluster = &self.load.cluster;
        let is_reusable = cluster.kind == Kind::Load && !self.load.faults.list.has_timed();
        is_reusable && *cluster == next.load.cluster && self.is_pinned() == next.is_pinned()
    }
}

/// Returns the runs in order, without those for which `is_done(row, pair, side)` holds.
pub(super) fn runs(
    plan: &ComparisonPlan,
    is_done: impl Fn(&str, u32, Side) -> bool,
) -> Vec<ScheduledRun<'_>> {
    let args = &plan.args;
    let mut all = Vec::new();
    for group in groups(plan.rows.iter()) {
        all.extend((1..=*args.pairs().end()).flat_map(|pair| runs_of_pair(&group, pair, &is_done)));
    }
    if args.unpinned || (args.full && args.is_all_local()) {
        for group in groups(plan.rows.iter()) {
            all.extend(runs_of_pair(&group, UNPINNED, &is_done));
        }
    }
    all
}

fn groups<'a>(rows: impl Iterator<Item = &'a ResolvedRow>) -> Vec<Vec<&'a ResolvedRow>> {
    let mut groups: Vec<Vec<&ResolvedRow>> = Vec::new();
    for row in rows {
        let fits = |group: &&mut Vec<&ResolvedRow>| {
            let loads = group.iter().flat_map(|member| member.loads()).chain(row.loads());
            loads.map(|(_, load)| &load.identity).collect::<BTreeSet<_>>().len() <= GROUP_LOADS_MAX
        };
        let latest = groups.iter_mut().rfind(|group| group[0].ours.cluster.nodes == row.ours.cluster.nodes);
        match latest.filter(fits) {
            Some(group) => group.push(row),
            None => groups.push(vec![row]),
        }
    }
    groups
}

fn runs_of_pair<'a>(
    group: &[&'a ResolvedRow],
    pair: u32,
    is_done: impl Fn(&str, u32, Side) -> bool,
) -> Vec<ScheduledRun<'a>> {
    let mut runs: Vec<ScheduledRun<'a>> = Vec::new();
    for &resolved in group {
        let name = &resolved.row.name;
        for (side, load) in resolved.loads().filter(|(side, _)| !is_done(name, pair, *side)) {
            // A row that compares a load with itself needs two runs.
            let is_reusable = |run: &&mut ScheduledRun<'_>| {
                run.load.identity == load.identity
                    && run.rows.iter().all(|(other, _)| other.row.name != *name)
            };
            match runs.iter_mut().find(is_reusable) {
                Some(run) => run.rows.push((resolved, side)),
                None => runs.push(ScheduledRun { pair, load, rows: vec![(resolved, side)] }),
            }
        }
    }
    // The other system's default cluster comes last, because the last cluster also serves the next pair.
    runs.sort_by(|a, b| {
        let (a, b) = (&a.load.cluster, &b.load.cluster);
        a.system.cmp(&b.system).then(b.cmp(a))
    });
    interleaved(runs, pair)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(runs: &[ScheduledRun<'_>]) -> String {
        runs.iter().map(ScheduledRun::folder).collect::<Vec<_>>().join(" ").replace("typical-", "")
    }

    #[test]
    fn three_pairs_start_each_system_twice_and_run_a_shared_load_once() {
        let plan = ComparisonPlan::parse("kafka --workload typical --pairs 3").unwrap();
        let all = runs(&plan, |_, _, _| false);
        let clusters: Vec<String> = all.chunk_by(ScheduledRun::shares_cluster).map(folders).collect();
        let expected = [
            "flushed/01-ours",
            "flushed/01-theirs default/01-theirs default/02-theirs flushed/02-theirs",
            "flushed/02-ours flushed/03-ours",
            "flushed/03-theirs default/03-theirs",
        ];
        assert_eq!(clusters, expected);
        let rest = runs(&plan, |row, pair, _| pair < 3 || row == "typical-flushed");
        assert_eq!(folders(&rest), "default/03-ours default/03-theirs");
    }

    #[test]
    fn every_built_in_row_alternates_its_sides_and_ends_with_unpinned_runs() {
        for peer in ["kafka", "tansu", "ringlog"] {
            let plan = ComparisonPlan::parse(&format!("{peer} --full --pairs 2")).unwrap();
            let all = runs(&plan, |_, _, _| false);
            for ResolvedRow { row, theirs, .. } in &plan.rows {
                let uses =
                    all.iter().flat_map(|run| &run.rows).filter(|(other, _)| other.row.name == row.name);
                let sides: Vec<Side> = uses.map(|(_, side)| *side).collect();
                if let Err(reason) = theirs {
                    assert!(peer == "tansu" && sides.is_empty(), "{}: {reason}", row.name);
                    continue;
                }
                assert_eq!(sides.len(), 6, "{}", row.name);
                assert!(sides[0] != sides[1] && sides[2..4] == [sides[1], sides[0]], "{}", row.name);
            }
        }
    }
}
