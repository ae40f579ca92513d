"""kcat, confluent-kafka or kafka-python: visit.py CLIENT FILE. mechanisms.py says what it reads and prints."""

import contextlib
import itertools
import json
import logging.handlers
import subprocess
import sys
import time

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

# What librdkafka and kafka-python call the fields of a visit.
NAMES = (
    ("address", "bootstrap.servers", "bootstrap_servers"),
    ("protocol", "security.protocol", "security_protocol"),
    ("authority", "ssl.ca.location", "ssl_cafile"),
    ("identity", "ssl.certificate.location", "ssl_certfile"),
    ("identity", "ssl.key.location", "ssl_keyfile"),
    ("mechanism", "sasl.mechanism", "sasl_mechanism"),
    ("user", "sasl.username", "sasl_plain_username"),
    ("password", "sasl.password", "sasl_plain_password"),
)


def librdkafka(visit):
    return {name: visit[field] for field, name, _ in NAMES if field in visit}


def paced(visit):
    for _ in range(int(visit["count"])):
        yield visit["value"].encode()
        time.sleep(int(visit["pause_ms"]) / 1000)


def kcat(visit):
    def run(*arguments, stdin=b""):
        settings = [f"-X{name}={value}" for name, value in librdkafka(visit).items()]
        done = subprocess.run(["kcat", *settings, *arguments], input=stdin, capture_output=True, timeout=60)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.decode())
        return done.stdout

    run("-P", "-t", visit["topic"], stdin=b"".join(value + b"\n" for value in paced(visit)))
    return run("-Xauto.offset.reset=earliest", "-Xfetch.wait.max.ms=50", "-c", visit["count"], "-G", *[visit["topic"]] * 2).splitlines()


def confluent(visit):
    errors, read = [], []
    settings = librdkafka(visit)
    settings["error_cb"] = lambda error: error.code() == confluent_kafka.KafkaError._AUTHENTICATION and errors.append(error)
    if "token" in visit:
        settings["oauth_cb"] = lambda _: (open(visit["token"]).read(), time.time() + 600)
    producer = confluent_kafka.Producer(settings | {"enable.idempotence": True})
    for value in paced(visit):
        producer.produce(visit["topic"], value, on_delivery=lambda error, _: error and errors.append(error))
        while producer.flush(0.05) and not errors:
            pass
        if errors:
            raise RuntimeError(errors[0])
    settings |= {"group.id": visit["topic"], "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50}
    with contextlib.closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.subscribe([visit["topic"]])
        while len(read) < int(visit["count"]):
            read += [message.value() for message in consumer.consume(timeout=0.1)]
    return read


def kafka_python(visit):
    class Token(AbstractTokenProvider):
        def token(self):
            return open(visit["token"]).read()

    settings = {name: visit[field] for field, _, name in NAMES if field in visit} | {"sasl_oauth_token_provider": Token()}
    # It retries a refused login until its time is over, and tells the reason to its log alone.
    log = logging.handlers.BufferingHandler(10_000)
    logging.getLogger("kafka").handlers = [log]
    try:
        producer = kafka.KafkaProducer(**settings, bootstrap_timeout_ms=10_000)
    except kafka.errors.KafkaTimeoutError as error:
        raise RuntimeError([record.getMessage() for record in log.buffer]) from error
    with contextlib.closing(producer):
        for value in paced(visit):
            producer.send(visit["topic"], value).get(60)
    settings |= {"group_id": visit["topic"], "auto_offset_reset": "earliest", "fetch_max_wait_ms": 50}
    with contextlib.closing(kafka.KafkaConsumer(visit["topic"], **settings)) as consumer:
        return [message.value for message in itertools.islice(consumer, int(visit["count"]))]


def main():
    client = {"kcat": kcat, "confluent-kafka": confluent, "kafka-python": kafka_python}[sys.argv[1]]
    for visit in json.load(open(sys.argv[2])):
        try:
            print("read", client(visit).count(visit["value"].encode()), flush=True)
        except Exception as error:  # whoever asked judges it
            print("error", repr(error), flush=True)


if __name__ == "__main__":
    main()
