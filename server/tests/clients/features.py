"""kafka-features changes transaction.version: features.py BINARY SCRATCH BUILT

Each level survives kill -9, and so does a transaction that was begun under the level before. Java's producer follows the level: only
at 2 does a commit raise its epoch. What is refused or only tried changes nothing.
"""

import os
import re
import shutil
import sys

from confluent_kafka import Producer

import jvm
import verdict
from copying import PARTITIONS, RECORDS, Alone, Reader, create, judge
from verdict import same

FEATURE = "transaction.version"
LEVELS = (1, 0, 2)
NEWEST = 2


def change(built, address, level):
    """From the newest level, or to it, or further down."""
    jvm.tool(built, "FeatureCommand", address, "upgrade" if level == NEWEST else "downgrade", "--feature", f"{FEATURE}={level}")


def level_of(built, address):
    told = jvm.tool(built, "FeatureCommand", address, "describe")
    return int(re.search(rf"Feature: {FEATURE}\s.*FinalizedVersionLevel: (\d+)", told).group(1))


def epoch_after_commit(built, address, name):
    load = ("--topic", "java", "--num-records", "10", "--record-size", "100", "--throughput", "-1")
    jvm.tool(built, "ProducerPerformance", address, *load, "--transactional-id", name)
    told = jvm.tool(built, "TransactionsCommand", address, "describe", "--transactional-id", name)
    return int(re.search(rf"{name}\s+\d+\s+(\d+)\s+(Prepare|Complete)Commit", told).group(1))


def refusals(built, broker):
    for level in (NEWEST - 1, NEWEST + 1):
        told = jvm.tool(built, "FeatureCommand", broker.address, "upgrade", "--feature", f"{FEATURE}={level}", code=1)
        same(f"the broker's reason in {told!r}", f"cannot be set to {level}" in told, True)
    jvm.tool(built, "FeatureCommand", broker.address, "disable", "--feature", FEATURE, "--dry-run")
    same("the level", level_of(built, broker.address), NEWEST)


def levels(built, broker):
    create(broker, ["java", "across"])
    along = Reader("first", broker.address, "across")
    producer = Producer({"bootstrap.servers": broker.address, "transactional.id": "across", "log_level": 0})
    producer.init_transactions(60)
    for turn, level in enumerate(LEVELS):
        producer.begin_transaction()
        for i in range(turn * RECORDS // len(LEVELS), (turn + 1) * RECORDS // len(LEVELS)):
            producer.produce("across", str(i), partition=i % PARTITIONS)
        same("records left", producer.flush(60), 0)
        change(built, broker.address, level)
        same(f"a commit raises the epoch at {level}", epoch_after_commit(built, broker.address, f"at-{level}") > 0, level == NEWEST)
        broker.kill()
        broker.start()
        producer.commit_transaction(60)
        same("the level after kill -9", level_of(built, broker.address), level)
    judge(along)


def main():
    binary, scratch, built = sys.argv[1:]
    data = os.path.join(scratch, "features")
    shutil.rmtree(data, ignore_errors=True)
    broker = Alone(binary, data)
    try:
        broker.start()
        passed = [verdict.check(f"features_{one.__name__}", lambda: one(built, broker)) for one in (refusals, levels)]
    finally:
        broker.kill()
    shutil.rmtree(data)
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
