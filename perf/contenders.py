"""Gives Ringlog and Apache Kafka turns on CPU 0, under the same limits."""

import contextlib
import os
import shutil
import signal
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import cgroups
import clusters
import loads
import rig

# Both brokers get these. Retention must run within a run, and a group must not wait for further members.
SETTINGS = (loads.RETENTION_CHECK, "group.initial.rebalance.delay.ms=0")
# Kafka removes a deleted topic's files after a second.
SETTLE_SECONDS_MIN, SETTLE_SECONDS_MAX = 1.1, 30


@dataclass(frozen=True)
class Setup:
    """The brokers that a load needs. The limits apply only to a single broker, and the memory limit only on the volume."""

    cluster: bool = False
    volume: bool = False
    memory_bytes: int | None = None


@dataclass
class Target:
    address: str
    pids: list[int]


def _limits(data: str, setup: Setup) -> contextlib.AbstractContextManager[cgroups.Group]:
    return cgroups.volume(data, setup.memory_bytes) if setup.volume else contextlib.closing(cgroups.Group())


def _target(cluster: clusters.Cluster) -> Target:
    return Target(cluster.address, [process.pid for process in cluster.processes.values()])


def _settle(data: str) -> None:
    """Waits until deleted data is freed and dirty pages are written, so that the next turn does not pay for them."""
    deadline = time.monotonic() + SETTLE_SECONDS_MAX
    while time.monotonic() < deadline:
        free = shutil.disk_usage(data).free
        time.sleep(0.15)
        subprocess.run(["sync", "--file-system", data], check=True)
        if shutil.disk_usage(data).free < free + rig.MIB:
            return


@contextlib.contextmanager
def ringlog_turn(options: Namespace, setup: Setup) -> Iterator[Target]:
    """Starts new brokers for each turn, because Ringlog needs no compilation and reads its memory limit at startup."""
    with rig.scratch(options.data) as place, _limits(options.data, setup) as group, contextlib.ExitStack() as running:
        if setup.cluster:
            yield _target(running.enter_context(clusters.Ringlog(options, place, *SETTINGS)))
        else:
            with group.holding(os.getpid()):
                broker = running.enter_context(clusters.standalone(options.binary, f"{place}/data", *SETTINGS))
            try:
                yield Target(broker.address, [broker.process.pid])
            finally:
                with open(broker.log_path, "rb") as log, open(f"{options.out}/ringlog.log", "ab") as kept:
                    shutil.copyfileobj(log, kept)
    _settle(options.data)


class Kafka:
    """Kafka keeps running between turns, so that its compiled code stays warm. A single broker is paused outside its turns.

    A paused cluster would elect a new controller when it resumes, so a cluster's turns must be consecutive.
    """

    def __init__(self, options: Namespace, warm_up: Callable[[Target, Setup], None]) -> None:
        self.options, self.warm_up = options, warm_up
        self.package = clusters.KafkaPackage(options.data)
        self.running = contextlib.ExitStack()
        self.target: Target | None = None

    def close(self) -> None:
        self.target = None
        self.running.close()

    @contextlib.contextmanager
    def turn(self, setup: Setup) -> Iterator[Target]:
        """After a failure, the next turn starts new brokers."""
        try:
            target = self._resume(setup)
            with _limits(self.options.data, setup) as group, group.holding(target.pids[0]):
                yield target
            time.sleep(SETTLE_SECONDS_MIN)
            _settle(self.options.data)
            if not setup.cluster:
                os.kill(target.pids[0], signal.SIGSTOP)
        except BaseException:
            self.close()
            raise

    def _resume(self, setup: Setup) -> Target:
        if self.target and (len(self.target.pids) > 1) == setup.cluster:
            os.kill(self.target.pids[0], signal.SIGCONT)
            return self.target
        self.close()
        place = self.running.enter_context(rig.scratch(self.options.data))
        self.target = _target(self.running.enter_context(clusters.Kafka(self.options, place, *SETTINGS))) if setup.cluster else self._start(place)
        self.warm_up(self.target, setup)
        time.sleep(SETTLE_SECONDS_MIN)
        _settle(self.options.data)
        return self.target

    def _start(self, place: str) -> Target:
        port, quorum_port = clusters.free_ports(2)
        command = self.package.prepare(os.path.abspath(f"{place}/kafka"), port, quorum_port) + loads.repeated("--override", *SETTINGS)
        with open(f"{self.options.out}/kafka.log", "ab") as log:
            process = subprocess.Popen(["taskset", "--cpu-list", "0", *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.running.enter_context(process)
        self.running.callback(process.kill)
        address, deadline = f"127.0.0.1:{port}", time.monotonic() + clusters.WELL_SECONDS_MAX
        while process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(RuntimeError):
                rig.ask(self.options.binary, address, "topic", "list")
                return Target(address, [process.pid])
            time.sleep(0.5)
        raise RuntimeError(f"{self.package.title} did not become ready; see {log.name}")
