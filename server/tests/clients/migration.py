"""Migrates from Apache Kafka with MirrorMaker 2: migration.py BINARY SCRATCH BUILT

One check follows docs/migrate-from-kafka.md. The other uses MirrorMaker alone, which loses records, and expects
`ringlog migrate verify` to fail. In both, librdkafka's consumer confirms the reported counts. Needs java and mvn.
"""

import json
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from broker import free_port
from cluster import Cluster
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from verdict import check, same

CONNECT = Path(__file__).resolve().parent / "connect"
BINARY = str(Path(sys.argv[1]).resolve())
SCRATCH = Path(sys.argv[2]).resolve() / "migration"
JARS = Path(sys.argv[3]).resolve() / "migration"
MIRROR_MAKER = "org.apache.kafka.connect.mirror.MirrorMaker"

# The test's own clients use the first listener. The migration has to log in on the second.
KAFKA, KAFKA_SASL = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
PASSWORD = "only-for-this-test"

TIMEOUT = 180
PARTITIONS = range(3)
ORDERS = 10_000
DAY_MS = 86_400_000
GROUPS = {"payments": ORDERS // 2, "connect-warehouse": ORDERS, "caught-up": ORDERS}
TOPICS = {
    "orders": {},
    "audit.log": {"message.timestamp.type": "LogAppendTime"},
    "images": {"max.message.bytes": "5000000"},
    "ledger": {},
    "table": {"cleanup.policy": "compact"},
}


def fetch_jars():
    pom, fetched = CONNECT / "pom.xml", JARS / "pom.xml"
    if fetched.exists() and fetched.read_text() == pom.read_text():
        return

    shutil.rmtree(JARS, ignore_errors=True)
    goal = ["dependency:copy-dependencies", "-DincludeScope=runtime", f"-DoutputDirectory={JARS}"]
    subprocess.run(["mvn", "--quiet", "--batch-mode", "-f", pom, *goal], check=True, stdout=sys.stderr)
    shutil.copy(pom, fetched)


def properties(name, settings):
    path = SCRATCH / f"{name}.properties"
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


@contextmanager
def java(name, *arguments):
    options = ["-Xmx768m", "-XX:TieredStopAtLevel=1", f"-Dlog4j2.configurationFile={CONNECT}/log4j2.xml"]
    with open(SCRATCH / f"{name}.log", "w") as log:
        process = subprocess.Popen(["java", *options, "-cp", f"{JARS}/*", *arguments], stdout=log, stderr=log)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def until(process, what, probe, wanted=True):
    deadline, seen = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline and process.poll() is None:
        try:
            seen = probe()
        except KafkaException as error:
            seen = error
        if seen == wanted:
            return
        time.sleep(2)
    raise AssertionError(f"{what}: {seen} instead of {wanted}; see the logs in {SCRATCH}")


@contextmanager
def kafka():
    controller = f"127.0.0.1:{free_port()}"
    settings = {
        "process.roles": "broker,controller",
        "node.id": 1,
        "controller.quorum.voters": f"1@{controller}",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"PLAINTEXT://{KAFKA},LOGIN://{KAFKA_SASL},CONTROLLER://{controller}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.login.plain.sasl.jaas.config": f'{LOGIN} user_mirror="{PASSWORD}";',
        "log.dirs": SCRATCH / "kafka",
        "log.retention.hours": 720,
        "log.cleaner.dedupe.buffer.size": 4 << 20,
        "offsets.topic.num.partitions": 1,
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
    }
    path = properties("kafka", settings)
    with java("format", "kafka.tools.StorageTool", "format", "-t", "cmluZ2xvZy10ZXN0LTAwMQ", "-c", path) as tool:
        same("the exit code of formatting", tool.wait(TIMEOUT), 0)

    with java("kafka", "kafka.Kafka", path) as process:
        until(process, "Kafka is up", lambda: bool(admin(KAFKA).list_topics(timeout=5).brokers))
        yield process


@contextmanager
def ringlog_cluster(name):
    settings = ["log.retention.check.interval.ms=2000", "group.initial.rebalance.delay.ms=0"]
    cluster = Cluster(BINARY, str(SCRATCH / name), settings)
    try:
        cluster.start()
        yield cluster.address
    finally:
        cluster.kill()
        shutil.rmtree(SCRATCH / name)


@cache
def admin(address):
    return AdminClient({"bootstrap.servers": address, "log_level": 0})


@contextmanager
def consumer(address, group):
    settings = {"enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest"}
    client = Consumer({"bootstrap.servers": address, "group.id": group, "fetch.wait.max.ms": 50, **settings})
    try:
        yield client
    finally:
        client.close()


def ringlog(*arguments, codes=(0,)):
    done = subprocess.run([BINARY, *arguments, "--json"], capture_output=True, text=True, cwd=SCRATCH, check=False)
    assert done.returncode in codes, f"{arguments} exited with {done.returncode}: {done.stderr} {done.stdout}"
    return json.loads(done.stdout)


@cache
def source_config():
    """Writes the file only once, because MirrorMaker may read it at any time."""
    login = f'{LOGIN} username="mirror" password="{PASSWORD}";'
    return properties("source", {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": login})


def migrate(target, *arguments, codes=(0,)):
    clusters = ["--source", KAFKA_SASL, "--source-config", source_config(), "--target", target]
    return ringlog("migrate", *arguments, *clusters, codes=codes)


def settings_of(address, topic):
    (future,) = admin(address).describe_configs([ConfigResource("topic", topic)]).values()
    return {name: entry.value for name, entry in future.result(TIMEOUT).items()}


def read(address, topic, group="new"):
    """Returns the committed records that the group would read next, as a multiset."""
    records, ended = Counter(), set()
    with consumer(address, group) as client:
        client.assign([TopicPartition(topic, partition) for partition in PARTITIONS])
        while len(ended) < len(PARTITIONS):
            record = client.poll(TIMEOUT)
            assert record is not None, f"reading {topic} from {address} timed out"
            if record.error() is None:
                records[record.partition(), record.timestamp()[1], record.key(), record.value()] += 1
            elif record.error().code() == KafkaError._PARTITION_EOF:
                ended.add(record.partition())
            else:
                raise KafkaException(record.error())
    return records


def commit(address, group, offset, partitions=PARTITIONS):
    with consumer(address, group) as client:
        offsets = [TopicPartition("orders", partition, offset) for partition in partitions]
        return not any(result.error for result in client.commit(offsets=offsets, asynchronous=False))


def committed(address, group):
    with consumer(address, group) as client:
        offsets = client.committed([TopicPartition("orders", partition) for partition in PARTITIONS], 30)
        return [result.offset for result in offsets]


def reset_untranslated(address, group):
    """MirrorMaker cannot translate a position before its first offset sync, which it may send late."""
    partitions = [partition for partition, offset in enumerate(committed(address, group)) if offset < 0]
    return not partitions or commit(address, group, 0, partitions)


def watermarks(address):
    with consumer(address, "new") as client:
        return [client.get_watermark_offsets(TopicPartition("orders", partition), 10) for partition in PARTITIONS]


def fill_source(process):
    topics = [NewTopic(name, len(PARTITIONS), 1, config=config) for name, config in TOPICS.items()]
    for future in admin(KAFKA).create_topics(topics).values():
        future.result(TIMEOUT)

    # The orders span 28 days. Kafka's broker retains 30, and Ringlog's default is 7.
    settings = {"enable.idempotence": True, "compression.type": "zstd", "message.max.bytes": 5_000_000}
    producer, now = Producer({"bootstrap.servers": KAFKA, **settings}), int(time.time() * 1000)
    for partition in PARTITIONS:
        for n in range(ORDERS):
            timestamp = now - 28 * DAY_MS * (ORDERS - n) // ORDERS
            producer.produce("orders", f"order {n:0200}", str(n), partition, timestamp=timestamp)
        for n in range(100):
            producer.produce("audit.log", f"event {n}", partition=partition, headers=[("a", b"1"), ("b", None)])
            producer.produce("table", f"state {n}" if n < 97 else None, str(n % 10), partition)
    producer.produce("images", random.randbytes(3_000_000), partition=0)
    same("unsent records", producer.flush(TIMEOUT), 0)
    ringlog("config", "set", "topic/orders", f"message.timestamp.before.max.ms={DAY_MS}", "-b", KAFKA)

    producer = Producer({"bootstrap.servers": KAFKA, "transactional.id": "ledger"})
    producer.init_transactions(TIMEOUT)
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction] * 2):
        producer.begin_transaction()
        for n in range(30):
            producer.produce("ledger", f"entry {number}-{n}", partition=n % len(PARTITIONS))
        same("unsent records", producer.flush(TIMEOUT), 0)
        end(TIMEOUT)

    until(process, "offsets are committed", lambda: all(commit(KAFKA, *position) for position in GROUPS.items()))


def source_state():
    topics = admin(KAFKA).list_topics(timeout=30).topics
    return {topic: settings_of(KAFKA, topic) for topic in topics}, [committed(KAFKA, group) for group in GROUPS]


def by_name(report, kind):
    return {row[kind]: row for row in report[f"{kind}s"]}


def check_group_counts(target, report):
    for group in GROUPS:
        due, delivered = read(KAFKA, "orders", group), read(target, "orders", group)
        row = by_name(report, "group")[group]
        same(f"records that {group} misses", row["missed"], (due - delivered).total())
        same(f"records that {group} rereads", row["reread"], (delivered - due).total())


def check_copy(target):
    report = migrate(target, "verify", "*")
    counts = {topic: row["records"] for topic, row in by_name(report, "topic").items()}
    same("compared records", counts, {"orders": 3 * ORDERS, "audit.log": 300, "images": 1, "ledger": 60, "table": 30})
    check_group_counts(target, report)

    for topic in TOPICS:
        same(f"missing records of {topic}", (read(KAFKA, topic) - read(target, topic)).total(), 0)
    same("records of ledger", read(target, "ledger").total(), 60)
    assert min(committed(target, "connect-warehouse")) > 0, "Connect's group was not copied"

    size = ringlog("topic", "list", "orders", "--size", "-b", target)["topics"][0]["bytes"]
    assert size < 3 * ORDERS * 100, f"orders takes {size} bytes, so it is not compressed"


def check_open_transaction_fails(target):
    producer = Producer({"bootstrap.servers": KAFKA, "transactional.id": "ledger"})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    producer.produce("ledger", "undecided")
    same("unsent records", producer.flush(TIMEOUT), 0)

    (problem,) = migrate(target, "verify", "ledger", codes=(5,))["problems"]
    assert "open transaction" in problem, problem
    producer.abort_transaction(TIMEOUT)


def by_the_guide(source):
    before = source_state()
    with ringlog_cluster("prepared") as target:
        same("created topics", migrate(target, "prepare", "*")["created"], sorted(TOPICS))
        path = SCRATCH / "mm2.properties"
        assert PASSWORD not in path.read_text(), "the password was copied"

        with java("mirror-prepared", MIRROR_MAKER, path, "--clusters", "ringlog") as mirror:
            until(mirror, "offsets of the group without lag", lambda: min(committed(target, "caught-up")) >= ORDERS)
            until(mirror, "offsets of Connect's group", lambda: min(committed(target, "connect-warehouse")) >= ORDERS)
            until(mirror, "offsets of the group with lag", lambda: reset_untranslated(target, "payments"))
            until(mirror, "problems", lambda: migrate(target, "verify", "*", codes=(0, 5))["problems"], [])

        migrate(target, "prepare", "--finish", "*")
        until(source, "unfinished topics", lambda: migrate(target, "verify", "*")["unfinished"], [])
        check_copy(target)
        same("retention", settings_of(target, "orders")["retention.ms"], str(30 * DAY_MS))
        same("timestamp bound", settings_of(target, "orders")["message.timestamp.before.max.ms"], str(DAY_MS))
        same("timestamp type", settings_of(target, "audit.log")["message.timestamp.type"], "LogAppendTime")
        same("the source", source_state(), before)

        assert commit(target, "payments", ORDERS - 1) and commit(target, "caught-up", ORDERS - 7)
        check_group_counts(target, migrate(target, "verify", "orders", codes=(5,)))
        check_open_transaction_fails(target)


def without_prepare(source):
    # MirrorMaker would copy this bound, and the target would then reject the old records.
    ringlog("config", "delete", "topic/orders", "message.timestamp.before.max.ms", "-b", KAFKA)
    with ringlog_cluster("unprepared") as target:
        settings = {
            "clusters": "kafka, ringlog",
            "kafka.bootstrap.servers": KAFKA,
            "ringlog.bootstrap.servers": target,
            "kafka->ringlog.enabled": "true",
            "kafka->ringlog.topics": "orders",
            "kafka.consumer.isolation.level": "read_committed",
            "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
            "replication.factor": 3,
            "offset-syncs.topic.location": "target",
            "sync.topic.acls.enabled": "false",
            "sync.group.offsets.enabled": "true",
            "sync.group.offsets.interval.seconds": 5,
            "emit.checkpoints.interval.seconds": 5,
        }
        with java("mirror-alone", MIRROR_MAKER, properties("alone", settings), "--clusters", "ringlog") as mirror:
            until(mirror, "offsets are copied", lambda: min(committed(target, "caught-up")) >= 0)
            until(mirror, "records are copied", lambda: all(end >= ORDERS for _, end in watermarks(target)))
        until(source, "retention has deleted records", lambda: all(start > 0 for start, _ in watermarks(target)))

        # Retention may still be deleting, so the loss is counted before and after.
        originals = read(KAFKA, "orders")
        least = (originals - read(target, "orders")).total()
        report = migrate(target, "verify", "orders", codes=(5,))
        most = (originals - read(target, "orders")).total()

        assert 0 < least <= report["topics"][0]["missing"] <= most, f"{least} to {most} are lost: {report}"
        assert any("retention.ms is 604800000" in problem for problem in report["problems"]), report
        same("partitions without Connect's offset", len(by_name(report, "group")["connect-warehouse"]["without_offset"]), 3)


def main():
    shutil.rmtree(SCRATCH, ignore_errors=True)
    SCRATCH.mkdir(parents=True)
    fetch_jars()

    with kafka() as source:
        fill_source(source)
        passed = [check(f"migration {run.__name__}", lambda run=run: run(source)) for run in (by_the_guide, without_prepare)]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
