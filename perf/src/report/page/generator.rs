//! The load generator's workers and threads.

use super::html::figure;
use super::spread::latency;
use super::table::{number, table, text, titled};
use crate::report::generator::{GeneratorThread, WorkerFacts};
use crate::report::json::RunReport;
use crate::report::units;

/// Renders the section on the load generator. It is empty if the report has no figures for it.
pub(super) fn generator(document: &RunReport) -> String {
    let generator = &document.generator;
    if generator.is_empty() {
        return String::new();
    }
    let workers = generator.workers.iter().enumerate().map(worker_row);
    let threads = generator
        .threads
        .iter()
        .enumerate()
        .map(|(index, thread)| thread_row(index, thread, !generator.workers.is_empty()));
    format!(
        "<section>\n<h2>Load generator</h2>\n<p class=\"lead\">{}. Threads share no work, so one saturated thread \
         limits the load. CPU time includes waiting actively for the next send; busy time does not.</p>\n{}{}</section>\n",
        text(&generator.sentence()),
        table(&["worker", "hardware", "result"], &["records/s", "clock offset"], workers),
        table(&["thread", "load"], &["busy", "CPU time"], threads),
    )
}

fn worker_row((index, worker): (usize, &WorkerFacts)) -> String {
    let hardware = worker.machine.as_ref().map(|machine| titled(&machine.size(), &machine.cpu_model));
    let rate = worker.records_per_s;
    let shown = figure(
        &format!("generator.workers.{index}.records_per_s"),
        rate,
        &units::grouped(rate.round() as u64),
    );
    let offset = |us: f64| format!("{}{}", if us < 0.0 { "−" } else { "+" }, latency(us.abs()));
    [
        titled(&format!("Worker {}", worker.index), &worker.host),
        hardware.unwrap_or_else(|| "<td class=\"none\">–</td>".to_string()),
        if worker.lost { "<td class=\"bad\">lost</td>" } else { "<td>received</td>" }.to_string(),
        number((!worker.lost || rate > 0.0).then_some(shown)),
        number(worker.clock_offset_us.map(offset)),
    ]
    .concat()
}

fn thread_row(index: usize, thread: &GeneratorThread, has_workers: bool) -> String {
    let worker = if has_workers { format!(" · worker {}", thread.worker) } else { String::new() };
    let cpu = thread.cpu.map_or_else(|| "unpinned".to_string(), |cpu| format!("CPU {cpu}"));
    let busy = thread.busy_share;
    format!(
        "<td>Thread {index}{worker} · {cpu}</td><td class=\"share\"><div class=\"meter\"><i \
         style=\"width:{:.1}%\"></i></div></td>{}{}",
        (busy * 100.0).clamp(0.0, 100.0),
        number(Some(figure(&format!("generator.threads.{index}.busy_share"), busy, &units::percent(busy)))),
        number(Some(format!("{} s", units::significant(thread.cpu_seconds)))),
    )
}
