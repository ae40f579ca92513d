"""Formats rows of versus.json as the table of perf/steady-state, with both of Kafka's durability modes on one line."""

import re
from collections.abc import Iterator
from typing import Any

import loads

Row = dict[str, Any]
Result = dict[str, Any]
COLUMNS = ("Load", "Figure", "Ringlog", "Kafka, durable", "Kafka, default")
UNCAPPED = "writes not capped"
KEY = """\
Figures are medians, with the range of the runs. The bold factor is Ringlog's advantage, as the median over the pairs of runs,
so a factor below 1 favors Kafka. A latency has no factor if either broker was saturated,
missed the planned rate or had lagging replicas or consumers. Pairs with an invalid run or a cold JVM are left out of every factor.
Rows with several brokers have no factor, because their JVMs share one CPU.
Ringlog and durable Kafka (`flush.messages=1`) flush before they acknowledge. Kafka's default and a relaxed topic do not.
"""


def _number(value: float) -> str:
    return f"{value:,.{2 if value < 9.995 else 1 if value < 99.95 else 0}f}"


def _unit(result: Result) -> tuple[str, float]:
    """The displayed unit, and the factor that converts to it."""
    return ("ms", 1e-3) if result["unit"] == "µs" else (result["unit"], 1)


def _cell(result: Result, side: str, *more_marks: str, with_factor: bool = False) -> str:
    runs, (_, scale), factor = result[f"{side}_runs"], _unit(result), result["times_better"]
    marks = ", ".join([*runs["marks"], *more_marks])
    if result[side] is None:
        return "*failed*" if "failed" in runs["marks"] else f"*{', '.join(['too few records', *runs['marks']])}*"
    text = _number(result[side] * scale)
    if runs["range"]:
        text += f" ({'–'.join(_number(value * scale) for value in runs['range'])})"
    if with_factor and factor["pairs"] and not result["no_factor"]:
        text += f" **{factor['median_ratio']:,.{2 if factor['median_ratio'] < 2 else 1}f}×**"
    return f"{text} *{marks}*" if marks else text


def warm_up(rows: list[Row]) -> str:
    """Describes Kafka's warm-up. Each comparison records only that of its last start."""
    starts = [start for row in rows if (start := row.get("their_last_start"))]
    if not starts:
        return "warm-up not recorded"

    seconds = " or ".join(map(str, sorted({round(start["warm_s"]) for start in starts})))
    end = "until its throughput stopped rising" if all(start["warm_agreed"] for start in starts) else "but not yet stable"
    return f"warmed up {end} ({seconds}s at its last start)"


def markdown(heading: list[str], rows: list[Row], uncapped: set[str]) -> str:
    """`uncapped` names the rows in which Kafka's writes escaped the volume's limit."""
    # Rows share a line only if they share Ringlog's runs, so that each factor belongs to the figures beside it.
    cells: dict[tuple[str, str, str], list[str]] = {}
    for row in rows:
        marks = [UNCAPPED] if row["name"] in uncapped else []
        # Several JVMs on one CPU say nothing about a real cluster.
        is_single = row["ours"]["nodes"] == 1
        for result in row["results"]:
            start = (row["title"].removesuffix(" (Kafka unflushed)"), f"{result['label']}, {_unit(result)[0]}", _cell(result, "ours"))
            cells.setdefault(start, ["–", "–"])[0 if row["theirs"]["flushed"] else 1] = _cell(result, "theirs", *marks, with_factor=is_single)
    lines, previous = [], None
    for (title, figure, ours), theirs in cells.items():
        lines.append(loads.table_row("" if title == previous else title, figure, ours, *theirs))
        previous = title
    text = "\n".join(["```text", *heading, "```", "", loads.table_head(*COLUMNS), *lines, "", KEY])
    headline = {row["name"]: row["results"][0]["ours"] for row in rows if row["results"]}
    if (calm := headline.get("volume")) and (draining := headline.get("backlog")):
        text += f"\nWhile the backlog drained, Ringlog's produce p99 was about {draining / calm:.1f} times that without it.\n"
    return text


def legend(table: str, sources: list[str]) -> str:
    """The explanations of the marks in `table`, from the tables that `bench versus` wrote."""
    meanings = dict(re.findall(r"^- \*(.+?)\*: (.+)$", "\n".join(sources), re.MULTILINE))
    meanings[UNCAPPED] = "With cgroup v1, the volume's limit misses Kafka's buffered writes."
    lines = "".join(f"- *{mark}*: {meaning}\n" for mark, meaning in meanings.items() if f"*{mark}" in table or f", {mark}" in table)
    return lines and f"\n{lines}"


def log_lines(directory: str, rows: list[Row]) -> Iterator[str]:
    """A line for each run of each row, with its figures even if it is invalid."""
    for row in rows:
        for slot in row["slots"]:
            side, values = row[slot["side"]], ((result, slot["values"].get(result["figure"])) for result in row["results"])
            facts = [f"{result['label']} {_number(value)} {result['unit']}" for result, value in values if value is not None]
            facts += filter(None, [slot["verdict"], slot["conditions"]["saturation"], *slot["notes"]])
            yield f"run      {row['name']}, {side['broker']} ({side['mode']}): {'; '.join(facts)}; see {directory}/{slot['folder']}\n"
