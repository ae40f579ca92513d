"""Produces numbered records with librdkafka, and compares the acknowledgements with the records that a broker serves."""

import random
import re
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from guest import TIMEOUT_SECONDS

TOPIC = "ledger"
# Starts each value, so that a disk can recognise the records in a write.
LABEL = re.compile(rb"<record (\d+)>")
MAX_IN_FLIGHT = 24


def value(number):
    rng = random.Random(number)
    return b"<record %d>" % number + rng.randbytes(rng.randrange(rng.choice((200, 5000, 40_000))))


def client_settings(address):
    return {"bootstrap.servers": address, "log_level": 0, "socket.timeout.ms": 300_000, "api.version.request.timeout.ms": 300_000}


class Ledger:
    def __init__(self, partitions):
        self.partitions = partitions
        self.sent = 0
        # Record numbers by partition and offset.
        self.acknowledged = {}

    def create_topic(self, guest, address):
        guest.run(f"ringlog topic create {TOPIC} --partitions {self.partitions} --brokers {address}")

    def produce_until(self, address, finished):
        """Returns the producer. Polling it adds later acknowledgements to the ledger."""
        producer = Producer(client_settings(address) | {"enable.idempotence": True, "linger.ms": 0, "message.timeout.ms": 0})
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not finished():
            assert time.monotonic() < deadline, f"timed out after {len(self.acknowledged)} acknowledgements"
            while len(producer) < MAX_IN_FLIGHT:
                producer.produce(TOPIC, value(self.sent), partition=self.sent % self.partitions, on_delivery=self.on_delivery)
                self.sent += 1
            producer.poll(0.1)
        return producer

    def produce(self, address, at_least):
        target = self.sent + at_least
        assert self.produce_until(address, lambda: self.sent >= target).flush(TIMEOUT_SECONDS) == 0, "the producer timed out"

    def on_delivery(self, error, message):
        assert error is None, error
        position = (message.partition(), message.offset())
        assert position not in self.acknowledged, f"{position} was acknowledged twice"
        self.acknowledged[position] = int(LABEL.match(message.value())[1])

    def read(self, address):
        """Returns the stored record numbers by partition and offset. Fails on a gap, a duplicate or a changed value."""
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
        consumer = Consumer(client_settings(address) | settings)
        stored, unfinished = {}, set(range(self.partitions))
        try:
            consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in unfinished])
            while unfinished:
                message = consumer.poll(TIMEOUT_SECONDS)
                assert message is not None, f"timed out reading partitions {unfinished}"
                partition, offset = message.partition(), message.offset()
                if message.error():
                    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                    unfinished.discard(partition)
                    continue
                label, position = LABEL.match(message.value()), f"partition {partition}, offset {offset}"
                assert label and message.value() == value(int(label[1])), f"corrupt value at {position}"
                number = stored[partition, offset] = int(label[1])
                assert offset == 0 or stored.get((partition, offset - 1), number) < number, f"gap or wrong order at {position}"
        finally:
            consumer.close()
        return stored

    def missing_from(self, stored):
        return sorted(position for position, number in self.acknowledged.items() if stored.get(position) != number)
