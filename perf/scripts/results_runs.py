"""Reads the runs of perf/scripts/results. The tables and the picture take every figure from here, as a median over all runs."""

import json
import math
import statistics
from dataclasses import dataclass
from pathlib import Path
from typing import Any

MODES = ("flushed", "unflushed")
SIDES = {"ours": "Ringlog", "theirs": "Kafka"}
# The load of the row that has Ringlog on both sides.
OURS_ONLY = "ringlog-only"


@dataclass(frozen=True)
class Runs:
    """One figure of one broker. Invalid runs count too, so that no run is chosen."""

    values: list[float]
    marks: list[str]

    @property
    def median(self) -> float:
        return statistics.median(self.values)


class Comparison:
    """The output directory of `ringlog bench versus`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.document = json.loads((directory / "versus.json").read_text(encoding="utf-8"))

    def _row(self, name: str) -> dict[str, Any]:
        return next(row for row in self.document["rows"] if row["name"] == name)

    def _slots(self, row: str, side: str) -> list[dict[str, Any]]:
        return [slot for slot in self._row(row)["slots"] if slot["side"] == side]

    def runs(self, row: str, figure: str, side: str) -> Runs:
        """Times are in milliseconds."""
        result = next(result for result in self._row(row)["results"] if result["figure"] == figure)
        values = [slot["values"].get(figure) for slot in self._slots(row, side)]
        if not values or None in values:
            return Runs([math.nan], ["too few samples"])

        scale = 1e-3 if result["unit"] == "µs" else 1
        return Runs([value * scale for value in values], result[f"{side}_runs"]["marks"])

    def end_to_end(self, row: str, side: str, shares: list[float]) -> list[float]:
        """The latency in milliseconds at each share of the records, such as 0.99."""
        histograms = [_percentiles(self.directory / slot["folder"] / "end_to_end.hgrm") for slot in self._slots(row, side)]
        return [statistics.median(next(value for value, reached in lines if reached >= share) for lines in histograms) for share in shares]


def _percentiles(path: Path) -> list[tuple[float, float]]:
    """The values and shares of an HdrHistogram percentile file."""
    lines = [line.split() for line in path.read_text(encoding="utf-8").splitlines()]
    return [(float(words[0]), float(words[1])) for words in lines if words and words[0][0].isdigit()]


@dataclass(frozen=True)
class LatencyRates:
    """The offered rates of the latency runs, in MB/s."""

    # Half of the slower broker's capacity, by mode.
    half: dict[str, float]
    # The rates of both brokers' flushed runs, in ascending order.
    shared: list[float]
    # Two higher rates, if Ringlog is far faster. Kafka would need a minute to work off each run's queue.
    ours_only: tuple[float, float] | None

    @staticmethod
    def load(rate: float) -> str:
        """The start of the name of a rate's row."""
        return f"rate-{rate:g}".replace(".", "_")


@dataclass(frozen=True)
class OverloadCurve:
    # The throughput of a closed loop, in MB/s.
    capacity: float
    # The reports by offered rate.
    runs: dict[float, list[dict[str, Any]]]


@dataclass(frozen=True)
class Results:
    closed: Comparison
    paced: Comparison
    rates: LatencyRates
    overload: OverloadCurve

    def curve(self, side: str) -> dict[float, Runs]:
        """A broker's end-to-end p99 by offered rate, with flushes."""
        points = {rate: self.paced.runs(f"{self.rates.load(rate)}-flushed", "end-to-end", side) for rate in self.rates.shared}
        if side == "ours" and self.rates.ours_only:
            for rate, slot in zip(self.rates.ours_only, SIDES):
                points[rate] = self.paced.runs(f"{OURS_ONLY}-flushed", "end-to-end", slot)
        return points
