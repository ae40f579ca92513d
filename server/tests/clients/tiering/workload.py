"""A transactional producer, and the consumers that must return exactly its committed records.

All of them describe a record as the line `PARTITION OFFSET KEY CRC32_OF_VALUE`.
"""

import random
import subprocess
import time
import zlib
from pathlib import Path

import jvm
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

TOPIC, PARTITIONS = "history", 3
RECORD_BYTES, TRANSACTION_RECORDS = 20_000, 120
ABORT_EVERY = 5
# Longer than any outage, during which full disks may refuse the producer.
TIMEOUT_SECONDS = 600
# A consumer fails if it receives no record for this long.
STALL_SECONDS_MAX = 60


def describe(message):
    return f"{message.partition()} {message.offset()} {message.key().decode()} {zlib.crc32(message.value())}"


class Writer:
    def __init__(self, address, seed):
        self.random = random.Random(seed)
        self.noise = self.random.randbytes(1 << 20)
        self.committed, self.produced_bytes, self.transactions, self.aborts = [], 0, 0, 0
        self.producer = Producer(
            {
                "bootstrap.servers": address,
                "transactional.id": "writer",
                "transaction.timeout.ms": TIMEOUT_SECONDS * 1000,
                "batch.size": 250_000,
                "reconnect.backoff.max.ms": 500,
                "log_level": 0,
            }
        )
        self.producer.init_transactions(TIMEOUT_SECONDS)

    def transact(self, commit=None):
        """Writes one transaction to all partitions. Unless `commit` decides, every fifth transaction is aborted."""
        self.transactions += 1
        commit = self.transactions % ABORT_EVERY != 0 if commit is None else commit
        delivered = []

        def on_delivery(error, message):
            if error is None:
                delivered.append(describe(message))

        self.producer.begin_transaction()
        try:
            for number in range(TRANSACTION_RECORDS):
                start = self.random.randrange(len(self.noise) - RECORD_BYTES)
                value, key = self.noise[start : start + RECORD_BYTES], f"{self.transactions}-{number}"
                self.producer.produce(TOPIC, value, key, number % PARTITIONS, on_delivery=on_delivery)
            # An abort would discard unsent records, and leave nothing for consumers to skip.
            self.producer.flush(TIMEOUT_SECONDS)
            if commit:
                self.producer.commit_transaction(TIMEOUT_SECONDS)
        except KafkaException as error:
            if error.args[0].fatal() or error.args[0].retriable():
                raise
            commit = False
        if commit:
            self.committed += delivered
        else:
            self.producer.abort_transaction(TIMEOUT_SECONDS)
            self.aborts += 1
        self.produced_bytes += len(delivered) * RECORD_BYTES


def read_with_librdkafka(address):
    consumer = Consumer(
        {
            "bootstrap.servers": address,
            "group.id": "unused",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "error",
            "isolation.level": "read_committed",
            "check.crcs": True,
            "fetch.queue.backoff.ms": 10,
            "log_level": 0,
        }
    )
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    lines, finished, progress_at = [], set(), time.monotonic()
    try:
        while len(finished) < PARTITIONS:
            for message in consumer.consume(500, 0.2):
                progress_at = time.monotonic()
                if message.error() is None:
                    lines.append(describe(message))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    finished.add(message.partition())
                else:
                    raise KafkaException(message.error())
            if time.monotonic() - progress_at > STALL_SECONDS_MAX:
                raise AssertionError(f"librdkafka stalled after {len(lines)} records")
    finally:
        consumer.close()
    return lines


def read_with_java(address, built):
    source = str(Path(__file__).with_name("ReadCommitted.java"))
    command = jvm.command(built, source, address, TOPIC, str(PARTITIONS), str(STALL_SECONDS_MAX))
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"the Java consumer exited with {done.returncode}: {done.stderr[-1000:]}")
    return done.stdout.splitlines()


def compare(client, lines, committed):
    """Checks that each partition's records are the committed ones, in order."""
    for partition in range(PARTITIONS):
        read, expected = ([line for line in side if line.startswith(f"{partition} ")] for side in (lines, committed))
        if read != expected:
            difference = next((pair for pair in zip(read, expected) if pair[0] != pair[1]), "the end")
            raise AssertionError(f"{client} read {len(read)} of {len(expected)} records of partition {partition}; first difference: {difference}")
