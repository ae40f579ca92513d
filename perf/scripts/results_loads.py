"""The loads of perf/scripts/results, as flags of `ringlog bench`."""

from dataclasses import dataclass, replace

import loads
from results_runs import MODES, OURS, SIDES, LatencyRates, rate_row


@dataclass(frozen=True)
class Preset:
    """The times are in seconds."""

    pairs: int
    saturated: int
    short: int
    warmup: int
    backlog: str
    recent: str
    # After running the measured loads, Kafka warms up in at most this many steps.
    warm_steps_max: int
    warm_step: int
    # Without this, each Kafka cluster of the failure test warms up until its throughput stops rising.
    failover_warmup: int | None = None


FULL = Preset(pairs=3, saturated=10, short=4, warmup=1, backlog="2GiB", recent="1GB", warm_steps_max=14, warm_step=15)
BRIEF = Preset(pairs=1, saturated=1, short=1, warmup=1, backlog="64MiB", recent="64MB", warm_steps_max=1, warm_step=1, failover_warmup=1)
PRESETS = {"full": FULL, "brief": BRIEF}

# Retention must run within a run, and a group must not wait for further members.
BROKER_SETTINGS = (loads.RETENTION_CHECK, "group.initial.rebalance.delay.ms=0")
PROMISES = {"flushed": "durable", "unflushed": "relaxed"}
# Consumers must be able to fetch more at once than producers keep in flight, or they fall behind.
CONSUMERS = ["--mode=both", "--consumers=2", "--group-protocol=classic", "--fetch-max-bytes=8MiB"]
# This is more than Linux leaves unwritten, so unflushed records reach the disk too.
RETAINED_MIB = 4096
REHEARSAL_MB_PER_S = 10


@dataclass(frozen=True)
class Row:
    """A load, and the brokers that run it."""

    name: str
    flags: list[str]
    sides: tuple[str, ...] = tuple(SIDES)


def _row(load: str, mode: str, flags: list[str], seconds: int, warmup: int) -> Row:
    return Row(f"{load}-{mode}", [*flags, f"--promise={PROMISES[mode]}", f"--duration={seconds}s", f"--warmup={warmup}s"])


def closed_loop_rows(preset: Preset) -> list[Row]:
    rows = []
    for load, workload, partitions in (("16k", "durable-16p", 16), ("256k", "batches-256k", 4)):
        flags = [f"--workload={workload}", *CONSUMERS, *loads.retention(RETAINED_MIB // partitions, 64)]
        rows += [_row(load, mode, flags, preset.saturated, preset.warmup) for mode in MODES]

    return rows + [_row("single", mode, ["--workload=depth1", "--no-read-back"], preset.short, preset.warmup) for mode in MODES]


def _paced_row(preset: Preset, mode: str, rate: float) -> Row:
    # Without --batch-records, an open loop would send each record as a batch of its own.
    flags = ["--workload=durable-16p", *CONSUMERS, "--batch-records=15", f"--mb-rate={rate:g}"]
    # The queue from the first writes to new partitions must be gone before the measurement.
    return _row(rate_row(rate), mode, flags, preset.short, 2 * preset.warmup)


def paced_rows(preset: Preset, rates: LatencyRates) -> list[Row]:
    rows = [_paced_row(preset, "unflushed", rates.half["unflushed"])]
    rows += [_paced_row(preset, "flushed", rate) for rate in rates.shared]
    return rows + [replace(_paced_row(preset, "flushed", rate), sides=(OURS,)) for rate in rates.ours_only]


def read_rows(preset: Preset) -> list[Row]:
    drain = ["--workload=catch-up-drain", f"--preload={preset.backlog}", "--catch-up-after=0s"]
    # The producer needs time to recover from the drain, or the run misses its rate.
    rows = [_row("drain", mode, drain, preset.short * 3 // 2, 2 * preset.warmup) for mode in MODES]

    # Large records take the load generator less time to verify.
    reread = ["--workload=fetch-hot", f"--preload={preset.recent}", "--record-size=16KiB"]
    return rows + [_row("reread", mode, reread, preset.short, preset.warmup) for mode in MODES]


def rehearsal_rows(preset: Preset) -> list[Row]:
    """Short versions of the measured loads, so that a JVM sees their code paths before it optimizes."""
    seconds = min(2, preset.short)
    short = replace(BRIEF, saturated=seconds, short=seconds, warmup=0)
    return [*closed_loop_rows(short), _paced_row(short, "flushed", REHEARSAL_MB_PER_S), *read_rows(short)]


def warm_up_row(preset: Preset) -> Row:
    """Small requests at the maximum rate, because a JVM compiles a method after a number of calls."""
    return _row("warm-up", "unflushed", ["--workload=durable-16p", *CONSUMERS, "--batch-size=4KiB"], preset.warm_step, 0)


def failover_flags(preset: Preset, pairs: int) -> list[str]:
    """The flags of `ringlog bench versus`. Each system keeps its default durability and timeouts."""
    load = ["--workload=durable-16p", "--row=durable-16p-default", "--rate=1000", "--fault=kill@3s", "--duration=20s"]
    # A run is invalid if it begins with the backlog of Kafka's first writes to a new topic.
    load.append(f"--warmup={8 * preset.warmup}s")

    runs = [f"--pairs={pairs}", "--broker-cores=0,1", "--load-free"]
    if preset.failover_warmup:
        runs.append(f"--broker-warmup={preset.failover_warmup}s")

    # Only among equal leaders does the kill spare the controller, whose failure takes longer.
    return [*load, *runs, "--", "--partitions=15"]
