"""Draws the README's picture from the flushed latency runs of perf/scripts/results."""

from pathlib import Path
from typing import Any

import matplotlib  # type: ignore[import-not-found]
from matplotlib.figure import Figure  # type: ignore[import-not-found]
from matplotlib.ticker import LogLocator  # type: ignore[import-not-found]
from results_runs import OURS, SIDES, THEIRS, Results
from results_tables import number

COLORS = {OURS: "#0072b2", THEIRS: "#d55e00"}
# The percentile axis is logarithmic in 1 / (1 - share), as in HdrHistogram's plots.
PERCENTILE_TICKS = {2: "p50", 10: "p90", 100: "p99", 1000: "p99.9"}


def _draw_curve(axes: Any, results: Results) -> None:
    for side, name in SIDES.items():
        curve = {rate: runs for rate, runs in results.curve(side).items() if runs.values}
        axes.plot(list(curve), [runs.median for runs in curve.values()], "o-", color=COLORS[side], label=name)
        for rate, runs in curve.items():
            axes.vlines(rate, min(runs.values), max(runs.values), color=COLORS[side], alpha=0.4)

    axes.set(title="End-to-end p99 by offered rate", xlabel="Offered MB/s", ylabel="Milliseconds", yscale="log", xlim=(0, None))
    axes.legend(frameon=False, loc="best")


def _draw_histograms(axes: Any, results: Results) -> None:
    half = results.rates().half["flushed"]
    p99 = {side: runs.median for side in SIDES if (runs := results.curve(side)[half]).values}
    positions = [10 ** (step / 20) for step in range(1, 61)]
    for side, median in p99.items():
        values = results.end_to_end_ms(half, side, [1 - 1 / position for position in positions])
        axes.plot(positions, values, color=COLORS[side])

        axes.plot(100, median, "o", color=COLORS[side])
        is_lowest = median == min(p99.values())
        offset, alignment = ((8, -10), "left") if is_lowest else ((-4, 7), "right")
        axes.annotate(number(median), (100, median), xytext=offset, textcoords="offset points", ha=alignment, color=COLORS[side])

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
        axes.yaxis.set_major_locator(LogLocator(subs=(1, 2, 5)))
        axes.yaxis.set_major_formatter(lambda value, _: f"{value:,g}")
        axes.minorticks_off()
        axes.margins(y=0.15)
        axes.grid(color="#e5e5e5")
        axes.spines[["top", "right"]].set_visible(False)
    figure.suptitle("Both brokers flush before they acknowledge; lower is better; bars show the range of the runs", fontsize=11, color="#555555")
    figure.savefig(path, metadata={"Date": None, "Creator": None})
