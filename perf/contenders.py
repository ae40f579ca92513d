"""Single brokers that take turns on CPU 0 while a consumer group commits offsets, and Java clients to load them."""

import contextlib
import os
import select
import shutil
import signal
import socket
import subprocess
import threading
import time
from argparse import Namespace
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clusters
import frames
import loads
import rig

SETTINGS = (loads.RETENTION_CHECK, "group.initial.rebalance.delay.ms=0")
GROUP = TOPIC = "committing"
COMMIT_INTERVAL_S = 1
RESPONSE_SECONDS_MAX = 60
# Kafka removes a deleted topic's files after a second.
SETTLE_SECONDS_MIN, SETTLE_SECONDS_MAX = 1.1, 8


class Contender:
    """A running broker. It is paused except during its turn."""

    def __init__(self, options: Namespace, process: subprocess.Popen, address: str) -> None:
        self.options, self.process, self.address = options, process, address
        self._await_coordinator()
        process.send_signal(signal.SIGSTOP)

    def _await_coordinator(self) -> None:
        deadline = time.monotonic() + rig.READY_SECONDS_MAX
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError, RuntimeError), self._connect() as stream:
                if TOPIC not in self.command("topic", "list"):
                    self.command("topic", "create", TOPIC)
                # Looking up the coordinator creates the offsets topic.
                frames.find_coordinator(stream, GROUP)
                frames.commit_offset(stream, GROUP, TOPIC)
                return
            time.sleep(0.2)
        raise RuntimeError(f"the broker at {self.address} did not become ready (exit code: {self.process.returncode})")

    def _connect(self) -> socket.socket:
        stream = frames.connected(self.address)
        stream.settimeout(RESPONSE_SECONDS_MAX)
        return stream

    def command(self, *arguments: str) -> str:
        return rig.ask(self.options.binary, self.address, *arguments)

    def cpu_seconds(self) -> float:
        """User and system time, including threads that have exited."""
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    @contextlib.contextmanager
    def turn(self) -> Iterator[None]:
        """Runs the broker and the group's commits. A failed commit fails the turn."""
        self.process.send_signal(signal.SIGCONT)
        done = threading.Event()
        try:
            with ThreadPoolExecutor(1) as pool:
                commits = pool.submit(self._commit_until, done)
                try:
                    yield
                finally:
                    done.set()
                commits.result()
            self._settle()
        finally:
            self.process.send_signal(signal.SIGSTOP)

    def _commit_until(self, done: threading.Event) -> None:
        with self._connect() as stream:
            while not done.is_set():
                frames.commit_offset(stream, GROUP, TOPIC)
                done.wait(COMMIT_INTERVAL_S)

    def _settle(self) -> None:
        """Lets the broker free the deleted topic, so that the next turn does not pay for it."""
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        time.sleep(SETTLE_SECONDS_MIN)
        while time.monotonic() < deadline:
            free = shutil.disk_usage(self.options.data).free
            time.sleep(0.15)
            subprocess.run(["sync", "--file-system", self.options.data], check=True)
            if shutil.disk_usage(self.options.data).free < free + rig.MIB:
                return


@contextlib.contextmanager
def ringlog(options: Namespace, *settings: str) -> Iterator[Contender]:
    with rig.scratch(options.data) as place, clusters.standalone(options.binary, f"{place}/data", *SETTINGS, *settings) as broker:
        try:
            yield Contender(options, broker.process, broker.address)
        finally:
            with open(f"{options.out}/ringlog.log", "ab") as log:
                log.write(Path(broker.log_path).read_bytes())


@contextlib.contextmanager
def kafka(options: Namespace, package: clusters.KafkaPackage) -> Iterator[Contender]:
    with rig.scratch(options.data) as place, open(f"{options.out}/kafka.log", "ab") as log:
        port, quorum_port = clusters.free_ports(2)
        command = package.prepare(os.path.abspath(f"{place}/kafka"), port, quorum_port) + loads.repeated("--override", *SETTINGS)
        with subprocess.Popen(["taskset", "--cpu-list", "0", *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                yield Contender(options, process, f"127.0.0.1:{port}")
            finally:
                process.kill()


class JavaClients:
    """Kafka's producer and consumer. One JVM serves all turns, so that it stays warm."""

    RATE, PARTITIONS = 15_000, 100

    def __init__(self, options: Namespace, package: clusters.KafkaPackage) -> None:
        command = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{package.home}/lib/*", f"{rig.ROOT}/perf/JavaClients.java"]
        with open(f"{options.out}/java-clients.log", "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, bufsize=0)

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()

    def _request(self, line: str) -> int:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(f"{line}\n".encode())
        ready = select.select([self.process.stdout], [], [], RESPONSE_SECONDS_MAX)[0]
        if not (ready and (response := self.process.stdout.readline())):
            raise RuntimeError("the Java clients failed; see java-clients.log")
        return int(response)

    def load(self, broker: Contender, warmup_s: float, seconds: float) -> tuple[float, float]:
        """Returns the broker's share of a CPU, and the share of the planned rate that the consumer received."""
        topic = f"java-{time.monotonic_ns()}"
        broker.command("topic", "create", topic, "--partitions", str(self.PARTITIONS))
        self._request(f"start {broker.address} {topic} {self.RATE}")
        readings = []
        for wait_s in (warmup_s, seconds):
            time.sleep(wait_s)
            readings.append((self._request("count"), broker.cpu_seconds(), time.monotonic()))
        self._request("stop")
        broker.command("topic", "delete", "--yes", topic)
        records, cpu_s, elapsed_s = (end - start for start, end in zip(*readings))
        return cpu_s / elapsed_s, records / elapsed_s / self.RATE
