"""Many releases of four clients on one cluster of three brokers: releases.py BINARY SCRATCH BUILT [CLIENT | CLIENT-VERSION]...

README.md describes the scenarios.
"""

import shutil
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, NewTopic

CLIENTS = Path(__file__).resolve().parent.parent
sys.path[1:1] = [str(CLIENTS / "matrix"), str(CLIENTS)]

import catalog
import raw
from broker import free_port
from cluster import Cluster
from matrix import Program
from verdict import same

SCENARIOS = ("idempotence", "group", "transaction", "topics", "scram", "leader-change")
RECORDS = 20
# The releases of a round run concurrently and share one broker kill.
RELEASES_PER_ROUND = 4
TIMEOUT_SECONDS = 60
SETTINGS = [
    "auto.create.topics.enable=false",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
    # Clients must meet the dead leader, and a busy host must not move leadership before the kill.
    "broker.session.timeout.ms=3000",
]


class ScramCluster(Cluster):
    """A cluster whose brokers also have a SASL listener."""

    def __init__(self, binary, data):
        super().__init__(binary, data, SETTINGS)
        self.plain = {node: broker.address for node, broker in self.brokers.items()}
        self.sasl = {node: f"127.0.0.1:{free_port()}" for node in self.brokers}

    def start(self):
        # A broker replaces `address` with its first listener once it is ready.
        for node, broker in self.brokers.items():
            broker.address = f"PLAINTEXT://{self.plain[node]},SASL_PLAINTEXT://{self.sasl[node]}"
        super().start()


class KillRequest:
    """Handles one program's `restart` line: the broker is killed once every program of the round has asked or ended."""

    def __init__(self, barrier):
        self.barrier, self.made = barrier, False

    def kill(self):
        if not self.made:
            self.made = True
            self.barrier.wait()

    def start(self):
        """The broker stays down until the round ends, so clients can only succeed through the new leader."""


class Round:
    """Runs some releases and kills `victim`, the broker that leads their `leader-change` topics."""

    def __init__(self, cluster, scratch, commands, victim):
        self.cluster, self.scratch, self.commands, self.victim = cluster, scratch, commands, victim
        self.survivors = [node for node in cluster.brokers if node != victim]
        self.connection = {"bootstrap.servers": cluster.plain[self.survivors[0]], "log_level": 0}
        self.admin = AdminClient(self.connection)
        self.barrier = threading.Barrier(len(commands), self.kill_victim)
        self.leaders_before_kill = {}

    def run(self):
        """Prints one line for each release and scenario, and returns the number of failures."""
        self.create_topics()
        with ThreadPoolExecutor(len(self.commands)) as pool:
            programs = dict(zip(self.commands, pool.map(self.run_program, self.commands), strict=True))
        self.admin = AdminClient(self.connection)
        failures = 0
        for release, program in programs.items():
            for scenario in SCENARIOS:
                if scenario not in supported(release):
                    print(f"N/A  {release} {scenario}: not supported by the client", flush=True)
                    continue
                try:
                    self.verify(release, program, scenario)
                    print(f"PASS {release} {scenario} ({program.seconds[scenario]:.0f} s)", flush=True)
                except AssertionError as error:
                    print(f"FAIL {release} {scenario}: {error}; see {self.scratch}/{release}.log", flush=True)
                    failures += 1
        return failures

    def create_topics(self):
        names = [f"{release}-{scenario}" for release in self.commands for scenario in SCENARIOS if scenario != "topics"]
        topics = [NewTopic(name, 1, replica_assignment=[[self.victim, *self.survivors]]) for name in names]
        for created in self.admin.create_topics(topics).values():
            created.result(TIMEOUT_SECONDS)

    def run_program(self, release):
        addresses = [self.cluster.address, ",".join(self.cluster.sasl.values())]
        request = KillRequest(self.barrier)
        try:
            with open(self.scratch / f"{release}.log", "w") as log:
                program = Program([*self.commands[release], *addresses, str(release), *supported(release)], request, log)
                program.run()
            return program
        finally:
            request.kill()

    def kill_victim(self):
        self.leaders_before_kill = {release: self.leader(f"{release}-leader-change") for release in self.commands}
        self.cluster.kill(self.victim)

    def leader(self, topic):
        return self.admin.list_topics(topic, TIMEOUT_SECONDS).topics[topic].partitions[0].leader

    def verify(self, release, program, scenario):
        """Checks the program's own result, and then what the cluster has stored."""
        name = f"{release}-{scenario}"
        result = program.cells.get(scenario, {})
        assert result.get("is") == "ok", result.get("why", f"the program exited with {program.process.returncode}")
        same("the library's version", program.version, release.version)
        if scenario == "topics":
            assert name not in self.admin.list_topics(timeout=TIMEOUT_SECONDS).topics, "the topic was not deleted"
            return
        same("committed records", self.read(name, "read_committed"), list(range(RECORDS)))
        if scenario == "idempotence":
            assert self.first_producer_id(name) >= 0, "the stored batch has no producer ID"
        if scenario in ("group", "transaction"):
            request = ConsumerGroupTopicPartitions(name, [TopicPartition(name, 0)])
            offsets = self.admin.list_consumer_group_offsets([request])[name].result(TIMEOUT_SECONDS)
            same("the group's offset", offsets.topic_partitions[0].offset, RECORDS)
        if scenario == "transaction":
            same("all records", self.read(name, "read_uncommitted"), [*range(100, 110), *range(RECORDS)])
        if scenario == "leader-change":
            same("the leader before the kill", self.leaders_before_kill[release], self.victim)

    def read(self, topic, isolation):
        settings = {"group.id": "verifier", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        consumer = Consumer(self.connection | settings | {"isolation.level": isolation})
        try:
            consumer.assign([TopicPartition(topic, 0, 0)])
            numbers, deadline = [], time.monotonic() + TIMEOUT_SECONDS
            while time.monotonic() < deadline:
                if (message := consumer.poll(0.1)) is None:
                    continue
                if error := message.error():
                    assert error.code() == KafkaError._PARTITION_EOF, error
                    return numbers
                numbers.append(int(message.value()))
            raise AssertionError(f"the end of {topic} was not reached after {numbers}")
        finally:
            consumer.close()

    def first_producer_id(self, topic):
        """Consumers do not expose producer IDs, so this reads the first batch header of a Fetch v4 response."""
        name = raw.string(topic)
        body = struct.pack(">iiiibi", -1, 0, 1, 1 << 20, 0, 1) + name + struct.pack(">iiqi", 1, 0, 0, 1 << 20)
        with raw.connect(self.cluster.plain[self.leader(topic)], TIMEOUT_SECONDS) as peer:
            response = raw.ask(peer, raw.request(raw.FETCH, 4, body))
        partition = response[response.index(name) + len(name) + 4 :]
        # Partition, error, high watermark, last stable offset, count of aborted transactions, size of the records.
        header = struct.Struct(">ihqqii")
        same("the Fetch error code", header.unpack_from(partition)[1], 0)
        producer_id_position = 43
        return struct.unpack_from(">q", partition, header.size + producer_id_position)[0]


def supported(release):
    return [scenario for scenario in SCENARIOS if scenario not in catalog.UNSUPPORTED.get(str(release), ())]


def main():
    binary, scratch, built, *names = sys.argv[1:]
    commands = list(catalog.install(built, catalog.select(names)).items())
    data = Path(scratch, "cluster")
    shutil.rmtree(data, ignore_errors=True)
    cluster, failures = ScramCluster(binary, data), 0
    try:
        cluster.start()
        create_user = [binary, "user", "create", "alice", "--password", "alice-secret", "--brokers", cluster.address]
        subprocess.run(create_user, stdout=subprocess.DEVNULL, check=True)
        for number, first in enumerate(range(0, len(commands), RELEASES_PER_ROUND)):
            cluster.start()
            victim = number % len(cluster.brokers) + 1
            failures += Round(cluster, Path(scratch), dict(commands[first : first + RELEASES_PER_ROUND]), victim).run()
            same("dead brokers", [node for node, broker in cluster.brokers.items() if not broker.alive()], [victim])
    finally:
        if cluster.alive():
            cluster.kill()
    if not failures:
        shutil.rmtree(data)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
