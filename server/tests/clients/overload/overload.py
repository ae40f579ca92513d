"""Overloads three brokers, and checks that producers only slow down. Timings are reported, but not asserted.

Each limit has one cluster. A closed loop measures its capacity, and then each producer offers multiples of that capacity.
Finally the active controller is killed at rest, and under each producer's highest multiple.
"""

import argparse
import math
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import network
import raw
from events import (
    CONTROLLER_ELECTIONS,
    FENCINGS,
    ISR_SHRINKS,
    LEADER_ELECTIONS,
    LOST_PEERS,
    Events,
)
from heavy_load import PRODUCERS, HeavyLoad
from limited_cluster import (
    LIGHT_TOPIC,
    LOAD_TOPIC,
    MEMORY_LIMIT_BYTES,
    NODES,
    TIMEOUT_SECONDS,
    LimitedCluster,
    ask,
    wait_for,
)
from limits import LIMITS, MIB
from probes import Probes
from table import Row, print_table
from verdict import check

# Long enough for the queues to fill.
LOAD_BEFORE_KILL_SECONDS = 3
# Overload must not make the throughput collapse. The peak is from the same run, so the machine's speed does not matter.
PEAK_SHARE_MIN = 0.5


class Scenario:
    """All runs under one limit."""

    def __init__(self, options: argparse.Namespace, limit: str) -> None:
        self.options, self.limit = options, limit
        self.directory = Path(tempfile.mkdtemp(prefix=f"overload-{limit}-", dir=options.scratch))
        self.cluster = LimitedCluster(options.binary, self.directory, LIMITS[limit], options.set)
        self.closed_loop = Row(limit, "bench", None)
        self.rows = [self.closed_loop]

    def run(self) -> None:
        try:
            with self.cluster.running():
                self.run_loads()
                if not self.options.no_failover:
                    self.run_failovers()
            assert all(row.passed for row in self.rows), "some runs failed"
        except BaseException:
            self.remove(self.directory / "data")
            print(f"the logs are in {self.directory}", flush=True)
            raise

        self.remove(self.directory)

    def remove(self, directory: Path) -> None:
        if self.options.keep:
            print(f"kept {directory}", flush=True)
        else:
            shutil.rmtree(directory, ignore_errors=True)

    def run_loads(self) -> None:
        self.check_row(self.closed_loop, "load", self.overload)
        assert self.closed_loop.mb_per_s, "the closed loop measured no capacity"

        for producer in self.options.producers or (PRODUCERS if self.limit == "links" else ["bench"]):
            for multiple in self.options.multiples:
                self.rows.append(Row(self.limit, producer, multiple))
                self.check_row(self.rows[-1], "load", self.overload)

        for row in self.rows:
            if row.multiple is None or row.multiple >= 1:
                self.check_row(row, "throughput", self.compare_with_peak)

    def compare_with_peak(self, row: Row) -> None:
        peak, reached = max(other.mb_per_s or 0 for other in self.rows), row.mb_per_s or 0
        assert reached >= PEAK_SHARE_MIN * peak, f"{reached:.1f} MB/s is less than half of this run's peak of {peak:.1f} MB/s"

    def run_failovers(self) -> None:
        at_rest_seconds = self.fail_over_at_rest()

        for row in self.rows:
            if row.multiple == max(self.options.multiples):
                row.failover_at_rest_seconds = at_rest_seconds
                self.check_row(row, "failover", self.fail_over_under_load)

    def check_row(self, row: Row, name: str, step: Callable[[Row], None]) -> None:
        row.verdicts.append(check(f"overload {row.limit} {row.producer} {row.load} {name}", lambda: step(row)))

    def heavy_load(self, row: Row, name: str, seconds: int) -> HeavyLoad:
        # A later run corrects the capacity if the closed loop was disturbed.
        capacity = max(earlier.mb_per_s or 0 for earlier in self.rows if earlier.producer == "bench")
        directory = Path(tempfile.mkdtemp(prefix=f"{row.producer}-{row.load}-{name}-", dir=self.directory))
        return HeavyLoad(self.cluster, self.options.built, directory, row.producer, capacity, row.multiple, seconds)

    def overload(self, row: Row) -> None:
        cluster, load = self.cluster, self.heavy_load(row, "load", self.options.seconds or self.cluster.limit.seconds)
        cluster.prepare_run()
        probes, events = Probes(cluster), Events(cluster)
        records_before, metrics_before, began = cluster.stored_records(), cluster.metrics(), time.monotonic()
        cluster.take_peak_memory()

        with load.running(), probes.running():
            result = load.result()

        peak_bytes = cluster.take_peak_memory()
        growth = {name: value - metrics_before.get(name, 0) for name, value in cluster.metrics().items()}
        row.mb_per_s, row.p50_ms, row.p99_ms = result.mb_per_s, result.p50_ms, result.p99_ms
        row.light_p99_ms, row.operation_ms = quantile_ms(probes.light_seconds, 0.99), quantile_ms(probes.operation_seconds, 1)
        row.memory_mib, row.cpus = peak_bytes / MIB, growth["process_cpu_seconds_total"] / (time.monotonic() - began)
        row.held_seconds = growth.get("ringlog_produce_held_seconds_total")

        events.collect()
        row.smallest_isr = events.smallest_isr
        row.elections = f"{events.counts[CONTROLLER_ELECTIONS]}+{events.counts[LEADER_ELECTIONS]}"

        # High watermarks are final only when the ISRs are full.
        cluster.prepare_run()
        surplus = cluster.stored_records() - records_before - result.acknowledged
        counts = {
            # Cores that stall for seconds make the probe's transactional batches retry. The load's failures count below.
            "failed batches": 0 if cluster.limit.cpu_hogs else int(growth["ringlog_produce_errors_total"]),
            "failed records": result.failed,
            "duplicated or unacknowledged records": surplus,
            "lost records": -surplus,
            "bytes above the memory limit": peak_bytes - MEMORY_LIMIT_BYTES,
        }
        # The sum keeps only positive counts.
        faults = events.counts + probes.faults + Counter(counts)
        assert not faults, "; ".join(f"{name}: {count}" for name, count in faults.items())

    def fail_over_at_rest(self) -> float:
        """Also proves that the events are detected, so that a reworded log line cannot disable their check."""
        self.cluster.prepare_run()
        events = Events(self.cluster)
        seconds = self.fail_over(self.cluster.controller()[0])

        self.cluster.prepare_run()
        events.collect()
        missed = [name for name in (CONTROLLER_ELECTIONS, LEADER_ELECTIONS, ISR_SHRINKS, FENCINGS, LOST_PEERS) if not events.counts[name]]
        assert not missed, f"events.py detected no {' or '.join(missed)} in a failover"
        return seconds

    def fail_over_under_load(self, row: Row) -> None:
        self.cluster.prepare_run()
        controller, _ = self.cluster.controller()

        with self.heavy_load(row, "failover", LOAD_BEFORE_KILL_SECONDS + TIMEOUT_SECONDS).running():
            time.sleep(LOAD_BEFORE_KILL_SECONDS)
            row.failover_seconds = self.fail_over(controller)

    def fail_over(self, victim: int) -> float:
        """Kills a broker and restarts it after the failover. Raw requests keep a client's backoff out of the time."""
        led = [partition.id for partition in self.cluster.partitions(LIGHT_TOPIC) if partition.leader == victim]
        assert led, f"broker {victim} lost its leaderships before it was killed"
        request = raw.produce(LIGHT_TOPIC, led[0], raw.batch(raw.record(b"failover"), 1))

        def is_acknowledged() -> bool:
            return any(raw.produced(ask(node, request), LIGHT_TOPIC)[0] == 0 for node in NODES if node != victim)

        def has_new_leaders() -> bool:
            return all(partition.leader not in (victim, -1) for partition in self.cluster.partitions(LOAD_TOPIC))

        began = time.monotonic()
        self.cluster.brokers[victim].kill()
        try:
            wait_for("a new leader to acknowledge a write", is_acknowledged, interval_seconds=0.02)
            seconds = time.monotonic() - began
            wait_for("new leaders of the loaded topic", has_new_leaders)
            return seconds
        finally:
            self.cluster.brokers[victim].start()


def quantile_ms(seconds: list[float], quantile: float) -> float | None:
    return 1000 * sorted(seconds)[math.ceil(quantile * len(seconds)) - 1] if seconds else None


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description=__doc__)
    for name in ("binary", "scratch", "built"):
        parser.add_argument(name, help=argparse.SUPPRESS)
    parser.add_argument("--limits", nargs="+", choices=LIMITS, default=list(LIMITS), help="default: all")
    parser.add_argument("--multiples", nargs="+", type=float, default=[1, 2, 10], metavar="N", help="of the capacity (default: 1 2 10)")
    parser.add_argument("--producers", nargs="+", choices=PRODUCERS, help="default: all for links, otherwise bench")
    parser.add_argument("--seconds", type=int, help="of each run, without its warm-up and drain (default: 8, and 24 for batches)")
    parser.add_argument("--no-failover", action="store_true", help="kill no broker")
    parser.add_argument("--keep", action="store_true", help="keep the data, and also the logs of limits that passed")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a broker setting; may be repeated")

    options = parser.parse_args()
    if min(options.multiples) <= 0 or (options.seconds is not None and options.seconds <= 0):
        parser.error("--seconds and --multiples must be positive")
    return options


def main() -> int:
    options = parse_options()
    network.enter()
    # The first process of a PID namespace ignores signals that have no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    network.Network(len(NODES))

    scenarios: list[Scenario] = []
    passed = True
    try:
        for limit in options.limits:
            scenarios.append(Scenario(options, limit))
            passed &= check(f"overload {limit}", scenarios[-1].run)
    except KeyboardInterrupt:
        return 130
    finally:
        print_table([row for scenario in scenarios for row in scenario.rows])
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
