//! Formats a reassignment plan as text or JSON.

use std::fmt::Write;

use base::NodeId;
use cluster::controller::balance::{PartitionMove, PlannerPartition, duration, steps};
use serde_json::{Value, json};
use text::units;

use super::execute::numbers;
use super::survey::ClusterSurvey;
use crate::table::{counted, table_within};

/// The maximum number of moves in text output. JSON output lists all of them.
const ROWS_MAX: usize = 20;

/// A reassignment plan, with the context needed to print it.
pub(super) struct PlanSummary<'a> {
    pub(super) survey: &'a ClusterSurvey,
    pub(super) moves: &'a [PartitionMove],
    /// The replication throttle in bytes per second, or 0 for unlimited.
    pub(super) rate: u64,
}

/// The load that is assigned to one broker.
struct BrokerLoad {
    bytes: u64,
    replicas: usize,
    leads: usize,
}

impl PlanSummary<'_> {
    fn bytes(&self) -> u64 {
        self.moves.iter().map(|one| one.bytes).sum()
    }

    /// Estimates the plan's duration from the throttle. Returns `None` if there is no throttle.
    fn seconds(&self) -> Option<u64> {
        let holdings = &self.survey.holdings;
        (self.rate > 0).then(|| duration(holdings, &steps(holdings, self.moves), self.rate))
    }

    fn after(&self) -> Vec<PlannerPartition> {
        let mut after = self.survey.holdings.clone();
        for one in self.moves {
            after[one.input_index].replicas.clone_from(&one.replicas);
        }
        after
    }

    /// Returns the plan's JSON fields: partitions, bytes, seconds and brokers.
    pub(super) fn json(&self) -> [(&'static str, Value); 4] {
        let one = |one: &PartitionMove| {
            let ((topic, partition), old) =
                (&self.survey.places[one.input_index], &self.survey.holdings[one.input_index].replicas);
            json!({"topic": topic, "partition": partition, "replicas": numbers(old),
                "new_replicas": numbers(&one.replicas), "bytes": one.bytes})
        };
        let after = self.after();
        let broker = |member: &cluster::controller::balance::PlannerBroker| {
            let (old, new) = (load(&self.survey.holdings, member.node), load(&after, member.node));
            json!({"id": member.node.0, "rack": member.rack, "bytes": old.bytes, "replicas": old.replicas,
                "leads": old.leads, "new_bytes": new.bytes, "new_replicas": new.replicas, "new_leads": new.leads})
        };
        [
            ("partitions", self.moves.iter().map(one).collect::<Vec<_>>().into()),
            ("bytes", self.bytes().into()),
            ("seconds", self.seconds().into()),
            ("brokers", self.survey.members.iter().map(broker).collect::<Vec<_>>().into()),
        ]
    }

    /// Formats the plan as text of at most `room` terminal columns.
    pub(super) fn text(&self, room: Option<usize>) -> String {
        let change = |old: String, new: String| if old == new { old } else { format!("{old} -> {new}") };
        let after = self.after();
        let brokers: Vec<Vec<String>> = self
            .survey
            .members
            .iter()
            .map(|member| {
                let (old, new) = (load(&self.survey.holdings, member.node), load(&after, member.node));
                vec![
                    member.node.0.to_string(),
                    member.rack.clone().unwrap_or_else(|| "-".to_owned()),
                    change(units::bytes(old.bytes), units::bytes(new.bytes)),
                    change(old.replicas.to_string(), new.replicas.to_string()),
                    change(old.leads.to_string(), new.leads.to_string()),
                ]
            })
            .collect();
        let mut out = table_within(room, &["BROKER", "RACK", "BYTES", "REPLICAS", "LEADERS"], &brokers);
        let list = |nodes: &[NodeId]| numbers(nodes).iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let row = |one: &PartitionMove| {
            let ((topic, partition), old) =
                (&self.survey.places[one.input_index], &self.survey.holdings[one.input_index].replicas);
            vec![
                topic.clone(),
                partition.to_string(),
                list(old),
                list(&one.replicas),
                units::bytes(one.bytes),
            ]
        };
        let rows: Vec<_> = self.moves.iter().take(ROWS_MAX).map(row).collect();
        if !rows.is_empty() {
            out.push_str(&table_within(room, &["TOPIC", "PARTITION", "FROM", "TO", "BYTES"], &rows));
        }
        if self.moves.len() > ROWS_MAX {
            let _ = writeln!(out, "and {} more (--format json lists all)", self.moves.len() - ROWS_MAX);
        }
        let (count, bytes) = (counted(self.moves.len(), "partition"), units::bytes(self.bytes()));
        let time = match self.seconds() {
            Some(seconds) => {
                let rate = units::bytes(self.rate);
                format!("about {} at {rate}/s per broker", units::about(seconds as f64))
            }
            None => "unthrottled".to_owned(),
        };
        let _ = match self.moves {
            [] => writeln!(out, "no partitions need to move"),
            _ => writeln!(out, "{count} to move, {bytes} to copy: {time}"),
        };
        out
    }
}

fn load(holdings: &[PlannerPartition], node: NodeId) -> BrokerLoad {
    let held = || holdings.iter().filter(|holding| holding.replicas.contains(&node));
    BrokerLoad {
        bytes: held().map(|holding| holding.bytes).sum(),
        replicas: held().count(),
        leads: held().filter(|holding| holding.replicas.first() == Some(&node)).count(),
    }
}

#[cfg(test)]
mod tests {
    use cluster::controller::balance::{BrokerAvailability, PlannerBroker, plan};

    use super::*;

    #[test]
    fn plan_shows_the_change_for_each_broker() {
        let member = |node| PlannerBroker {
            node: NodeId(node),
            rack: None,
            capacity: None,
            availability: BrokerAvailability::Active,
        };
        let holding = PlannerPartition {
            replicas: vec![NodeId(1)],
            bytes: 40_000_000,
            is_fixed: false,
            may_shrink: false,
        };
        let survey = ClusterSurvey {
            members: vec![member(1), member(2)],
            holdings: vec![holding; 2],
            places: vec![("orders".to_owned(), 0), ("orders".to_owned(), 1)],
            leaderless: Vec::new(),
        };
        let plan = plan(&survey.members, &survey.holdings);
        let planned = PlanSummary { survey: &survey, moves: &plan.moves, rate: 20_000_000 };
        let expected = "\
BROKER  RACK  BYTES                 REPLICAS  LEADERS
1       -     76.3 MiB -> 38.1 MiB  2 -> 1    2 -> 1
2       -     0 B -> 38.1 MiB       0 -> 1    0 -> 1
TOPIC   PARTITION  FROM  TO  BYTES
orders  0          1     2   38.1 MiB
1 partition to move, 38.1 MiB to copy: about 2 s at 19.1 MiB/s per broker
";
        assert_eq!(planned.text(None), expected);
        let [partitions, bytes, seconds, brokers] = planned.json().map(|(_, value)| value);
        assert_eq!(
            (&partitions[0]["new_replicas"], bytes, seconds),
            (&json!([2]), json!(40_000_000), json!(2))
        );
        assert_eq!((&brokers[1]["replicas"], &brokers[1]["new_replicas"]), (&json!(0), &json!(1)));
        let nothing = PlanSummary { moves: &[], ..planned }.text(None);
        assert!(nothing.ends_with("\nno partitions need to move\n"), "{nothing}");
    }
}
