//! A capacity comparison as text.

use report::compare::capacity::{CapacityDocument, SystemCapacity};
use report::curve::{CurvePoint, PointLatency, RateStatus, rate_text};
use report::latency::percentile::Percentile;
use text::units;

use super::writer::TextFormat;

/// The leading columns of a row, which are comparable between different rates.
const RATE_COLUMNS: usize = 4;

/// The systems, every tested rate, the highest sustainable rates and the notes.
pub fn render(document: &CapacityDocument, format: TextFormat) -> String {
    let percentile = document.main_percentile();
    let [produce, end_to_end] = PointLatency::ALL.map(|latency| format!("{} {percentile}", latency.word()));
    let headings = ["", "result", "records/s", "MB/s", &produce, &end_to_end, "CPU s/GB"];
    let name = |system: &SystemCapacity| format!("{} {}", system.id, system.name);
    let systems = || document.systems.iter();

    let mut out = format.heading("Compared systems");
    let setups =
        systems().map(|system| format!("{}: {} · {}", name(system), system.target, system.durability()));
    out += &format.notes(&setups.collect::<Vec<_>>());

    let mut points: Vec<_> =
        systems().flat_map(|system| system.sweep.points.iter().map(move |point| (system, point))).collect();
    points.sort_by(|(_, a), (_, b)| a.records_per_s.total_cmp(&b.records_per_s));
    let rows = points
        .into_iter()
        .map(|(system, point)| row(name(system), point.status().word(), Some(point), percentile));
    out += &format.heading("Tested rates");
    out += &format.table(&headings, 2, rows);

    let rows = systems().map(|system| {
        let result = match system.sweep.status() {
            _ if system.sweep.data_check_failed() => "DATA CHECK FAILED",
            RateStatus::Passed if system.sweep.is_lower_bound() => "at least",
            RateStatus::Passed => "sustains",
            RateStatus::Failed => "none",
            RateStatus::NotAssessed => "not assessed",
        };
        let mut cells = row(name(system), result, system.sweep.highest_sustainable(), percentile);
        cells.truncate(RATE_COLUMNS);
        cells.push(if system.sweep.data_check_failed() {
            "–".to_string()
        } else {
            system.sweep.sustainable.range.text()
        });
        cells
    });
    out += &format.heading("Highest sustainable rate");
    out += &format.table(&[&headings[..RATE_COLUMNS], &["capacity"]].concat(), 2, rows);
    if document.common_rate.is_some() {
        let rows = systems().enumerate().filter_map(|(index, system)| {
            let point = &system.sweep.points[document.common_point(index)?];
            Some(row(name(system), point.status().word(), Some(point), percentile))
        });
        out += &format.heading("At the highest common rate");
        out += &format.table(&headings, 2, rows);
    }
    let reasons = systems().map(|system| {
        format!("{}: {} ({}).", system.id, system.sweep.next_rate_verdict(), system.sweep.deciding_trials())
    });
    out + &format.notes(&reasons.chain(document.notes()).collect::<Vec<_>>())
}

fn row(name: String, result: &str, point: Option<&CurvePoint>, percentile: Percentile) -> Vec<String> {
    let backlog = point.and_then(CurvePoint::backlog_growth).map_or("", |_| " (growing backlog)");
    let time = |latency| Some(units::with_unit(point?.latency_us(latency, percentile)?, "us"));
    let mark = point.and_then(|point| point.latency_mark(percentile));
    let mark = mark.map(|mark| format!(" ({mark})")).unwrap_or_default();
    let figures = [
        point.map(|point| rate_text(point.records_per_s)),
        point.map(|point| units::significant(point.mb_per_s)),
        time(PointLatency::Response).map(|time| time + &mark),
        time(PointLatency::EndToEnd),
        point.and_then(|point| point.cpu_seconds_per_gb).map(units::significant),
    ];
    [name, format!("{result}{backlog}")]
        .into_iter()
        .chain(figures.map(|cell| cell.unwrap_or_else(|| "–".to_string())))
        .collect()
}
