"""What the checks of exactly once share: the numbers that are copied, who reads the copy, and the brokers that are killed."""

import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from broker import Broker
from cluster import Cluster

PARTITIONS = 3
RECORDS = 30_000


def create(place, topics):
    admin = AdminClient({"bootstrap.servers": place.address})
    for made in admin.create_topics([NewTopic(topic, PARTITIONS, place.replicas) for topic in topics]).values():
        made.result(30)


def fill(place, topic, numbers):
    producer = Producer({"bootstrap.servers": place.address, "enable.idempotence": True})
    for i in numbers:
        producer.produce(topic, str(i), partition=i % PARTITIONS)
        producer.poll(0)
    if producer.flush(60):
        raise AssertionError("the input was not written")


class Reader(threading.Thread):
    """Reads what is committed from the beginning, until all is there or nothing comes for a while after `finish`."""

    QUIET_SECONDS = 5

    def __init__(self, name, address, target):
        super().__init__(daemon=True)
        self.name, self.address, self.target = name, address, target
        self.found, self.finishing = {p: [] for p in range(PARTITIONS)}, threading.Event()
        self.start()

    def run(self):
        consumer = Consumer(
            {
                "bootstrap.servers": self.address,
                "group.id": self.name,
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "isolation.level": "read_committed",
                "reconnect.backoff.max.ms": 500,
                "log_level": 0,
            }
        )
        consumer.assign([TopicPartition(self.target, p, 0) for p in range(PARTITIONS)])
        quiet_since = time.monotonic()
        while not self.finishing.is_set() or time.monotonic() - quiet_since < self.QUIET_SECONDS:
            for message in consumer.consume(1000, timeout=0.5):
                if message.error() is None:
                    self.found[message.partition()].append((message.offset(), int(message.value())))
                    quiet_since = time.monotonic()
            if not self.finishing.is_set():
                quiet_since = time.monotonic()
        consumer.close()

    def count(self):
        return sum(map(len, self.found.values()))

    def finish(self):
        """What is wrong with what was read, a sentence for each partition."""
        self.finishing.set()
        self.join()
        for partition, found in self.found.items():
            got, expected = [value for _, value in found], list(range(partition, RECORDS, PARTITIONS))
            if got != expected:
                wrong = next((i for i, (a, b) in enumerate(zip(got, expected)) if a != b), min(len(got), len(expected)))
                yield (
                    f"the {self.name} reader has {len(got)} records of {len(expected)} in partition {partition}; from {wrong} on "
                    f"(offset, value) {found[wrong : wrong + 3]} and not {expected[wrong : wrong + 3]}"
                )


def judge(along):
    """Each number once and in order: for the reader that read along, and for one that comes last."""
    if wrong := [*along.finish(), *Reader("last", along.address, along.target).finish()]:
        raise AssertionError("; ".join(wrong))


class Alone:
    """One broker."""

    def __init__(self, binary, data):
        self.broker = Broker(binary, data)
        self.replicas = 1

    def __getattr__(self, name):
        return getattr(self.broker, name)

    def strike(self, dice, transactional_id, target):
        self.broker.kill()
        return "the broker"


class Three(Cluster):
    """Three, of whom those are killed that matter most."""

    replicas = 3

    def strike(self, dice, transactional_id, target):
        admin = AdminClient({"bootstrap.servers": self.address, "log_level": 0})
        places = admin.list_topics(target, timeout=30).topics[target].partitions
        leader = places[dice.randrange(PARTITIONS)].leader
        coordinator = self.coordinator_of(transactional_id)
        victims = {
            "the coordinator": {coordinator},
            "a leader": {leader},
            "the coordinator and a leader": {coordinator, leader},
            "all": set(self.brokers),
        }
        who = dice.choice(list(victims))
        self.kill(*(node for node in victims[who] if node in self.brokers))
        return who
