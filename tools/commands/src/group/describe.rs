//! Prints a group's description as a table or as JSON.

use std::collections::BTreeMap;

use serde_json::json;
use text::printable::printable;

use super::dead_letters::DeadLetterStall;
use super::membership::{Member, SHARE};
use super::view::{GroupDescription, PartitionProgress};
use crate::output::{OutputFormat, print_json};
use crate::table::{counted, folded, table_columns, table_within, terminal_columns};

/// The placeholder for an unknown value.
const NOTHING: &str = "-";

/// Prints group descriptions in the given format.
pub(super) fn print(views: &[GroupDescription], look: OutputFormat) {
    if look.is_json() {
        let groups: Vec<_> = views.iter().map(as_json).collect();
        print_json([("groups", groups.into())]);
        return;
    }
    for (i, view) in views.iter().enumerate() {
        if i > 0 {
            println!();
        }
        print_one(view);
    }
}

fn print_one(view: &GroupDescription) {
    let assignor = if view.assignor.is_empty() { NOTHING } else { &view.assignor };
    let lead = format!(
        "{}  {} · {} · assignor {assignor} · coordinator {} at {} · {} · lag {}{}",
        view.group,
        view.state,
        view.kind,
        view.coordinator,
        view.address,
        counted(view.members.len(), "member"),
        number(view.lag()),
        view.lag_seconds().map(|s| format!(" ({s:.1} s)")).unwrap_or_default(),
    );
    let room = terminal_columns();
    println!("{}", folded(&printable(&lead), room));
    if !view.rows.is_empty() {
        print!("{}", partitions(view, room));
    }
    for member in &view.members {
        let name = printable(&format!("member {} ({} {})", member.id, member.client_id, member.host));
        if let Some(tasks) = &member.tasks {
            println!("{name} in process {}", printable(&tasks.process));
            let roles = [("active", &tasks.active), ("standby", &tasks.standby), ("warm-up", &tasks.warmup)];
            for (role, tasks) in roles.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
                println!("  {role} tasks: {}", printable(&tasks.join(" ")));
            }
        } else if member.parts.values().all(Vec::is_empty) {
            println!("{name} has no partitions assigned");
        }
    }
    print_stalls(&view.stalls);
}

/// Prints one line for each reason, because a misconfigured topic affects all partitions in the same way.
fn print_stalls(stalls: &[DeadLetterStall]) {
    let mut by_reason: BTreeMap<&str, Vec<&DeadLetterStall>> = BTreeMap::new();
    for stall in stalls {
        by_reason.entry(&stall.reason).or_default().push(stall);
    }

    for (reason, stalls) in by_reason {
        let records: i64 = stalls.iter().map(|stall| stall.records).sum();
        let source = match stalls[..] {
            [only] => format!("partition {} of {}", only.partition, only.topic),
            _ => counted(stalls.len(), "partition"),
        };
        let line = format!("{} waiting in {source}: {reason}", counted(records as usize, "dead letter"));
        println!("{}", printable(&line));
    }
}

fn number(n: Option<i64>) -> String {
    n.map_or(NOTHING.to_owned(), |n| n.to_string())
}

/// Formats the group's partitions as a table. Members are listed below the table if they share partitions or the
/// terminal is narrow.
fn partitions(view: &GroupDescription, room: Option<usize>) -> String {
    const HEADS: [&str; 10] =
        ["TOPIC", "PARTITION", "COMMITTED", "START", "END", "LAG", "SECONDS", "MEMBER", "CLIENT", "HOST"];
    let row = |row: &PartitionProgress| {
        let member = row.members.first().map(|&at| &view.members[at]);
        let word = |word: fn(&Member) -> &str| member.map_or(NOTHING, word).to_owned();
        vec![
            row.topic.clone(),
            row.partition.to_string(),
            number(row.committed),
            number(row.start),
            number(row.end),
            number(row.lag),
            row.lag_seconds.map_or(NOTHING.to_owned(), |s| format!("{s:.1}")),
            word(|m| &m.id),
            word(|m| &m.client_id),
            word(|m| &m.host),
        ]
    };
    let mut rows: Vec<_> = view.rows.iter().map(row).collect();
    if view.kind != SHARE && room.is_none_or(|room| table_columns(&HEADS, &rows) <= room) {
        return table_within(None, &HEADS, &rows);
    }
    for (cells, row) in rows.iter_mut().zip(&view.rows) {
        cells.truncate(7);
        let numbers: Vec<_> = row.members.iter().map(|at| format!("#{}", at + 1)).collect();
        cells.push(if numbers.is_empty() { NOTHING.to_owned() } else { numbers.join(",") });
    }
    let mut heads = HEADS;
    if view.kind == SHARE {
        (heads[2], heads[7]) = ("SHARE-START", "MEMBERS");
    }
    let mut out = table_within(room, &heads[..8], &rows);
    for (at, m) in view.members.iter().enumerate() {
        out.push_str(&format!(
            "#{} {}\n   {} at {}\n",
            at + 1,
            printable(&m.id),
            printable(&m.client_id),
            printable(&m.host)
        ));
    }
    out
}

fn as_json(view: &GroupDescription) -> serde_json::Value {
    let partition = |row: &PartitionProgress| {
        let members: Vec<_> = row.members.iter().map(|&at| &view.members[at].id).collect();
        json!({"topic": row.topic, "partition": row.partition, "committed_offset": row.committed,
            "start_offset": row.start, "end_offset": row.end, "lag": row.lag, "lag_seconds": row.lag_seconds,
            "member": members.first(), "members": members})
    };
    let member = |m: &Member| {
        let parts: serde_json::Map<_, _> =
            m.parts.iter().map(|(topic, list)| (topic.clone(), list.clone().into())).collect();
        let mut member = json!({"id": m.id, "instance": m.instance, "client_id": m.client_id, "host": m.host,
            "partitions": parts});
        if let Some(tasks) = &m.tasks {
            member["process_id"] = json!(tasks.process);
            member["tasks"] =
                json!({"active": tasks.active, "standby": tasks.standby, "warmup": tasks.warmup});
        }
        member
    };
    let stall = |stall: &DeadLetterStall| json!({"topic": stall.topic, "partition": stall.partition, "records": stall.records, "reason": stall.reason});
    json!({"group": view.group, "state": view.state, "type": view.kind, "assignor": view.assignor,
        "coordinator": view.coordinator, "lag": view.lag(), "lag_seconds": view.lag_seconds(),
        "members": view.members.iter().map(member).collect::<Vec<_>>(),
        "waiting_dead_letters": view.stalls.iter().map(stall).collect::<Vec<_>>(),
        "partitions": view.rows.iter().map(partition).collect::<Vec<_>>()})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> GroupDescription {
        let member = Member {
            id: "ringlog-0b2f1f7c-6f0e-4a39-9c55-0a4d2f6f0a11".to_owned(),
            instance: None,
            client_id: "ringlog".to_owned(),
            host: "/127.0.0.1".to_owned(),
            parts: [("orders".to_owned(), vec![0])].into(),
            tasks: None,
        };
        let row = PartitionProgress {
            topic: "orders".to_owned(),
            partition: 0,
            committed: Some(3),
            start: Some(0),
            end: Some(5),
            lag: Some(2),
            lag_seconds: Some(12.5),
            members: vec![0],
        };
        GroupDescription {
            group: "pay".to_owned(),
            coordinator: 1,
            address: "127.0.0.1:9092".to_owned(),
            state: "Stable".to_owned(),
            kind: "classic",
            assignor: "range".to_owned(),
            members: vec![member],
            rows: vec![row],
            stalls: Vec::new(),
        }
    }

    #[test]
    fn group_table_fits_a_terminal_and_is_not_wrapped_in_a_pipe() {
        let whole = partitions(&view(), None);
        assert_eq!(whole.lines().count(), 2, "{whole}");
        let fitted = partitions(&view(), Some(80));
        assert!(fitted.lines().all(|line| line.chars().count() <= 80), "{fitted}");
        assert!(fitted.contains("12.5     #1") && fitted.contains("#1 ringlog-0b2f1f7c-6f0e"), "{fitted}");
    }
}
