"""librdkafka and kcat against 32 shards per broker: shards.py BINARY SCRATCH [--standalone] [--upgrade-from BINARY]

The shards share two CPUs, so this checks correctness and not speed.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time

from broker import Broker
from cluster import Cluster
from confluent_kafka import Consumer, ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from verdict import check, same

SHARDS = 32
TOPIC = "orders"
PARTITIONS = range(2 * SHARDS)
TIMEOUT = 120
SETTINGS = [
    # Halves the idle CPU use of a debug build.
    "server.tick_ms=1000",
    "broker.session.timeout.ms=3000",
    "replica.lag.time.max.ms=30000",
    "ringlog.disk.ballast.bytes=0",
    "memory.pool_bytes=134217728",
    "journal.first_file_bytes=1048576",
    "journal.file_bytes=4194304",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=8",
    "transaction.state.log.num.partitions=8",
]


class Workload:
    """Writes the same values to every partition, and verifies them."""

    def __init__(self, address, replicas):
        self.address = address
        self.config = {"bootstrap.servers": address, "log_level": 0}
        self.committed = []
        self.rounds = 0
        admin = AdminClient(self.config)
        admin.create_topics([NewTopic(TOPIC, len(PARTITIONS), replicas)])[TOPIC].result(TIMEOUT)

    def run_round(self):
        """Aborts one transaction and commits another. A group consumer must resume at exactly the committed one."""
        self.rounds += 1
        value = f"round-{self.rounds}"
        producer = Producer({**self.config, "transactional.id": value, "transaction.timeout.ms": TIMEOUT * 1000})
        producer.init_transactions(TIMEOUT)
        producer.list_topics(TOPIC, TIMEOUT)
        for text, end in (("aborted", producer.abort_transaction), (value, producer.commit_transaction)):
            producer.begin_transaction()
            for partition in PARTITIONS:
                producer.produce(TOPIC, text, partition=partition)
            same("unsent records", producer.flush(TIMEOUT), 0)
            end(TIMEOUT)
        self.committed.append(value)
        self.consume(value, producer)

    def consume(self, value, producer):
        group = {"group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = Consumer({**self.config, **group})
        try:
            consumer.subscribe([TOPIC])
            records, deadline = [], time.monotonic() + TIMEOUT
            while len(records) < len(PARTITIONS) and time.monotonic() < deadline:
                records += [record for record in consumer.consume(len(PARTITIONS), 0.2) if not record.error()]
            consumed = sorted((record.partition(), record.value().decode()) for record in records)
            same("consumed records", consumed, [(partition, value) for partition in PARTITIONS])
            offsets = [TopicPartition(TOPIC, record.partition(), record.offset() + 1) for record in records]
            producer.begin_transaction()
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT)
            producer.commit_transaction(TIMEOUT)
        finally:
            consumer.close()

    def verify_log(self):
        command = ["kcat", "-C", "-q", "-e", "-m", str(TIMEOUT), "-b", self.address, "-t", TOPIC, "-f", "%p %s\n"]
        output = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT, check=True).stdout
        records = [line.split() for line in output.splitlines()]
        for partition in PARTITIONS:
            same(f"partition {partition}", [value for at, value in records if int(at) == partition], self.committed)


def assert_shards(broker, count):
    same("shard directories", len(os.listdir(os.path.join(broker.data, "cores"))), count)


def restarts(binary, data):
    broker = Broker(binary, data)
    workload = None
    try:
        for shards, stop in ((SHARDS, broker.kill), (SHARDS, broker.kill), (4, broker.stop)):
            broker.settings = [*SETTINGS, f"server.shards={shards}"]
            broker.start()
            assert_shards(broker, shards)
            workload = workload or Workload(broker.address, 1)
            workload.run_round()
            workload.verify_log()
            stop()
    finally:
        broker.kill()


def failover(binary, data):
    cluster = Cluster(binary, data, [*SETTINGS, f"server.shards={SHARDS}"])
    for broker in cluster.brokers.values():
        broker.cores = "0,1"
    try:
        cluster.start()
        for broker in cluster.brokers.values():
            assert_shards(broker, SHARDS)
        workload = Workload(cluster.address, 3)
        workload.run_round()
        # Waits for full ISRs, so that the kill leaves every partition with a leader.
        cluster.start()
        cluster.kill(1)
        workload.run_round()
        cluster.start()
        workload.run_round()
        workload.verify_log()
        cluster.stop()
    finally:
        cluster.kill()


def rolling_upgrade(binary, data, older):
    """Replaces two-core brokers of the previous release."""
    cluster = Cluster(binary, data, SETTINGS)
    for broker in cluster.brokers.values():
        broker.binary, broker.cores = older, "0,1"
    try:
        cluster.start()
        workload = Workload(cluster.address, 3)
        workload.run_round()
        for broker in cluster.brokers.values():
            broker.stop()
            broker.binary, broker.settings = binary, [*broker.settings, f"server.shards={SHARDS}"]
            cluster.start()
            admin = AdminClient(workload.config)
            admin.elect_leaders(ElectionType.PREFERRED).result(TIMEOUT)
            # Each round has its own transactional id, which varies the coordinator.
            for _ in range(3):
                workload.run_round()
        workload.verify_log()
    finally:
        cluster.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("scratch")
    parser.add_argument("--standalone", action="store_true", help="omit the cluster of three brokers")
    parser.add_argument("--upgrade-from")
    args = parser.parse_args()
    os.makedirs(args.scratch, exist_ok=True)

    def run(case, *extra):
        data = os.path.join(args.scratch, case.__name__)
        shutil.rmtree(data, ignore_errors=True)
        passed = check(f"shards {case.__name__}", lambda: case(args.binary, data, *extra))
        if passed:
            shutil.rmtree(data)
        return passed

    results = [run(restarts)]
    if not args.standalone:
        results.append(run(failover))
    if args.upgrade_from:
        results.append(run(rolling_upgrade, args.upgrade_from))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
