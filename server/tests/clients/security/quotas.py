"""librdkafka under a quota: it is told to rest and loses nothing, and another user is never told. Rates are printed, not judged."""

import contextlib
import time

from confluent_kafka import Consumer, Producer, TopicPartition

import sasl
from administrator import acl, quota, until
from secured import Ringlog

RATE = 100_000
VALUES = [f"{number:010}".encode() * 1000 for number in range(60)]


def produce(settings, topic):
    errors = []
    producer = Producer(settings | {"batch.size": 50_000, "enable.idempotence": True})
    for value in VALUES:
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(120)
    assert errors == [None] * len(VALUES), f"{len(errors)} answers, with {set(map(str, errors))}"


def consume(settings, topic):
    read = []
    with contextlib.closing(Consumer(settings | {"group.id": topic, "max.partition.fetch.bytes": 50_000})) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0)])

        def has_all():
            read.extend(message.value() for message in consumer.consume(len(VALUES), 0.1))
            return len(read) >= len(VALUES)

        until("every record is read", has_all, seconds=120)
    assert read == VALUES, "other records were read than written"


def real_clients():
    with Ringlog("quotas") as broker:
        broker.admin.topics("alice", "bob")
        broker.admin.acls(acl("*", "All", "topic", "*"), acl("*", "All", "group", "*"))
        broker.admin.quotas(quota({"user": "alice"}, producer_byte_rate=RATE, consumer_byte_rate=RATE))
        for work in (produce, consume):
            for user in ("alice", "bob"):
                rests, began = [], time.monotonic()
                settings = {"bootstrap.servers": broker.at["LOGIN"], "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
                settings |= {"sasl.username": user, "sasl.password": sasl.password_of(user)}
                work(settings | {"throttle_cb": lambda event: rests.append(event.throttle_time)}, user)
                print(f"     {user} {work.__name__}s {sum(map(len, VALUES)) / (time.monotonic() - began):.0f} B/s (alice's quota: {RATE})")
                assert any(rests) == (user == "alice"), f"{user} {work.__name__}s and is told to rest {rests}"
