//! The load generator's workers and threads.

use maud::{Markup, html};
use report::RunReport;
use report::traffic::generator::{GeneratorThread, WorkerFacts};
use text::units;

use crate::page::chart::spread::latency;
use crate::page::common::html::figure;
use crate::page::common::table::{TableCell, cell, clipped, meter, number, numeric, table, titled};

/// Renders the section on the load generator. It is empty if the report has no figures for it.
pub(crate) fn generator(document: &RunReport) -> Markup {
    let generator = &document.generator;
    if generator.is_empty() {
        return Markup::default();
    }
    let workers = generator.workers.iter().enumerate().map(worker_row);
    let threads = generator
        .threads
        .iter()
        .enumerate()
        .map(|(index, thread)| thread_row(index, thread, !generator.workers.is_empty()));

    html! {
        section {
            h2 { "Load generator" }
            p.lead {
                (clipped(&generator.sentence()))
                ". Threads share no work, so one saturated thread limits the load. CPU time includes waiting \
                 actively for the next send; busy time does not."
            }
            (table(&["worker", "hardware", "result"], &["records/s", "clock offset"], workers))
            (table(&["thread", "load"], &["busy", "CPU time"], threads))
        }
    }
}

fn worker_row((index, worker): (usize, &WorkerFacts)) -> Vec<TableCell> {
    let hardware = worker.machine.as_ref().map(|machine| titled(&machine.size(), &machine.cpu_model));
    let rate = worker.records_per_s;
    let shown = figure(
        &format!("generator.workers.{index}.records_per_s"),
        rate,
        &units::grouped(rate.round() as u64),
    );
    let offset = |us: f64| format!("{}{}", if us < 0.0 { "−" } else { "+" }, latency(us.abs()));

    vec![
        titled(&format!("Worker {}", worker.index), &worker.host),
        hardware.unwrap_or_else(|| cell("–").class("none")),
        if worker.lost { cell("lost").class("bad") } else { cell("received") },
        number((!worker.lost || rate > 0.0).then_some(shown)),
        number(worker.clock_offset_us.map(offset)),
    ]
}

fn thread_row(index: usize, thread: &GeneratorThread, has_workers: bool) -> Vec<TableCell> {
    let worker = if has_workers { format!(" · worker {}", thread.worker) } else { String::new() };
    let cpu = thread.cpu.map_or_else(|| "unpinned".to_string(), |cpu| format!("CPU {cpu}"));
    let busy = thread.busy_share;

    vec![
        cell(format!("Thread {index}{worker} · {cpu}")),
        meter(busy),
        numeric(figure(&format!("generator.threads.{index}.busy_share"), busy, &units::percent(busy))),
        numeric(format!("{} s", units::significant(thread.cpu_seconds))),
    ]
}
