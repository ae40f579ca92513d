//! Tests that the results of the `report` crate reach the outputs.

use report::compare::capacity::{CapacityDocument, SweepInput};
use report::curve::LimitingFactor::{Consumers, Data, Generator, Host, Rate, Slo};
use report::curve::{CurveDocument, CurveKind, CurvePoint, assess};
use report::sample::sweep::SampleSystem;

use crate::{page, save, summary};

const SYSTEM: SampleSystem = SampleSystem { produce_max: 2_000.0, consume_max: 1_000.0, idle_us: 500.0 };

#[test]
fn warnings_and_approximations_reach_the_pages_of_runs_curves_and_capacities() {
    let mut run = SYSTEM.run(500.0);
    run.document.monitoring_notes = vec!["no <ISR>".to_string()];
    run.document.workload_approximations = vec!["No <bursts>.".to_string()];
    run.document.broker.host_warnings = vec!["a: few <files>".to_string()];
    let mut curve = CurveDocument::new(&run.document);
    curve.points.push(assess(&run, "01", 500.0, false));
    curve.conclude();
    let dir = tempfile::tempdir().unwrap();
    save::curve(dir.path(), &curve, &page::Banner::None).unwrap();
    let inputs = [SweepInput { dir: dir.path().to_path_buf(), name: None }];
    let capacity = CapacityDocument::read(&inputs, String::new()).unwrap();
    for html in [page::page(&run), page::curve(&curve), page::capacity(&capacity, dir.path())] {
        assert!(html.contains("no &lt;ISR&gt;") && html.contains("No &lt;bursts&gt;."));
        assert!(html.contains("a: few &lt;files&gt;"));
    }
}

#[test]
fn a_search_is_green_only_if_it_exits_with_0() {
    let report = SYSTEM.limited_run(500.0, "produce.response_us.p99", 1e3).document;

    for (factors, is_green) in [
        ([None, None], true),
        ([None, Some(Consumers)], true),
        ([Some(Rate), None], true),
        ([Some(Slo), Some(Slo)], false),
        ([Some(Host), Some(Generator)], false),
        ([None, Some(Data)], false),
    ] {
        let mut document = CurveDocument { kind: CurveKind::Search, ..CurveDocument::new(&report) };
        for (records_per_s, stopped_by) in [100.0, 200.0].into_iter().zip(factors) {
            let held = stopped_by.is_none();
            let slo = report.slo.clone();
            document.points.push(CurvePoint {
                records_per_s,
                stopped_by,
                held,
                slo,
                ..CurvePoint::default()
            });
        }
        document.conclude();

        assert_eq!(page::curve(&document).contains("badge good"), is_green, "{factors:?}");
    }
}

#[test]
fn the_summary_names_the_limit_of_a_saturated_broker() {
    let run = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 }.run(1_000.0);
    assert!(summary::summary(&run).contains("limited by broker CPU: the broker used 95"));
}

#[test]
fn the_page_of_a_comparison_that_lost_records_says_so() {
    let mut versus = report::versus::sample::document();
    versus.rows.truncate(1);
    versus.rows[0].unpinned[0].verdict = "data_check_failed".to_string();

    let html = page::versus(&versus, tempfile::tempdir().unwrap().path(), &page::Banner::None);
    assert!(html.contains("badge bad\">DATA CHECK FAILED"));
}
