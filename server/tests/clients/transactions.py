"""Exactly once, by real clients, while brokers are killed: transactions.py BINARY SCRATCH BUILT [--kills N] [CASE...]

A program reads a topic, writes what it read to another one and commits its offsets, all in one transaction, and aborts some on purpose.
Brokers are killed at random moments: the only one, or of three the one that coordinates the transactions, one that leads a partition,
both, or all. Whoever reads only what is committed finds each record once, in its order: one who reads along, and one who comes last.
Each with librdkafka, which says which partitions it will write to, and with Java's clients, whose epoch rises with each transaction.
"""

import argparse
import os
import random
import subprocess
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

import verdict
from copying import PARTITIONS, RECORDS, Alone, Reader, Three, create, fill, judge

HERE = os.path.dirname(os.path.abspath(__file__))
# Records that one transaction copies.
BATCH = 200
# One in so many is aborted on purpose.
ABORTS = 5
# Where all brokers are gone, librdkafka 2.16 forgets them and asks its first addresses anew, and its next offsets in a transaction then go
# to the group's coordinator by a connection that it has given up: they wait for ever, whatever the broker.
KEEP_BROKERS = {"metadata.recovery.strategy": "none"}
PATIENCE = 240


def go_back(consumer, places):
    """To where the last transaction that counts has left it."""
    found = consumer.committed(places, timeout=30)
    for place in found:
        place.offset = max(place.offset, 0)
    consumer.assign(found)


def copy(address, source, target, dice):
    """librdkafka: until everything is copied. A producer that failed for good is followed by another one."""
    deadline = time.monotonic() + PATIENCE
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": f"copy-{source}",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
            "log_level": 0,
        }
    )
    places = [TopicPartition(source, p) for p in range(PARTITIONS)]
    producer, counts = None, {"committed": 0, "aborted": 0, "failed": 0}
    while time.monotonic() < deadline:
        try:
            if producer is None:
                producer = Producer(
                    {"bootstrap.servers": address, "transactional.id": f"copy-{source}", "log_level": 0, **KEEP_BROKERS}
                )
                producer.init_transactions(60)
                go_back(consumer, places)
            at = {p.partition: p.offset for p in consumer.committed(places, timeout=30)}
            if sum(max(offset, 0) for offset in at.values()) >= RECORDS:
                consumer.close()
                return counts
            messages = [m for m in consumer.consume(BATCH, timeout=1) if m.error() is None]
            if not messages:
                continue
            producer.begin_transaction()
            for message in messages:
                producer.produce(target, message.value(), partition=message.partition())
            offsets = {m.partition(): m.offset() + 1 for m in messages}
            send = [TopicPartition(source, p, offset) for p, offset in offsets.items()]
            producer.send_offsets_to_transaction(send, consumer.consumer_group_metadata(), 60)
            if dice.randrange(ABORTS) == 0:
                producer.abort_transaction(60)
                counts["aborted"] += 1
                go_back(consumer, places)
            else:
                producer.commit_transaction(60)
                counts["committed"] += 1
        except KafkaException as error:
            print(f"{type(error).__name__} {error}", file=sys.stderr, flush=True)
            counts["failed"] += 1
            producer = None
    raise AssertionError(f"not everything was copied in {PATIENCE} s: {counts}")


def copy_in_java(address, source, target, built, seed):
    jars = os.path.join(built, "jars", "*")
    command = ["java", "-Xmx256m", "-cp", jars, os.path.join(HERE, "Transactions.java")]
    done = subprocess.run(
        [*command, address, source, target, str(PARTITIONS), str(RECORDS), str(seed)],
        stdout=subprocess.PIPE, text=True, timeout=PATIENCE + 60,
    )
    if done.returncode != 0:
        raise AssertionError(f"the program exited {done.returncode}: {done.stdout[-500:]}")
    return done.stdout.strip().splitlines()[-1]


def run(place, data, name, work, dice, kills):
    place.start()
    source, target = f"{name}-in", f"{name}-out"
    create(place, [source, target])
    fill(place, source, range(RECORDS))
    along = Reader("first", place.address, target)
    told, ended = [], threading.Event()

    def working():
        try:
            told.append(work(place.address, source, target))
        except Exception as error:  # told below, where the check is
            told.append(error)
        ended.set()

    thread = threading.Thread(target=working)
    thread.start()
    struck = []
    try:
        for _ in range(kills):
            if ended.wait(dice.uniform(1, 5)):
                break
            struck.append(place.strike(dice, f"copy-{source}", target))
            time.sleep(dice.choice([0, dice.uniform(0, 5)]))
            place.start()
        thread.join()
        if isinstance(told[0], Exception):
            raise told[0]
        judge(along)
        place.stop()
        print(f"     {name}: {told[0]}; killed: {', '.join(struck) or 'nobody'}", flush=True)
    finally:
        if place.alive():
            place.kill()
    subprocess.run(["rm", "-rf", data], check=True)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary")
    parser.add_argument("scratch")
    parser.add_argument("built")
    parser.add_argument("--kills", type=int, default=5)
    parser.add_argument("cases", nargs="*", metavar="CASE")
    asked = parser.parse_intermixed_args()
    seed = int(os.environ.get("CLIENTS_SEED") or random.randrange(1 << 32))
    works = {
        "librdkafka": lambda dice: lambda *places: copy(*places, dice),
        "java": lambda dice: lambda *places: copy_in_java(*places, asked.built, seed),
    }
    cases = {
        f"{client}{suffix}": (kind, work)
        for suffix, kind in (("", Alone), ("-three-brokers", Three))
        for client, work in works.items()
    }
    if unknown := set(asked.cases) - set(cases):
        return f"no case {', '.join(sorted(unknown))}: there are {', '.join(cases)}"
    passed = []
    for name in asked.cases or cases:
        kind, work = cases[name]
        dice, data = random.Random(seed), os.path.join(asked.scratch, f"transactions-{name}")

        def one():
            subprocess.run(["rm", "-rf", data], check=True)
            run(kind(asked.binary, data), data, name, work(dice), dice, asked.kills)

        passed.append(verdict.check(f"transactions_{name}", one, seed))
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
