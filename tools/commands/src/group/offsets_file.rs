//! Parses a file of offsets, as written by `--export`, by `kafka-consumer-groups`, or by a spreadsheet.
//!
//! Each line has a topic, a partition and an offset, separated by commas, semicolons or tabs. The parser tolerates a
//! byte-order mark, a title, a header row, quotes and trailing empty cells.

use std::collections::BTreeMap;
use std::path::Path;

use client::metadata::NamedPartition;
use text::exit::UsageError;
use text::input;

/// The maximum file size, which allows a line for each of a million partitions.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads the target offset of each partition.
///
/// # Errors
/// If the file is unreadable, has an invalid line, or has no offsets for `group`.
pub(super) fn read(file: &Path, group: &str) -> anyhow::Result<BTreeMap<NamedPartition, i64>> {
    let text = input::read(file, FILE_BYTES_MAX)?;
    parse(&text, group).map_err(|says| UsageError::new(format!("{}:{says}", file.display())).into())
}

/// The column index of each field.
#[derive(Clone, Copy)]
struct Columns {
    /// The index of the group column, which `kafka-consumer-groups` adds when it exports several groups.
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
    /// The required number of cells per line, unless there is a header row.
    count: Option<usize>,
}

impl Columns {
    /// Derives the columns from a header row. Returns `None` if `cells` is not one.
    fn named(cells: &[&str]) -> Option<Columns> {
        let at = |name: &str| cells.iter().position(|cell| cell.eq_ignore_ascii_case(name));
        let (topic, partition, offset) = (at("topic")?, at("partition")?, at("offset")?);
        Some(Columns { group: at("group"), topic, partition, offset, count: None })
    }

    /// Derives the columns from the number of cells in the first data row.
    fn of(cells: &[&str]) -> Option<Columns> {
        let count = Some(cells.len());
        match cells.len() {
            3 => Some(Columns { group: None, topic: 0, partition: 1, offset: 2, count }),
            4 => Some(Columns { group: Some(0), topic: 1, partition: 2, offset: 3, count }),
            _ => None,
        }
    }
}

fn parse(text: &str, group: &str) -> Result<BTreeMap<NamedPartition, i64>, String> {
    let (mut wanted, mut columns, mut others) = (BTreeMap::new(), None, 0);
    for (number, line) in (1..).zip(text.lines()) {
        let says = |what: &str| format!("{number}: {what}");
        let mut cells: Vec<&str> =
            line.split([',', ';', '\t']).map(|cell| cell.trim().trim_matches('"').trim()).collect();
        while cells.pop_if(|cell| cell.is_empty()).is_some() {}
        let Some(first) = cells.first().filter(|first| !first.starts_with('#') && !first.starts_with("sep="))
        else {
            continue;
        };
        if columns.is_none() {
            columns = Columns::named(&cells);
            // Any other line without numbers is a title, or a header row in another language.
            let is_title = cells.len() != 2 && !cells.iter().skip(1).any(|cell| has_digit(cell));
            if columns.is_some() || (is_title && !ends_in_numbers(first)) {
                continue;
            }
        }
        let found =
            columns.or_else(|| Columns::of(&cells)).filter(|c| c.count.is_none_or(|n| n == cells.len()));
        let row =
            found.and_then(|c| Some((c, cells.get(c.topic)?, cells.get(c.partition)?, cells.get(c.offset)?)));
        let (found, topic, partition, offset) = row.ok_or_else(|| says(LINE))?;
        if topic.is_empty() {
            return Err(says(&format!("missing topic: {LINE}")));
        }
        columns = Some(found);
        let (partition, offset) = (
            digits("partition", partition)
                .and_then(|n| i32::try_from(n).map_err(|_| format!("{n} is not a valid partition"))),
            digits("offset", offset),
        );
        let (partition, offset) = (partition.map_err(|e| says(&e))?, offset.map_err(|e| says(&e))?);
        if found.group.is_some_and(|at| cells[at] != group) {
            others += 1;
            continue;
        }
        if let Some(other) =
            wanted.insert(((*topic).to_owned(), partition), offset).filter(|other| *other != offset)
        {
            return Err(says(&format!("conflicting offsets for {topic},{partition}: {other} and {offset}")));
        }
    }
    match others {
        others if wanted.is_empty() && others > 0 => {
            Err(format!(" no offsets for group {group}, only {others} for other groups"))
        }
        _ => Ok(wanted),
    }
}

const LINE: &str = "expected topic,partition,offset";

/// Parses a number that consists only of digits. Scientific notation such as `1.2E+11`, which spreadsheets use for
/// large numbers, is rejected because it has lost precision.
fn digits(what: &str, cell: &str) -> Result<i64, String> {
    let number = cell.parse::<i64>().ok().filter(|_| cell.bytes().all(|b| b.is_ascii_digit()));
    number.ok_or_else(|| format!("{cell:?} is not a valid {what}: {LINE}, with digits only in numbers"))
}

fn has_digit(cell: &str) -> bool {
    cell.bytes().any(|b| b.is_ascii_digit())
}

/// Detects a space-separated data line, which would otherwise be mistaken for a title.
fn ends_in_numbers(cell: &str) -> bool {
    cell.split_whitespace().skip(1).any(|word| word.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_files_saved_by_spreadsheets() {
        let forms = [
            "orders,0,2\norders,1,17\n",
            "orders;0;2\r\norders;1;17\r\n",
            "orders\t0\t2\norders\t1\t17",
            "\"orders\",\"0\",\"2\"\n\"orders\",\"1\",\"17\"\n",
            "Offsets of payments;;\n\nTopic;Partition;Offset\norders;0;2\norders;1;17\n;;\n",
            "sep=;\nTOPIC;PARTITION;OFFSET;\norders;0;2;\norders;1;17;\n",
            "# where it stood\norders, 0, 2\norders, 1, 17\n",
            "pay,orders,0,2\npay,orders,1,17\nother,orders,1,3\n",
            "Partition;Offset;Note;Topic\n0;2;;orders\n1;17;moved;orders\n",
            "Thema;Partition;Versatz\norders;0;2\norders;1;17\n",
        ];
        let wanted = BTreeMap::from([(("orders".to_owned(), 0), 2), (("orders".to_owned(), 1), 17)]);
        for form in forms {
            assert_eq!(parse(form, "pay").as_ref(), Ok(&wanted), "{form}");
        }
    }

    #[test]
    fn invalid_lines_are_rejected_with_their_line_number() {
        let cases = [
            ("orders,0\n", "1: expected topic,partition,offset"),
            ("orders 0 2\norders,1,3\n", "1: expected"),
            ("orders,0,2\norders,1,1.2E+11\n", "2: \"1.2E+11\" is not a valid offset"),
            ("orders,0,-1\n", "1: \"-1\" is not a valid offset"),
            ("other,orders,0,2\n", " no offsets for group pay, only 1 for other groups"),
            ("orders,0,2\nor,ders,1,2\n", "2: expected"),
            ("topic,partition,offset\n,0,17\n", "2: missing topic"),
            ("orders,0,2,x\n", "1: \"x\" is not a valid offset"),
            ("orders,0,2\nheads,in,between\n", "2: \"in\" is not a valid partition"),
            ("orders,0,2\norders,0,3\n", "2: conflicting offsets for orders,0: 2 and 3"),
            ("0,orders,2\n", "1: \"orders\" is not a valid partition"),
        ];
        for (text, says) in cases {
            let said = parse(text, "pay").expect_err(text);
            assert!(said.starts_with(says), "{text}: {said}");
        }
    }
}
