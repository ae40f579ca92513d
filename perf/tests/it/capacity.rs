//! Saved searches and curves, their pages and their comparison.

use std::fs;
use std::path::Path;

use render::page;
use render::sample::write_systems;
use report::compare::capacity::{CapacityDocument, SweepInput};
use report::compare::runs::{self, RunSet};
use report::curve::{self, RateStatus};
use report::sample::sweep::SampleSystem;
use serde_json::{Value, json};

use crate::report::figures;

const SYSTEM: SampleSystem = SampleSystem { produce_max: 2_000.0, consume_max: 1_000.0, idle_us: 500.0 };

fn edit(file: &Path, change: impl FnOnce(&mut Value)) {
    let mut document = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    change(&mut document);
    fs::write(file, document.to_string()).unwrap();
}

fn compare(inputs: &[SweepInput]) -> CapacityDocument {
    CapacityDocument::read(inputs, String::new()).unwrap()
}

fn assert_shows(page: &str, document: &Value, keys: &[&str]) {
    let figures = figures(page);
    for (key, value, _) in &figures {
        let expected = document.pointer(&format!("/{}", key.replace('.', "/")));
        assert_eq!(expected.map(Value::to_string).as_ref(), Some(value), "{key}");
    }
    for key in keys {
        assert!(figures.iter().any(|(shown, ..)| shown == key), "{key}");
    }
    assert!(!page.contains("http:") && !page.contains("https:") && page.matches("<script").count() == 1);
}

#[test]
fn pages_show_the_latency_limit_percentile_consumers_cpu_and_histograms() {
    let dir = tempfile::tempdir().unwrap();
    let inputs = write_systems(dir.path()).unwrap();
    let search = curve::read(&inputs[0].dir).unwrap();
    let html = page::curve_in(&search, &inputs[0].dir, &page::Banner::None);
    assert!(html.contains("The rate varies") && html.contains("href=\"01/index.html\""));
    let keys = [
        "sustainable.records_per_s",
        "max_records_per_s",
        "points.3.response_us.p999",
        "points.0.consumers.records_per_s",
    ];
    assert_shows(&html, &json!(search), &keys);
    assert!(html.contains("<title>p95 at 21,000 records/s") && html.contains("p95 limit 10.0 ms"));
    assert_eq!(html.matches(">failed</span>produce p95 &lt;= 10ms was missed").count(), 2);

    let document = compare(&inputs);
    let highest: Vec<_> =
        document.systems.iter().map(|system| system.sweep.sustainable.records_per_s).collect();
    assert_eq!(highest, [31_500.0, 40_000.0, 80_000.0]);
    assert_eq!(
        document.warnings,
        ["the limits differ (A: produce p95 <= 10ms | B, C: none)"],
        "rates may differ"
    );
    let html = page::capacity(&document, dir.path());
    assert_shows(
        &html,
        &json!(document),
        &["systems.2.points.0.other_end_to_end_us.p95", "systems.1.points.3.cpu_seconds_per_gb"],
    );
    let summary = html.split("</table>").next().unwrap();
    let rows: Vec<_> = summary.split("<tr><td").skip(1).collect();
    assert_eq!(rows.len(), 3);
    for (row, point) in rows.into_iter().zip(["0.points.0", "1.points.1", "2.points.1"]) {
        assert!(row.contains(&format!("{point}.cpu_seconds_per_gb")) && row.contains("range.high"), "{row}");
    }
    assert!(html.contains(">saturated</small>"));
    let has_curve = |rate: usize, name: &str| {
        html.split("class=\"panel at").nth(rate + 1).unwrap().contains(&format!("<title>{name}</title>"))
    };
    assert_eq!(document.rates()[..2], [5_000.0, 20_000.0]);
    assert!(has_curve(0, "B small-disks") && has_curve(0, "C large-disks") && !has_curve(0, "A curve"));
    assert!(has_curve(1, "A curve"), "21,000 is near 20,000");
}

#[test]
fn a_curve_of_an_earlier_release_is_assessed_again() {
    let dir = tempfile::tempdir().unwrap();
    let inputs = [render::sample::write_sweep(SYSTEM, dir.path(), &[500.0, 800.0, 1_500.0], None).unwrap()];
    edit(&dir.path().join("curve.json"), |document| {
        let added = ["sustainable", "consumers", "reason", "other_", "slo", "cpu_seconds_per_gb"];
        let strip = |value: &mut Value| {
            value.as_object_mut().unwrap().retain(|key, _| !added.iter().any(|new| key.starts_with(new)))
        };
        strip(document);
        for point in document["points"].as_array_mut().unwrap() {
            strip(point);
            (point["held"], point["stopped_by"]) = (json!(true), Value::Null);
        }
    });
    fs::remove_dir_all(dir.path().join("02")).unwrap();
    let document = compare(&inputs);
    let sweep = &document.systems[0].sweep;
    let found: Vec<_> = sweep.points.iter().map(|point| point.status()).collect();
    assert_eq!(found, [RateStatus::Passed, RateStatus::NotAssessed, RateStatus::Failed]);
    assert!(sweep.sustainable.records_per_s == 500.0 && sweep.is_lower_bound());
    assert!(document.notes().concat().contains("no histograms for 1 rate"));
}

#[test]
fn different_loads_and_durability_cause_warnings() {
    let dir = tempfile::tempdir().unwrap();
    let inputs = ["a", "b"]
        .map(|name| render::sample::write_sweep(SYSTEM, &dir.path().join(name), &[500.0], None).unwrap());
    assert!(compare(&inputs).notes().is_empty());
    edit(&dir.path().join("b/01/report.json"), |report| report["load"]["record_bytes"] = json!(7));
    edit(&dir.path().join("b/curve.json"), |curve| curve["durability"]["label"] = json!("relaxed"));
    let html = page::capacity(&compare(&inputs), dir.path());
    assert!(
        ["SETUPS DIFFER", "differs in record_bytes", "B: relaxed"].iter().all(|text| html.contains(text))
    );
}

#[test]
fn largest_comparison_fits_the_page_limit_and_escapes_text() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!("<script>{}", "\"".repeat(500));
    let input = SweepInput {
        name: Some(text.clone()),
        ..render::sample::write_sweep(SYSTEM, dir.path(), &[1_500.0], None).unwrap()
    };
    let file = dir.path().join("curve.json");
    edit(&file, |curve| {
        let point = |step| {
            let mut point = curve["points"][0].clone();
            (point["records_per_s"], point["reason"], point["run"]) =
                (json!(1e20_f64.powi(step)), json!(text), json!("<script>"));
            point
        };
        curve["points"] = (0..16).map(point).collect();
        (curve["broker"]["name"], curve["workload"]) = (json!(text), json!(text));
    });
    let html = page::capacity(&compare(&vec![input.clone(); 64]), dir.path());
    assert!(html.contains("Omitted") && html.matches("<script").count() == 1 && !html.contains("NaN"));
    assert_eq!(page::curve(&curve::read(dir.path()).unwrap()).matches("<script").count(), 1);
    assert!(CapacityDocument::read(&vec![input; 65], String::new()).is_err());
    edit(&file, |curve| curve["points"][0]["run"] = json!("../01"));
    assert!(curve::read(dir.path()).unwrap_err().to_string().contains("subdirectory"));
}

#[test]
fn a_sweep_plots_numbers_in_order_and_names_as_given() {
    let dir = tempfile::tempdir().unwrap();
    render::sample::write_sweep(SYSTEM, dir.path(), &[500.0], None).unwrap();
    let set = runs::read(&dir.path().join("01")).unwrap();

    for (values, expected) in [
        (&["1000", "10", "100"][..], &["10", "100", "1000"][..]),
        (&["zstd", "<lz4>", "-1"][..], &["zstd", "&lt;lz4&gt;", "-1"][..]),
        (&["0"][..], &["0"][..]),
    ] {
        let sets: Vec<_> =
            values.iter().map(|&value| RunSet { label: Some(value.to_string()), ..set.clone() }).collect();
        let html = page::sweep("x", &sets, dir.path(), &page::Banner::None);

        let chart = html.split("</svg>").next().unwrap();
        let plotted: Vec<_> =
            chart.split("<title>p50 at x ").skip(1).map(|rest| rest.split(':').next().unwrap()).collect();
        assert_eq!(plotted, expected);
        assert!(html.contains("MB/s against x") && html.contains("Latency by percentile"));
        assert!(!html.contains("<lz4>") && !chart.contains("NaN"));
    }
}
