"""Formats the runs of perf/scripts/results as the tables of docs/performance.md and the README."""

import statistics
from collections.abc import Iterator
from dataclasses import dataclass

from loads import table_head, table_row
from results_runs import (
    END_TO_END_P99,
    OURS,
    SIDES,
    THEIRS,
    Metric,
    Results,
    Runs,
    cpu_per_gb,
    delivered_mb_per_s,
    latency_ms,
    rate_of,
    rate_row,
)

DURABILITY = {"flushed": "both flush", "unflushed": "neither flushes"}
# A report has only the CPU time of the whole run.
LIVE_TRAFFIC = " and serving live traffic"


@dataclass(frozen=True)
class Figure:
    """One line of a table."""

    ours: Runs
    theirs: Runs
    is_rate: bool = False

    @property
    def is_generator_limited(self) -> bool:
        return self.is_rate and (self.ours.is_generator_limited or self.theirs.is_generator_limited)

    def advantages(self) -> list[float]:
        """How many times better Ringlog was in each pair."""
        pairs = zip(self.ours.values, self.theirs.values, strict=False)
        return [ours / theirs if self.is_rate else theirs / ours for ours, theirs in pairs]


def _figure(results: Results, row: str, metric: Metric, is_rate: bool = False) -> Figure:
    return Figure(results.runs(row, OURS, metric), results.runs(row, THEIRS, metric), is_rate)


def _rate_and_cpu(results: Results, row: str) -> tuple[Figure, Figure]:
    traffic = {"drain": "catch_up", "reread": "throughput_read"}.get(row.split("-")[0], "throughput")
    rate = delivered_mb_per_s if traffic == "throughput" else rate_of(traffic)
    return _figure(results, row, rate, is_rate=True), _figure(results, row, cpu_per_gb(traffic))


def _half_capacity(results: Results, mode: str) -> Figure:
    return _figure(results, f"{rate_row(results.rates().half[mode])}-{mode}", END_TO_END_P99)


def _pause(results: Results) -> Figure:
    return Figure(results.pauses_ms(OURS), results.pauses_ms(THEIRS))


def number(value: float) -> str:
    """Three significant digits, or a whole number."""
    return f"{value:,.{3 if value < 0.9995 else 2 if value < 9.995 else 1 if value < 99.95 else 0}f}"


def _with_range(values: list[float]) -> str:
    if not values:
        return "no result"
    return f"{number(statistics.median(values))} ({number(min(values))}–{number(max(values))})"


def _line(title: str, figure: Figure) -> str:
    cells = []
    for runs in (figure.ours, figure.theirs):
        is_lower_bound = figure.is_rate and runs.is_generator_limited
        cells.append(("at least " if is_lower_bound else "") + _with_range(runs.values))

    return table_row(title, *cells, "generator limit" if figure.is_generator_limited else _with_range(figure.advantages()))


def _head(title: str = "Figure") -> str:
    return table_head(title, *SIDES.values(), "Ringlog's advantage")


def _rate_lines(results: Results, title: str, row: str, cpu_includes: str = "") -> Iterator[str]:
    rate, cpu = _rate_and_cpu(results, row)
    yield _line(f"{title}, MB/s", rate)
    yield _line(f"{title}{cpu_includes}, CPU s/GB", cpu)


def _mode_table(results: Results, mode: str) -> Iterator[str]:
    yield _head()
    yield from _rate_lines(results, "Writing 16 KiB batches", f"16k-{mode}")
    yield from _rate_lines(results, "Writing 256 KiB batches", f"256k-{mode}")
    for percentile in ("p50", "p99"):
        latency = latency_ms("produce", "response_us", percentile)
        yield _line(f"One request at a time, {percentile}, ms", _figure(results, f"single-{mode}", latency))

    # The flushed figure is in the table of rates.
    if mode == "unflushed":
        yield _line(f"End-to-end p99 at {results.rates().half[mode]:g} MB/s, ms", _half_capacity(results, mode))

    yield from _rate_lines(results, "Draining a backlog", f"drain-{mode}", LIVE_TRAFFIC)
    yield _line("Produce p99 during the drain, ms", _figure(results, f"drain-{mode}", latency_ms("drain", "produce_during_us", "p99")))
    yield from _rate_lines(results, "Rereading recent records", f"reread-{mode}")


def _curve_table(results: Results) -> Iterator[str]:
    yield _head("Offered MB/s")
    theirs = results.curve(THEIRS)
    for rate, ours in results.curve(OURS).items():
        if rate in theirs:
            yield _line(f"{rate:g}", Figure(ours, theirs[rate]))
        else:
            yield table_row(f"{rate:g}", _with_range(ours.values), "above its throughput", "–")


def _headline(title: str, figure: Figure) -> str:
    advantages = figure.advantages()
    if not advantages:
        return table_row(title, "no result", "–")
    if min(advantages) <= 1 <= max(advantages):
        return table_row(title, "No clear difference", "–")

    median = statistics.median(advantages)
    factor = max(median, 1 / median)
    return table_row(title, SIDES[OURS if median > 1 else THEIRS], f"{factor:.{2 if factor < 1.1 else 1 if factor < 10 else 0}f}×")


def _rate_headline(results: Results, activity: str, row: str, qualifier: str = "", cpu_includes: str = "") -> str:
    rate, cpu = _rate_and_cpu(results, row)
    if rate.is_generator_limited:
        return _headline(f"CPU time for {activity}{cpu_includes}{qualifier}", cpu)
    return _headline(f"Throughput of {activity}{qualifier}", rate)


def _headline_table(results: Results) -> Iterator[str]:
    yield table_head("Figure", "Better", "By")
    for mode, durability in DURABILITY.items():
        yield _rate_headline(results, "16 KiB writes", f"16k-{mode}", f", {durability}")
    yield _rate_headline(results, "256 KiB writes", "256k-unflushed", f", {DURABILITY['unflushed']}")
    yield _headline(f"End-to-end p99 at half of the slower broker's throughput, {DURABILITY['flushed']}", _half_capacity(results, "flushed"))
    yield _rate_headline(results, "draining a backlog", "drain-unflushed", f", {DURABILITY['unflushed']}", LIVE_TRAFFIC)
    yield _rate_headline(results, "rereads", "reread-flushed")
    yield _headline("Pause after one of three brokers is killed, with default timeouts", _pause(results))


def markdown(results: Results) -> str:
    blocks = [
        ["<!-- docs/performance.md -->"],
        ["## Both brokers flush"],
        list(_mode_table(results, "flushed")),
        ["## Neither broker flushes"],
        list(_mode_table(results, "unflushed")),
        ["## Latency by rate"],
        ["Both brokers flush. The figure is the end-to-end p99 in milliseconds."],
        list(_curve_table(results)),
        ["## A broker is killed"],
        [_head(), _line("Longest pause of a producer, ms", _pause(results))],
        ["<!-- README.md -->"],
        list(_headline_table(results)),
    ]
    return "\n\n".join("\n".join(block) for block in blocks) + "\n"
