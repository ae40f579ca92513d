//! Sums and prints the results of `ringlog migrate verify`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use commands::migrate::clusters::MigratedTopic;
use commands::migrate::start_offsets;
use commands::output::{OutputFormat, print_json};
use commands::table::{counted, table};
use serde_json::{Value, json};
use text::printable::printable;

use super::batches::CodecSet;
use super::partition::{CopyFault, PartitionResult, TargetOffset};
use super::sorted::{GroupCounts, RecordCounts};

const NO_GROUPS: &str =
    "no group was compared: none has offsets for these topics, or all such groups are ignored";

const HIDDEN_GROUPS: &str = "the source shows no group for these topics, but its user lacks Describe on all groups; \
    grant it, or pass --ignore-group '*' if no group reads these topics";

#[derive(Default)]
struct GroupTotals {
    counts: GroupCounts,
    /// The partitions with records in which the group has no valid offset on the target, as `TOPIC:PARTITION`.
    without_offset: Vec<String>,
    /// The empty partitions in which `prepare --finish` will commit its offset.
    pending_offsets: Vec<String>,
}

/// The results for all topics and groups.
#[derive(Default)]
pub(super) struct VerifyReport {
    topics: BTreeMap<String, RecordCounts>,
    /// Each topic's codecs on the source and on the target.
    codecs: BTreeMap<String, [CodecSet; 2]>,
    groups: BTreeMap<String, GroupTotals>,
    problems: Vec<String>,
    /// The topics whose copy does not merely lag.
    faulty: BTreeSet<String>,
    /// The topics that still need `prepare --finish`.
    unfinished: BTreeSet<String>,
    /// The topics whose source has records after the compared ones.
    pub(super) growing: BTreeSet<String>,
    /// The topics whose copy has records after the compared ones.
    pub(super) growing_copies: BTreeSet<String>,
    /// See [`PartitionResult::lacks_initial_start`].
    without_initial_start: BTreeSet<String>,
    pub(super) share_groups: BTreeSet<String>,
    pub(super) are_groups_hidden: bool,
    /// The number of partitions that continued from saved progress.
    resumed: usize,
    pub(super) bytes_read: u64,
    pub(super) elapsed: Duration,
}

impl VerifyReport {
    pub(super) fn add_settings(&mut self, topic: &MigratedTopic) {
        let name = &topic.source.name;
        let Some((_, settings)) = &topic.target else {
            self.problems.push(format!("topic {name} does not exist on the target"));
            return;
        };

        for difference in topic.partition_difference().into_iter().chain(topic.plan.mismatches(settings)) {
            self.problems.push(format!("topic {name}: {difference}"));
        }
        if topic.plan.needs_last_step(settings) {
            self.unfinished.insert(name.clone());
        }
    }

    pub(super) fn add_partition(
        &mut self,
        topic: &str,
        index: i32,
        result: &PartitionResult,
        codecs: [CodecSet; 2],
    ) {
        self.topics.entry(topic.to_owned()).or_default().add(result.records.counts);
        self.resumed += usize::from(result.records.is_resumed);
        let known = self.codecs.entry(topic.to_owned()).or_default();
        known.iter_mut().zip(codecs).for_each(|(known, codecs)| known.extend(codecs));

        if let Some(fault) = result.records.fault {
            self.problems.push(format!("partition {topic}/{index}: {}", describe(fault)));
            self.faulty.insert(topic.to_owned());
        } else if result.lacks_initial_start {
            self.without_initial_start.insert(topic.to_owned());
        }

        for group in &result.groups {
            let total = self.groups.entry(group.group.clone()).or_default();
            total.counts.missed += group.counts.missed;
            total.counts.reread += group.counts.reread;

            match group.offset {
                TargetOffset::Valid => {}
                TargetOffset::Missing => total.without_offset.push(format!("{topic}:{index}")),
                TargetOffset::Pending => {
                    total.pending_offsets.push(format!("{topic}:{index}"));
                    self.unfinished.insert(topic.to_owned());
                }
            }
        }
    }

    /// Prints the report, and returns whether the verification passed.
    pub(super) fn conclude(mut self, format: OutputFormat) -> bool {
        self.add_topic_problems();
        self.add_group_problems();

        if format.is_json() {
            self.print_as_json();
        } else {
            self.print_as_text();
        }
        self.problems.is_empty()
    }

    fn add_topic_problems(&mut self) {
        for topic in &self.growing {
            self.problems.push(format!(
                "topic {topic}: the source has new records or an open transaction; stop its producers"
            ));
        }

        // A copy that lags is expected to grow, and fails for its lag.
        for topic in self.growing_copies.difference(&self.growing) {
            if self.topics[topic].missing == 0 {
                self.problems.push(format!(
                    "topic {topic}: the target has new records or an open transaction; stop its producers other than \
                     MirrorMaker, and verify again"
                ));
            }
        }

        for (topic, counts) in self.topics.iter().filter(|(_, counts)| counts.missing > 0) {
            let cause = if self.faulty.contains(topic) {
                ""
            } else {
                ", which are the latest and may not be copied yet"
            };
            self.problems
                .push(format!("topic {topic}: the target lacks {} of its records{cause}", counts.missing));
        }
    }

    fn add_group_problems(&mut self) {
        if self.are_groups_hidden {
            self.problems.push(HIDDEN_GROUPS.to_owned());
        }

        for (group, total) in &self.groups {
            if !total.without_offset.is_empty() {
                let partitions = total.without_offset.join(", ");
                self.problems
                    .push(format!("group {group} has no valid offset on the target for {partitions}"));
            } else if total.counts.missed > 0 && self.share_groups.contains(group) {
                self.problems.push(format!(
                    "share group {group} would miss {} of its unfinished records; let it finish on the source, or \
                     leave it out with --ignore-group",
                    total.counts.missed
                ));
            } else if total.counts.missed > 0 {
                self.problems
                    .push(format!("group {group} would miss {} of its unread records", total.counts.missed));
            }
        }
    }

    /// Describes the risks that do not fail the verification.
    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.groups.is_empty() && !self.are_groups_hidden {
            warnings.push(NO_GROUPS.to_owned());
        }

        for topic in &self.without_initial_start {
            warnings.push(format!(
                "topic {topic}: {} has no start offsets for it, so any record that the source has ever deleted can \
                 explain an extra one; run `verify` in the directory where `prepare` saved them",
                start_offsets::FILE_NAME
            ));
        }
        for (topic, [source, target]) in &self.codecs {
            warnings.extend(target.optional_beyond(*source).map(|codec| {
                format!("topic {topic}: only the copy uses {codec}; check that all its consumers support that codec")
            }));
        }
        for (group, total) in self.groups.iter().filter(|(_, total)| !total.pending_offsets.is_empty()) {
            let partitions = total.pending_offsets.join(", ");
            warnings.push(format!(
                "group {group} has no offset in the empty {partitions} until you run `prepare --finish`"
            ));
        }
        warnings
    }

    fn print_as_json(&self) {
        let topics = self.topics.iter().map(|(topic, counts)| {
            json!({"topic": topic, "records": counts.records, "missing": counts.missing,
                "expired": counts.expired, "extra": counts.extra})
        });
        let groups = self.groups.iter().map(|(group, total)| {
            json!({"group": group, "missed": total.counts.missed, "reread": total.counts.reread,
                "without_offset": total.without_offset, "pending_offsets": total.pending_offsets})
        });

        print_json([
            ("passed", Value::Bool(self.problems.is_empty())),
            ("problems", json!(self.problems)),
            ("warnings", json!(self.warnings())),
            ("unfinished", json!(self.unfinished)),
            ("topics", Value::Array(topics.collect())),
            ("groups", Value::Array(groups.collect())),
            ("bytes_read", json!(self.bytes_read)),
            ("resumed_partitions", json!(self.resumed)),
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

        let (megabytes, seconds) = (self.bytes_read as f64 / 1e6, self.elapsed.as_secs_f64());
        let resumed = counted(self.resumed, "partition");
        println!("\nRead {megabytes:.1} MB in {seconds:.1} s; {resumed} continued from saved progress.");

        if self.problems.is_empty() && !self.unfinished.is_empty() {
            let topics = counted(self.unfinished.len(), "topic");
            println!("\nNext, stop MirrorMaker and run `ringlog migrate prepare --finish` for {topics}.");
        }
    }
}

fn describe(fault: CopyFault) -> String {
    match fault {
        CopyFault::Foreign(count) => {
            format!(
                "the target has {} that the source has aborted, deleted or never had",
                counted(count as usize, "record")
            )
        }
        CopyFault::Gap => "records are missing or outdated before others that were copied".to_owned(),
        CopyFault::Order { target_offset } => {
            format!("the records are in another order from offset {target_offset} on the target")
        }
    }
}

fn row(name: &str, counts: &[u64]) -> Vec<String> {
    std::iter::once(name.to_owned()).chain(counts.iter().map(u64::to_string)).collect()
}
