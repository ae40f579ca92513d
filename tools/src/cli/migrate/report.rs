//! Sums and prints the results of `ringlog migrate verify`.

use std::collections::BTreeMap;

use commands::migrate::positions::GroupPosition;
use commands::output::{OutputFormat, print_json};
use commands::printable::printable;
use commands::table::{counted, table};
use serde_json::{Value, json};

use super::compare::{GroupCounts, RecordCounts};

/// ListGroups omits unauthorized groups without an error, so the reason cannot be determined.
const NO_GROUPS: &str = "no group was compared: the source's user may lack Describe on the groups, no group has \
    committed offsets for these topics, or all such groups are ignored";

#[derive(Default)]
struct GroupTotals {
    counts: GroupCounts,
    /// The partitions with records in which the group has no valid offset on the target, as `TOPIC:PARTITION`.
    without_offset: Vec<String>,
}

/// The results for all topics and groups.
#[derive(Default)]
pub(super) struct VerifyReport {
    topics: BTreeMap<String, RecordCounts>,
    groups: BTreeMap<String, GroupTotals>,
    pub(super) problems: Vec<String>,
    /// The topics that still need `prepare --finish`.
    pub(super) unfinished: Vec<String>,
    /// The partitions of each topic whose order was not compared, because the clusters hold different records.
    pub(super) order_unchecked: BTreeMap<String, Vec<i32>>,
}

impl VerifyReport {
    pub(super) fn add_records(&mut self, topic: &str, counts: RecordCounts) {
        let total = self.topics.entry(topic.to_owned()).or_default();
        total.records += counts.records;
        total.missing += counts.missing;
        total.expired += counts.expired;
        total.extra += counts.extra;
    }

    pub(super) fn add_group(
        &mut self,
        topic: &str,
        index: i32,
        position: &GroupPosition,
        counts: GroupCounts,
    ) {
        let total = self.groups.entry(position.group.clone()).or_default();
        total.counts.missed += counts.missed;
        total.counts.reread += counts.reread;

        // MirrorMaker copies no offsets for an empty partition.
        if position.target.is_none() && counts.missed + counts.reread > 0 {
            total.without_offset.push(format!("{topic}:{index}"));
        }
    }

    /// Prints the report, and returns whether the verification passed.
    pub(super) fn conclude(mut self, format: OutputFormat) -> bool {
        for (topic, counts) in self.topics.iter().filter(|(_, counts)| counts.missing > 0) {
            self.problems.push(format!("topic {topic}: the target lacks {} of its records", counts.missing));
        }
        for (group, total) in &self.groups {
            if !total.without_offset.is_empty() {
                let partitions = total.without_offset.join(", ");
                self.problems
                    .push(format!("group {group} has no valid offset on the target for {partitions}"));
            } else if total.counts.missed > 0 {
                self.problems
                    .push(format!("group {group} would miss {} of its unread records", total.counts.missed));
            }
        }

        if format.is_json() {
            self.print_as_json();
        } else {
            self.print_as_text();
        }
        self.problems.is_empty()
    }

    /// Describes the checks that could not be made. They do not fail the verification.
    fn warnings(&self) -> Vec<String> {
        let order = self.order_unchecked.iter().map(|(topic, partitions)| {
            let partitions = counted(partitions.len(), "partition");
            format!("topic {topic}: the order was not checked in {partitions} with extra, missing or expired records")
        });
        self.groups.is_empty().then(|| NO_GROUPS.to_owned()).into_iter().chain(order).collect()
    }

    fn print_as_json(&self) {
        let topics = self.topics.iter().map(|(topic, counts)| {
            json!({"topic": topic, "records": counts.records, "missing": counts.missing,
                "expired": counts.expired, "extra": counts.extra})
        });
        let groups = self.groups.iter().map(|(group, total)| {
            json!({"group": group, "missed": total.counts.missed, "reread": total.counts.reread,
                "without_offset": total.without_offset})
        });

        print_json([
            ("passed", Value::Bool(self.problems.is_empty())),
            ("problems", json!(self.problems)),
            ("warnings", json!(self.warnings())),
            ("unfinished", json!(self.unfinished)),
            ("topics", Value::Array(topics.collect())),
            ("groups", Value::Array(groups.collect())),
        ]);
    }

    fn print_as_text(&self) {
        if self.problems.is_empty() && self.groups.is_empty() {
            println!("Passed: no record is missing.");
        } else if self.problems.is_empty() {
            println!("Passed: no record is missing, and no group would miss one.");
        } else {
            println!("Failed: do not switch the clients over yet.");
        }
        for problem in &self.problems {
            println!("  {}", printable(problem));
        }
        for warning in self.warnings() {
            println!("  warning: {}", printable(&warning));
        }

        let topics = self.topics.iter().map(|(topic, counts)| {
            row(topic, &[counts.records, counts.missing, counts.expired, counts.extra])
        });
        print!(
            "\n{}",
            table(&["TOPIC", "RECORDS", "MISSING", "EXPIRED", "EXTRA"], &topics.collect::<Vec<_>>())
        );
        let groups =
            self.groups.iter().map(|(group, total)| row(group, &[total.counts.missed, total.counts.reread]));
        print!("\n{}", table(&["GROUP", "MISSED", "REREAD"], &groups.collect::<Vec<_>>()));

        if self.problems.is_empty() && !self.unfinished.is_empty() {
            let topics = counted(self.unfinished.len(), "topic");
            println!("\nNext, stop MirrorMaker and run `ringlog migrate prepare --finish` for {topics}.");
        }
    }
}

fn row(name: &str, counts: &[u64]) -> Vec<String> {
    std::iter::once(name.to_owned()).chain(counts.iter().map(u64::to_string)).collect()
}
