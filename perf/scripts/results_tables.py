"""Formats the runs of perf/scripts/results as the tables of the README and of docs/performance.md."""

import math
from collections.abc import Callable, Iterator

from loads import table_head, table_row
from results_runs import MODES, SIDES, Results, Runs

COLUMNS = [f"{name}, {mode}" for mode in MODES for name in SIDES.values()]


def number(value: float) -> str:
    """Three significant digits, or a whole number."""
    if math.isnan(value):
        return "–"
    return f"{value:,.{3 if value < 0.9995 else 2 if value < 9.995 else 1 if value < 99.95 else 0}f}"


def _range(runs: Runs, form: str = "{}") -> str:
    text = form.format(f"{number(min(runs.values))}–{number(max(runs.values))}")
    return f"{text} *{', '.join(runs.marks)}*" if runs.marks else text


def _with_range(runs: Runs) -> str:
    return _range(runs, f"{number(runs.median)} ({{}})")


def _figures(results: Results) -> Iterator[tuple[str, list[Runs]]]:
    """Each line's title, and its runs in the order of the columns."""
    closed, paced = results.closed, results.paced
    half = {mode: results.rates.load(rate) for mode, rate in results.rates.half.items()}
    for title, comparison, load, figure in [
        ("Throughput, 16 KiB batches, MB/s", closed, "16k", "delivered"),
        ("Throughput, 256 KiB batches, MB/s", closed, "256k", "delivered"),
        ("CPU, 16 KiB batches, s/GB", closed, "16k", "cpu"),
        ("CPU, 256 KiB batches, s/GB", closed, "256k", "cpu"),
        ("One request at a time, p50, ms", closed, "single", "p50"),
        ("One request at a time, p99, ms", closed, "single", "p99"),
        ("End-to-end p99 at half capacity, ms", paced, None, "end-to-end"),
        ("Backlog drain, MB/s", paced, "catch-up", "drain"),
        ("Produce p99 during the drain, ms", paced, "catch-up", "p99-during"),
        ("Rereading recent records, MB/s", closed, "reread", "read"),
    ]:
        yield title, [comparison.runs(f"{load or half[mode]}-{mode}", figure, side) for mode in MODES for side in SIDES]


def _table(results: Results, cell: Callable[[Runs], str]) -> list[str]:
    return [table_head("Figure", *COLUMNS), *(table_row(title, *map(cell, runs)) for title, runs in _figures(results))]


def _curve(results: Results) -> Iterator[str]:
    yield table_head("Offered MB/s", *(f"{name}, end-to-end p99, ms" for name in SIDES.values()))
    curves = [results.curve(side) for side in SIDES]
    for rate in curves[0]:
        yield table_row(f"{rate:g}", *(_with_range(curve[rate]) if rate in curve else "not run" for curve in curves))


def _overload(results: Results) -> Iterator[str]:
    yield table_head("Offered MB/s", "Acknowledged MB/s", "Produce p99, ms", "Lost records")
    for rate, reports in results.overload.runs.items():
        acknowledged = Runs([report["throughput"]["mb_per_s"] for report in reports], [])
        p99 = Runs([report["produce"]["response_us"]["p99"] / 1000 for report in reports], [])
        yield table_row(f"{rate:g}", _with_range(acknowledged), _with_range(p99), str(sum(report["check"]["lost"] for report in reports)))


def _brokers(results: Results) -> Iterator[str]:
    documents = [comparison.document for comparison in (results.closed, results.paced)]
    yield f"ringlog  {documents[0]['tool_version']}"
    for kafka in (broker for document in documents for broker in document["brokers"] if broker["side"] == "theirs"):
        state = "until its throughput stopped rising" if kafka["warm_agreed"] else "and its throughput was still rising"
        yield f"kafka    {kafka['version']}, warmed up for {kafka['warm_s']:.0f} s, {state}"


def markdown(results: Results, conditions: list[str]) -> str:
    half = " and ".join(f"{rate:g} MB/s {mode}" for mode, rate in results.rates.half.items())
    blocks = [
        ["```text", *conditions, *_brokers(results), "```"],
        ["## Medians"],
        _table(results, lambda runs: number(runs.median)),
        [f"Half of the slower broker's capacity is {half}."],
        ["## Ranges"],
        _table(results, _range),
        ["## Latency by rate, both flushed"],
        list(_curve(results)),
        ["## Overload"],
        [f"The capacity of three Ringlog brokers is {number(results.overload.capacity)} MB/s."],
        list(_overload(results)),
    ]
    return "\n\n".join("\n".join(block) for block in blocks) + "\n"
