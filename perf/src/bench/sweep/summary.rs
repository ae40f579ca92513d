//! Formats the results of a sweep for the terminal.

use report::curve::{
    CurveDocument, CurveKind, CurvePoint, LimitingFactor, PointLatency, RateStatus, bracket, is_futile,
    rate_text,
};
use report::latency::quantile::P50;
use text::units;

/// Formats a trial or a point as one line.
pub(super) fn line(document: &CurveDocument, point: &CurvePoint) -> String {
    let percentile = CurveDocument::main_percentile(&[document]);
    let time = |latency, percentile| {
        point.latency_us(latency, percentile).map_or_else(|| "-".to_string(), |us| units::with_unit(us, "us"))
    };
    let mut line = format!(
        "{:>2} {:>9}/s {:>7.1} MB/s",
        point.run.trim_start_matches('0'),
        rate_text(point.records_per_s),
        point.mb_per_s
    );
    for shown in std::collections::BTreeSet::from([P50.into(), percentile]) {
        line += &format!("  {shown} {:>7}", time(PointLatency::Response, shown));
    }
    if point.consumers.is_some() {
        line += &format!("  end-to-end {percentile} {:>7}", time(PointLatency::EndToEnd, percentile));
    }
    if let Some(ms) = point.faults.as_ref().and_then(|faults| faults.pause_ms) {
        line += &format!("  pause {:>7}", units::with_unit(ms, "ms"));
    }
    let [mark, tally] = [point.latency_mark(percentile), point.tally()]
        .map(|text| text.map(|text| format!(" ({text})")).unwrap_or_default());
    format!("{line}{mark}  {}{tally}", point.verdict())
}

/// Formats the result, followed by the rates that decide a search, or by all rates of a curve.
pub(super) fn summary(document: &CurveDocument) -> String {
    let mut lines = vec![format!(" {}.", document.sustainable.sentence)];
    lines.extend(document.fault_sentence().map(|sentence| format!(" {sentence}.")));

    let (best, next) = bracket(&document.points);
    let points: Vec<&CurvePoint> = match document.kind {
        CurveKind::Search => best.into_iter().chain(next).collect(),
        CurveKind::Curve => document.by_rate().into_iter().map(|(_, point)| point).collect(),
    };
    lines.extend(points.into_iter().map(|point| line(document, point)));

    if document.status() == RateStatus::Passed {
        lines.push(format!(" capacity {} records/s", document.sustainable.range.text()));
    }
    if let Some(max) = document.max_records_per_s {
        lines.push(format!(" maximum {} records/s in a closed loop", rate_text(max)));
    }
    lines.extend(document.notes().iter().map(|note| format!("note    {note}")));
    lines.extend(advice(document));
    lines.join("\n") + "\n"
}

/// Returns advice for the user if the host or the load generator invalidated every rate.
fn advice(document: &CurveDocument) -> Vec<String> {
    if !is_futile(&document.points) {
        return Vec::new();
    }
    let kind = if document.kind == CurveKind::Search { "search" } else { "curve" };
    let remedies = [
        (LimitingFactor::Host, "on a machine with less CPU steal time, such as one with dedicated cores"),
        (
            LimitingFactor::Generator,
            "with more CPU for the load generator: stop other programs, or add --threads auto or --hosts",
        ),
    ];
    let steps = remedies
        .into_iter()
        .filter(|(factor, _)| document.points.iter().any(|point| point.stopped_by == Some(*factor)))
        .map(|(_, remedy)| format!("   - repeat the {kind} {remedy}"));
    std::iter::once(" What to do next:".to_string()).chain(steps).collect()
}

#[cfg(test)]
mod tests {
    use report::sample;
    use report::traffic::faults::{FaultAction, FaultCommand};

    use super::*;

    #[test]
    fn a_search_with_a_broker_down_says_so_first() {
        let mut run = sample::distributed::run(7).document;
        let down = FaultCommand { action: Some(FaultAction::Down), ..FaultCommand::default() };
        run.faults.as_mut().expect("the sample has faults").commands = vec![down];

        let mut document = CurveDocument::new(&run);
        document.points = vec![CurvePoint { records_per_s: 1e3, held: true, ..CurvePoint::default() }];
        document.conclude();

        let text = summary(&document);
        assert!(text.lines().next().unwrap().contains("is sustainable with one broker down"), "{text}");
    }

    #[test]
    fn a_curve_with_faults_states_the_pause() {
        let run = sample::distributed::run(7);
        let mut document = CurveDocument::new(&run.document);
        document.points = vec![report::curve::assess(&run, "01", 1e3, false)];
        document.conclude();

        let text = summary(&document);
        assert!(text.contains("the longest pause was 812 ms") && text.contains("pause  812 ms"), "{text}");
    }

    #[test]
    fn a_search_leads_with_its_result_and_lists_only_the_deciding_rates() {
        let point = |step: u32| CurvePoint {
            records_per_s: f64::from(step) * 1e3,
            held: step <= 7,
            stopped_by: (step > 7).then_some(LimitingFactor::Slo),
            ..CurvePoint::default()
        };
        let mut document = CurveDocument::new(&sample::run(7).document);
        document.kind = CurveKind::Search;
        document.points = (1..=12).map(point).collect();
        document.conclude();

        let text = summary(&document);
        assert!(text.starts_with(" 7,000 records/s") && text.lines().count() <= 8, "{text}");
        assert!(text.contains("7,000/s") && text.contains("8,000/s"), "{text}");
    }

    #[test]
    fn noisy_sweep_advises_repeating_it_without_the_interference() {
        let text = |kind, factor| {
            let points = vec![CurvePoint { stopped_by: Some(factor), ..CurvePoint::default() }; 2];
            summary(&CurveDocument { kind, points, ..CurveDocument::new(&sample::run(7).document) })
        };
        let host = text(CurveKind::Curve, LimitingFactor::Host);
        assert!(host.contains("repeat the curve on a machine") && !host.contains("--threads"), "{host}");
        assert!(
            text(CurveKind::Search, LimitingFactor::Generator).contains("repeat the search with more CPU")
        );
        assert!(!text(CurveKind::Curve, LimitingFactor::Latency).contains("What to do next"));
    }
}
