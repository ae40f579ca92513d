"""Reads the saved runs of perf/scripts/results. The tables and the picture take every figure from here."""

import json
import statistics
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from loads import Report

MODES = ("flushed", "unflushed")
OURS = "ringlog"
THEIRS = "kafka"
SIDES = {OURS: "Ringlog", THEIRS: "Kafka"}
FAILOVER = "failover"

# These causes leave a run's figures usable.
NOISE = {"late_sends", "steal"}
# As in perf/report/src/traffic/drain.rs.
DRAIN_BUSY_SHARE = 0.5

Metric = Callable[[Report], float | None]


def read_report(run: Path) -> Report:
    report: Report = json.loads((run / "report.json").read_text(encoding="utf-8"))
    return report


def is_valid(report: Report) -> bool:
    return set(report["validity"]["causes"]) <= NOISE


def is_valid_slot(slot: Report) -> bool:
    """The same for a run in versus.json."""
    return bool(slot["verdict"] == "valid" or slot["conditions"]["only_disturbed"])


def valid_failover_pairs(directory: Path) -> list[dict[str, Report]]:
    """The runs of `ringlog bench versus` by side, for each pair that has two valid runs."""
    path = directory / "versus.json"
    if not path.exists():
        return []

    pairs: dict[int, dict[str, Report]] = {}
    for row in json.loads(path.read_text(encoding="utf-8"))["rows"]:
        for slot in filter(is_valid_slot, row["slots"]):
            pairs.setdefault(slot["pair"], {})[OURS if slot["side"] == "ours" else THEIRS] = slot
    return [pair for pair in pairs.values() if len(pair) == len(SIDES)]


def is_generator_limited(report: Report) -> bool:
    if report["drain"]:
        return bool(report["drain"]["generator_busy_share"] >= DRAIN_BUSY_SHARE)
    return bool(report["generator"]["bottleneck"])


def delivered_mb_per_s(report: Report) -> float:
    return float(min(report["throughput"]["mb_per_s"], report["throughput_read"]["mb_per_s"]))


def rate_of(traffic: str) -> Metric:
    return lambda report: report[traffic]["mb_per_s"] or None


def cpu_per_gb(traffic: str) -> Metric:
    def of(report: Report) -> float | None:
        gigabytes = report[traffic]["bytes"] / 1e9
        return report["broker"]["cpu_seconds"] / gigabytes if gigabytes else None

    return of


def latency_ms(*path: str) -> Metric:
    def of(report: Report) -> float | None:
        for key in path[:-1]:
            report = report[key] or {}
        microseconds = report.get(path[-1])
        return None if microseconds is None else microseconds / 1000

    return of


END_TO_END_P99 = latency_ms("end_to_end_us", "p99")


@dataclass(frozen=True)
class Runs:
    """One figure of one broker, in the order of the pairs. It has no values if the row lacks valid pairs or samples."""

    values: list[float]
    is_generator_limited: bool = False

    @property
    def median(self) -> float:
        return statistics.median(self.values)


@dataclass(frozen=True)
class LatencyRates:
    """The offered rates of the latency runs, in MB/s."""

    # Half of the slower broker's capacity, by mode.
    half: dict[str, float]
    # The rates of both brokers' flushed runs, in ascending order.
    shared: list[float]
    # Flushed rates above Kafka's capacity.
    ours_only: list[float]


def rate_row(rate: float) -> str:
    """The start of the name of a rate's row."""
    return f"rate-{rate:g}"


def _round_rate(mb_per_s: float) -> float:
    return float(f"{mb_per_s:.3g}")


@dataclass(frozen=True)
class Results:
    """The output directory. A run's report is in rows/ROW/PAIR/SIDE."""

    directory: Path
    pairs: int

    def row_directory(self, row: str) -> Path:
        return self.directory / "rows" / row

    def valid_runs(self, row: str, side: str) -> list[Path]:
        """A broker's runs in the pairs that have no invalid run, or none if there are too few such pairs."""
        pairs = sorted(self.row_directory(row).iterdir())
        valid = [pair for pair in pairs if all(is_valid(read_report(run)) for run in pair.iterdir())]
        return [pair / side for pair in valid] if len(valid) >= self.pairs else []

    def runs(self, row: str, side: str, metric: Metric) -> Runs:
        reports = [read_report(run) for run in self.valid_runs(row, side)]
        values = [value for value in map(metric, reports) if value is not None]
        if len(values) < self.pairs:
            return Runs([])
        return Runs(values, 2 * sum(map(is_generator_limited, reports)) > len(reports))

    def failover(self) -> Report:
        """The versus.json of the failure test."""
        document: Report = json.loads((self.directory / FAILOVER / "versus.json").read_text(encoding="utf-8"))
        return document

    def pauses_ms(self, side: str) -> Runs:
        values = [pair[side]["values"].get("pause") for pair in valid_failover_pairs(self.directory / FAILOVER)]
        return Runs(values if len(values) >= self.pairs and None not in values else [])

    def rates(self) -> LatencyRates:
        """Derives the rates from all runs with 16 KiB batches, so that they exist even if that row has no result."""
        capacity = {}
        for mode in MODES:
            for side in SIDES:
                runs = self.row_directory(f"16k-{mode}").glob(f"*/{side}")
                capacity[mode, side] = statistics.median(delivered_mb_per_s(read_report(run)) for run in runs)

        slower = {mode: min(capacity[mode, side] for side in SIDES) for mode in MODES}
        half = {mode: _round_rate(slower[mode] / 2) for mode in MODES}
        shared = [_round_rate(share * slower["flushed"]) for share in (0.25, 0.5, 0.75)]
        higher = [_round_rate(share * capacity["flushed", OURS]) for share in (0.25, 0.5)]
        return LatencyRates(half, shared, [rate for rate in higher if rate > capacity["flushed", THEIRS]])

    def curve(self, side: str) -> dict[float, Runs]:
        """A broker's end-to-end p99 by offered rate, with flushes."""
        rates = self.rates()
        offered = rates.shared + (rates.ours_only if side == OURS else [])
        return {rate: self.runs(f"{rate_row(rate)}-flushed", side, END_TO_END_P99) for rate in offered}

    def end_to_end_ms(self, rate: float, side: str, shares: list[float]) -> list[float]:
        """The median latency of the flushed runs at each share of the records, such as 0.99."""
        histograms = [_percentiles(run / "end_to_end.hgrm") for run in self.valid_runs(f"{rate_row(rate)}-flushed", side)]
        return [statistics.median(next(value for value, reached in lines if reached >= share) for lines in histograms) for share in shares]


def _percentiles(path: Path) -> list[tuple[float, float]]:
    """The values and shares of an HdrHistogram percentile file."""
    lines = [line.split() for line in path.read_text(encoding="utf-8").splitlines()]
    return [(float(words[0]), float(words[1])) for words in lines if words and words[0][0].isdigit()]
