"""The loads of perf/scripts/results, as suites for `ringlog bench versus`."""

import json
from dataclasses import dataclass
from typing import Any

from results_runs import MODES, OURS_ONLY, SIDES, Comparison, LatencyRates

Row = dict[str, Any]

# A third pair would need another start and warm-up of Kafka, and the command would take an hour.
PAIRS = 2
# The offered rates of the overload curve, as multiples of the cluster's capacity.
OVERLOAD_SHARES = (0.5, 0.75, 1.5, 3)


@dataclass(frozen=True)
class Preset:
    """The times are in seconds."""

    sustained: int
    short: int
    drain: int
    warmup: int
    # None warms Kafka up until its throughput stops rising.
    broker_warmup: int | None
    backlog: str
    recent: str


PRESETS = {"full": Preset(60, 5, 8, 2, None, "4GiB", "1GB"), "brief": Preset(1, 1, 1, 1, 2, "64MiB", "64MB")}

RULE = {
    "flags": ["--idempotence=true"],
    # Retention must run within a run, and a group must not wait for further members.
    "settings": ["log.retention.check.interval.ms=500", "group.initial.rebalance.delay.ms=0"],
    "quiet-max": "5s",
    "slot-bytes": "100GB",
}
DELIVERED = {"label": "throughput", "unit": "MB/s", "better": "higher", "path": "throughput_delivered.mb_per_s"}

# Consumers must be able to fetch more at once than producers keep in flight, or they fall behind.
CONSUMERS = ["--mode=both", "--consumers=2", "--group-protocol=classic", "--fetch-max-bytes=8MiB"]
# An open loop would otherwise send each record as a batch of its own.
FULL_BATCHES = "--batch-records=15"


def retention(partitions: int) -> list[str]:
    """Keeps 4 GiB. That is more than Linux leaves unwritten, so that unflushed records reach the disk too."""
    settings = {"retention.bytes": (4 << 30) // partitions, "segment.bytes": 64 << 20, "file.delete.delay.ms": 0}
    return [f"--topic-config={name}={value}" for name, value in settings.items()]


def suite(rows: list[Row]) -> str:
    """The text of a suite file. JSON's strings and arrays are valid TOML."""
    tables: list[tuple[str, Row]] = [("[rule]", RULE), ("[figure.delivered]", DELIVERED), *(("[[row]]", row) for row in rows)]
    return "\n".join(head + "\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in table.items()) for head, table in tables)


def _row(load: str, mode: str, title: str, workload: str, flags: list[str], figures: list[str], seconds: int) -> Row:
    names = {"name": f"{load}-{mode}", "title": f"{title}, both {mode}"}
    return {**names, "workload": workload, "flags": flags, "ours": mode, "theirs": mode, "figures": figures, "duration": f"{seconds}s"}


def closed_loop_rows(preset: Preset) -> list[Row]:
    """At most eight rows, because `bench versus` restarts Kafka for more."""
    rows = [
        _row(f"{size}k", mode, f"{size} KiB batches", workload, CONSUMERS + retention(partitions), ["delivered", "cpu"], preset.sustained)
        for size, workload, partitions in ((16, "durable-16p", 16), (256, "batches-256k", 4))
        for mode in MODES
    ]
    rows += [_row("single", mode, "One request at a time", "depth1", [], ["p50", "p99"], preset.short) for mode in MODES]

    # Large records take the load generator less time to verify.
    flags = [f"--preload={preset.recent}", "--record-size=16KiB"]
    return rows + [_row("reread", mode, "Rereading recent records", "fetch-hot", flags, ["read"], preset.short) for mode in MODES]


def round_rate(mb_per_s: float) -> float:
    return float(f"{mb_per_s:.3g}")


def latency_rates(closed: Comparison) -> LatencyRates:
    capacity = {(mode, side): closed.runs(f"16k-{mode}", "delivered", side).median for mode in MODES for side in SIDES}
    slower = {mode: min(capacity[mode, side] for side in SIDES) for mode in MODES}

    half = {mode: round_rate(slower[mode] / 2) for mode in MODES}
    shared = [round_rate(share * slower["flushed"]) for share in (0.25, 0.5, 0.75, 1.25)]
    low, high = (round_rate(share * capacity["flushed", "ours"]) for share in (0.4, 0.7))
    return LatencyRates(half, shared, (low, high) if low > shared[-1] else None)


def _paced(rate: float) -> list[str]:
    return [*CONSUMERS, FULL_BATCHES, f"--mb-rate={rate:g}"]


def open_loop_rows(preset: Preset, rates: LatencyRates) -> list[Row]:
    """At most eight rows too."""
    rows = []
    for mode, rate in [("unflushed", rates.half["unflushed"]), *(("flushed", rate) for rate in rates.shared)]:
        seconds = 2 * preset.short if rate == rates.half[mode] else preset.short
        rows.append(_row(rates.load(rate), mode, f"{rate:g} MB/s", "durable-16p", _paced(rate), ["end-to-end", "held"], seconds))

    if rates.ours_only:
        low, high = rates.ours_only
        row = _row(OURS_ONLY, "flushed", f"Ringlog at {low:g} and {high:g} MB/s", "durable-16p", _paced(low), ["end-to-end", "held"], preset.short)
        del row["theirs"]
        rows.append({**row, "beside.flags": _paced(high)})

    flags = [f"--preload={preset.backlog}", "--catch-up-after=0s"]
    return rows + [_row("catch-up", mode, "Draining a backlog", "catch-up-drain", flags, ["drain", "p99-during"], preset.drain) for mode in MODES]


def cluster_flags(preset: Preset) -> list[str]:
    """The load of the overload curve, without its rate."""
    flags = ["--workload=durable-16p", "--nodes=3", "--replication-factor=3", "--acks=all", "--topic-config=min.insync.replicas=2"]
    return [*flags, "--idempotence=true", "--broker-cores=0", "--load-core=1", f"--warmup={preset.warmup}s", f"--duration={preset.short}s"]
