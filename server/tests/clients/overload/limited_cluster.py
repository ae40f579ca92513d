"""Three brokers with several shards each, in the network namespaces of the chaos test, under one limit."""

import contextlib
import http.client
import os
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import brokers
import cgroups
import network
import raw
from confluent_kafka import ElectionType, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec, PartitionMetadata
from limits import MIB, Limit

NODES = range(1, brokers.COUNT + 1)
SHARDS = 3
ADMIN_PORT = 9644
DESCRIBE_QUORUM = 55
LOAD_TOPIC, LIGHT_TOPIC = "load", "light"
LIGHT_PARTITIONS = brokers.COUNT * SHARDS
MEMORY_LIMIT_BYTES = 512 * MIB
# Kafka's default request timeout. An operation that takes longer has failed.
TIMEOUT_SECONDS = 30
CLIENT: dict[str, Any] = {"bootstrap.servers": brokers.BOOTSTRAP, "log_level": 0, "reconnect.backoff.max.ms": 200}
SETTINGS = (
    f"server.shards={SHARDS}",
    f"admin.listen=0.0.0.0:{ADMIN_PORT}",
    "min.insync.replicas=2",
    # A client of the previous cluster can still ask for its topics at the same addresses.
    "auto.create.topics.enable=false",
    "transaction.state.log.num.partitions=4",
    f"memory.limit_bytes={MEMORY_LIMIT_BYTES}",
    # A large cache would hide the growth of queues in the peak memory.
    f"memory.cache_bytes={32 * MIB}",
)
# Contains the three brokers, but not the clients.
BROKER_SUBNET = "10.0.0.0/30"
LINK_QUEUE_MS = 20

T = TypeVar("T")


def wait_for(goal: str, poll: Callable[[], T | None], interval_seconds: float = 0.1) -> T:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := poll()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {goal}")
        time.sleep(interval_seconds)
    return result


def ask(node: int, request: bytes) -> bytes:
    with raw.connect(f"{network.address(node)}:{brokers.CLIENT_PORT}", TIMEOUT_SECONDS) as peer:
        return raw.ask(peer, request)


@contextlib.contextmanager
def link_cap(node: int, mbit_per_s: int) -> Iterator[None]:
    """Caps what a broker sends to the other brokers. Clients bypass the cap, so they can offer more than it carries."""

    def tc(words: str) -> None:
        network.run(*network.Network.command(node, "tc", *words.split()))

    tc("qdisc add dev bridge root handle 1: htb")
    try:
        # HTB only classifies. TBF splits offloaded segments, so its queue holds ordinary packets as a switch does.
        tc("class add dev bridge parent 1: classid 1:1 htb rate 10gbit quantum 65536")
        tc(f"qdisc add dev bridge parent 1:1 tbf rate {mbit_per_s}mbit burst 32kb latency {LINK_QUEUE_MS}ms")
        tc(f"filter add dev bridge parent 1: protocol ip u32 match ip dst {BROKER_SUBNET} flowid 1:1")
        yield
    finally:
        tc("qdisc del dev bridge root")


@contextlib.contextmanager
def cpu_hog(cpu: int) -> Iterator[None]:
    with subprocess.Popen(["taskset", "--cpu-list", str(cpu), "sh", "-c", "while :; do :; done"]) as process:
        try:
            yield
        finally:
            process.kill()


class LimitedCluster:
    def __init__(self, binary: str, directory: Path, limit: Limit, settings: list[str]) -> None:
        self.binary, self.directory, self.limit = binary, directory, limit
        self.admin = AdminClient(CLIENT)
        self.disk_caps: dict[int, Callable[[int], object]] = {}

        self.brokers = {node: brokers.Broker(node, binary, directory / "data" / str(node), directory) for node in NODES}
        for broker in self.brokers.values():
            broker.settings = (*broker.settings, *SETTINGS, *limit.settings, *settings)
            if limit.shares_one_cpu:
                broker.cpu = min(os.sched_getaffinity(0))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with contextlib.ExitStack() as cleanup:
            for node, broker in self.brokers.items():
                self._create_caps(node, cleanup)
                broker.start()
                cleanup.callback(broker.kill)

            self._wait_until_in_sync()
            self.create_topic(LIGHT_TOPIC, LIGHT_PARTITIONS)
            self.create_topic(LOAD_TOPIC, self.limit.partitions)
            for _ in range(self.limit.cpu_hogs):
                cleanup.enter_context(cpu_hog(min(os.sched_getaffinity(0))))
            yield

    def _create_caps(self, node: int, cleanup: contextlib.ExitStack) -> None:
        limit, directory = self.limit, str(self.directory)
        if limit.link_mbit_per_s:
            cleanup.enter_context(link_cap(node, limit.link_mbit_per_s))
        if limit.disk_mb_per_s:
            self.disk_caps[node] = cleanup.enter_context(cgroups.disk_cap(directory, "write", limit.disk_mb_per_s))
        if limit.disk_iops:
            self.disk_caps[node] = cleanup.enter_context(cgroups.iops_cap(directory, "write", limit.disk_iops))

    def prepare_run(self) -> None:
        """Restores full ISRs and preferred leaders, so that a run does not inherit the faults of the previous one."""
        self._wait_until_in_sync()
        wait_for("the preferred leaders", self._elect_preferred_leaders)

        # A broker joins its cgroup after it has started, so that the cap does not slow its recovery. It reads the cap within a second.
        for node, cap in self.disk_caps.items():
            cap(self.brokers[node].process.pid)

    def _wait_until_in_sync(self) -> None:
        seconds, status = brokers.well(self.binary, brokers.PATIENCE_SECONDS)
        assert status is None, f"the cluster is not healthy after {seconds:.0f} s without load: {status:.300}"

    def _elect_preferred_leaders(self) -> bool:
        partitions = self.partitions(LOAD_TOPIC) + self.partitions(LIGHT_TOPIC)
        if all(partition.leader == partition.replicas[0] for partition in partitions):
            return True

        self.admin.elect_leaders(ElectionType.PREFERRED).result(TIMEOUT_SECONDS)
        return False

    def create_topic(self, name: str, partitions: int) -> None:
        self.admin.create_topics([NewTopic(name, partitions, brokers.COUNT)])[name].result(TIMEOUT_SECONDS)

    def partitions(self, topic: str) -> list[PartitionMetadata]:
        return list(self.admin.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions.values())

    def stored_records(self) -> int:
        """The number of records below the high watermarks of the loaded topic."""
        latest = {TopicPartition(LOAD_TOPIC, index): OffsetSpec.latest() for index in range(self.limit.partitions)}

        def list_offsets() -> list[int] | None:
            try:
                return [future.result(TIMEOUT_SECONDS).offset for future in self.admin.list_offsets(latest).values()]
            except KafkaException:
                # librdkafka does not retry after a leader change. This refreshes its metadata.
                self.partitions(LOAD_TOPIC)
                return None

        return sum(wait_for("the high watermarks", list_offsets))

    def controller(self) -> tuple[int, int]:
        """The node ID and the epoch of the active controller, from a DescribeQuorum v0 response."""
        topic = b"\x13__cluster_metadata"
        request = raw.request(DESCRIBE_QUORUM, 0, b"\0\2" + topic + b"\2" + struct.pack(">i3x", 0))

        def describe() -> tuple[int, int] | None:
            _, found, partitions = ask(NODES[0], request).partition(topic)
            if not found:
                return None
            _, error, node, epoch = struct.unpack_from(">xihii", partitions)
            return None if error or node < 0 else (node, epoch)

        return wait_for("an active controller", describe)

    def metrics(self) -> dict[str, float]:
        """Each metric, summed over its labels and the brokers."""
        sums: dict[str, float] = {}
        for node in NODES:
            with contextlib.closing(http.client.HTTPConnection(network.address(node), ADMIN_PORT, TIMEOUT_SECONDS)) as admin:
                admin.request("GET", "/metrics")
                lines = admin.getresponse().read().decode().splitlines()

            for series, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#")):
                name = series.partition("{")[0]
                sums[name] = sums.get(name, 0) + float(value)
        return sums

    def take_peak_memory(self) -> int:
        """The highest resident memory of any broker since the previous call, in bytes."""
        peaks = []
        for node, broker in self.brokers.items():
            assert not broker.died(), f"broker {node} exited with {broker.process.returncode}"
            process = Path(f"/proc/{broker.process.pid}")
            peaks.append(1024 * int((process / "status").read_text().partition("VmHWM:")[2].split()[0]))
            (process / "clear_refs").write_text("5")
        return max(peaks)
