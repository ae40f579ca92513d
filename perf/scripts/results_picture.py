"""Draws the README's picture from the flushed latency runs of perf/scripts/results."""

from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import-not-found]
from matplotlib.figure import Figure  # type: ignore[import-not-found]
from results_runs import SIDES, Results
from results_tables import number

COLORS = {"ours": "#0072b2", "theirs": "#d55e00"}
# The percentile axis is logarithmic in 1 / (1 - share), as in HdrHistogram's plots.
PERCENTILE_TICKS = {2: "p50", 10: "p90", 100: "p99", 1000: "p99.9"}


def _draw_curve(axes: Any, results: Results) -> None:
    for side, name in SIDES.items():
        curve = results.curve(side)
        axes.plot(list(curve), [runs.median for runs in curve.values()], "o-", color=COLORS[side], label=name)
        for rate, runs in curve.items():
            axes.vlines(rate, min(runs.values), max(runs.values), color=COLORS[side], alpha=0.4)

    axes.set(title="End-to-end p99 by offered rate", xlabel="Offered MB/s", ylabel="Milliseconds", yscale="log", xlim=(0, None))
    axes.legend(frameon=False, loc="upper right")


def _draw_histograms(axes: Any, results: Results) -> None:
    half = results.rates.half["flushed"]
    positions = [10 ** (step / 20) for step in range(1, 61)]
    for side in SIDES:
        values = results.paced.end_to_end(f"{results.rates.load(half)}-flushed", side, [1 - 1 / position for position in positions])
        axes.plot(positions, values, color=COLORS[side])

        p99 = results.curve(side)[half].median
        axes.plot(100, p99, "o", color=COLORS[side])
        is_lowest = p99 == min(results.curve(other)[half].median for other in SIDES)
        offset, alignment = ((8, -10), "left") if is_lowest else ((-4, 7), "right")
        axes.annotate(number(p99), (100, p99), xytext=offset, textcoords="offset points", ha=alignment, color=COLORS[side])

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
    figure.suptitle("Both brokers flush before they acknowledge; lower is better; bars show the range of the runs", fontsize=11, color="#555555")
    figure.savefig(path, metadata={"Date": None, "Creator": None})
