"""Draws the README's picture from the flushed latency runs of perf/results."""

from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import-not-found]
from matplotlib.figure import Figure  # type: ignore[import-not-found]
from results_runs import SIDES, Results
from results_tables import number

COLORS = {"ours": "#0072b2", "theirs": "#d55e00"}
# The percentile axis is logarithmic in 1 / (1 - share), as in HdrHistogram's plots.
PERCENTILE_TICKS = {2: "p50", 10: "p90", 100: "p99", 1000: "p99.9"}


def _label(axes: Any, x: float, milliseconds: float, side: str) -> None:
    axes.annotate(number(milliseconds), (x, milliseconds), xytext=(-4, 7), textcoords="offset points", ha="right", color=COLORS[side])


def _p99(results: Results, rate: float, side: str) -> float:
    return results.curve(side)[rate].median


def _draw_curve(axes: Any, results: Results) -> None:
    half = results.rates.half["flushed"]
    for side, name in SIDES.items():
        rates = list(results.curve(side))
        axes.plot(rates, [_p99(results, rate, side) for rate in rates], "o-", color=COLORS[side], label=name)
        _label(axes, half, _p99(results, half, side), side)

    axes.set(title="End-to-end p99 by offered rate", xlabel="Offered MB/s", ylabel="Milliseconds", yscale="log", xlim=(0, None))
    axes.legend(frameon=False, loc="upper left")


def _draw_histograms(axes: Any, results: Results) -> None:
    half = results.rates.half["flushed"]
    positions = [10 ** (step / 20) for step in range(1, 61)]
    for side in SIDES:
        values = results.paced.end_to_end(f"{results.rates.load(half)}-flushed", side, [1 - 1 / position for position in positions])
        axes.plot(positions, values, color=COLORS[side])
        axes.plot(100, _p99(results, half, side), "o", color=COLORS[side])
        _label(axes, 100, _p99(results, half, side), side)

    axes.set(title=f"End-to-end latency at {half:g} MB/s", xlabel="Percentile", xscale="log", yscale="log")
    axes.set_xticks(list(PERCENTILE_TICKS), list(PERCENTILE_TICKS.values()))


def draw(results: Results, path: Path) -> None:
    # Text stays text, and the same runs give the same file.
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "ringlog", "font.size": 11})
    figure = Figure(figsize=(10, 4), layout="constrained")
    curve, histograms = figure.subplots(1, 2)
    _draw_curve(curve, results)
    _draw_histograms(histograms, results)

    for axes in (curve, histograms):
        axes.yaxis.set_major_formatter(lambda value, _: f"{value:,g}")
        axes.minorticks_off()
        axes.margins(y=0.15)
        axes.grid(color="#e5e5e5")
        axes.spines[["top", "right"]].set_visible(False)
    figure.suptitle("Both brokers flush before they acknowledge; lower is better", fontsize=11, color="#555555")
    figure.savefig(path, metadata={"Date": None, "Creator": None})
