"""Runs the producer that overloads the cluster: `ringlog bench`, or librdkafka or Java with their default settings."""

import contextlib
import json
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from brokers import BOOTSTRAP
from limited_cluster import LOAD_TOPIC, LimitedCluster, wait_for

PRODUCERS = ("bench", "librdkafka", "java")
HERE = Path(__file__).parent
WARMUP_SECONDS = 2
# The closed loop runs first, while the brokers still create their segment and journal files.
CLOSED_LOOP_WARMUP_SECONDS = 5
DRAIN_SECONDS_MAX = 60
# The optimising compiler and a concurrent collector would take CPU time from the brokers.
JAVA_OPTIONS = ("-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# With records that fit its 16 KiB batches, Java's five requests in flight would be the bottleneck instead of the cluster.
CLIENT_RECORD_BYTES = 64_000
# `ringlog bench` calls a run invalid if it misses the planned rate, as every overloaded run does.
BENCH_INVALID = 6
# A producer stops adding to its backlog at this many times the bytes that the cluster carries in a run. The backlog then
# lasts for the whole run, but drains within seconds after it.
BYTE_BUDGET_FACTOR = 1.4


@dataclass
class LoadResult:
    """The record counts include the warm-up and the drain. Only a closed loop has a latency that does not grow with time."""

    mb_per_s: float
    acknowledged: int
    failed: int
    p50_ms: float | None = None
    p99_ms: float | None = None


@dataclass
class HeavyLoad:
    """A multiple of `None` selects a closed loop, which only `ringlog bench` has."""

    cluster: LimitedCluster
    built: str
    directory: Path
    producer: str
    capacity_mb_per_s: float
    multiple: float | None
    seconds: int

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Enters once the brokers receive the load."""
        command = self._bench_command() if self.producer == "bench" else self._client_command()
        before = self._received_bytes()
        with open(self.directory / "producer.log", "wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory)

        try:
            wait_for(f"the first records of {self.producer}", lambda: self._received_bytes() > before, interval_seconds=0.5)
            yield
        finally:
            self.process.kill()
            self.process.wait()

    def _received_bytes(self) -> float:
        return self.cluster.metrics()["ringlog_produce_bytes_total"]

    def _byte_budget(self) -> int:
        return round(BYTE_BUDGET_FACTOR * self.capacity_mb_per_s * 1e6 * (WARMUP_SECONDS + self.seconds))

    def _bench_command(self) -> list[str]:
        flags = f"--brokers {BOOTSTRAP} --topic {LOAD_TOPIC} --existing-topic --mode produce {self.cluster.limit.bench_flags}"
        flags += f" --duration {self.seconds}s"
        flags += f" --buffer-memory {self.cluster.limit.buffer_mib}MiB --no-read-back --broker-admin none --unpinned --out report"

        if self.multiple is None:
            flags += f" --warmup {CLOSED_LOOP_WARMUP_SECONDS}s --rate 0"
        else:
            flags += f" --warmup {WARMUP_SECONDS}s --mb-rate {self.multiple * self.capacity_mb_per_s:.3f} --bytes {self._byte_budget()}"
        return [self.cluster.binary, "bench", *flags.split()]

    def _client_command(self) -> list[str]:
        assert self.multiple is not None
        rate = round(self.multiple * self.capacity_mb_per_s * 1e6 / CLIENT_RECORD_BYTES)
        records_max = self._byte_budget() // CLIENT_RECORD_BYTES
        arguments = map(str, (BOOTSTRAP, LOAD_TOPIC, rate, CLIENT_RECORD_BYTES, WARMUP_SECONDS, self.seconds, records_max))

        if self.producer == "java":
            return ["java", *JAVA_OPTIONS, "-cp", f"{self.built}/overload:{self.built}/jars/*", "DefaultProducer", *arguments]
        return [sys.executable, str(HERE / "default_producer.py"), *arguments]

    def result(self) -> LoadResult:
        code = self.process.wait(WARMUP_SECONDS + self.seconds + DRAIN_SECONDS_MAX)
        assert code in (0, BENCH_INVALID), f"{self.producer} exited with {code}"

        if self.producer != "bench":
            measured, acknowledged, failed = map(int, (self.directory / "counts").read_text().split())
            return LoadResult(measured * CLIENT_RECORD_BYTES / 1e6 / self.seconds, acknowledged, failed)

        report = json.loads((self.directory / "report/report.json").read_text())
        sent, acknowledged = report["check"]["sent"], report["check"]["acked"]
        result = LoadResult(report["throughput"]["mb_per_s"], acknowledged, sent - acknowledged)
        if self.multiple is None:
            result.p50_ms, result.p99_ms = self._latency_ms(0.5), self._latency_ms(0.99)
        return result

    def _latency_ms(self, quantile: float) -> float | None:
        """Reads the histogram, because report.json omits the p99 of a run with few requests."""
        histogram = self.directory / "report/produce.service.hgrm"
        rows = [line.split() for line in histogram.read_text().splitlines()] if histogram.exists() else []
        return next((float(row[0]) for row in rows if row and row[0][0].isdigit() and float(row[1]) >= quantile), None)
