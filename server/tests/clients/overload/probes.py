"""The light clients that must keep working during overload: a producer, a group member, transactions and CreateTopics."""

import contextlib
import itertools
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Iterator

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from limited_cluster import (
    CLIENT,
    LIGHT_PARTITIONS,
    LIGHT_TOPIC,
    TIMEOUT_SECONDS,
    LimitedCluster,
    wait_for,
)

LIGHT_RECORDS_PER_S = 20
OPERATION_PAUSE_SECONDS = 2
# The shortest session that brokers accept by default. A longer one could not expire within a run.
SESSION = {"session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}


class Probes:
    def __init__(self, cluster: LimitedCluster) -> None:
        """Connects the clients and joins the group."""
        self.cluster, self.name = cluster, uuid.uuid4().hex
        self.numbers = itertools.count(1)
        self.stopping = threading.Event()
        self.is_leaving = False
        self.faults: Counter[str] = Counter()
        self.light_seconds: list[float] = []
        self.operation_seconds: list[float] = []

        self.producer = Producer(CLIENT | {"linger.ms": 0})
        self.transactional = Producer(CLIENT | {"transactional.id": self.name})
        self.member = Consumer(CLIENT | SESSION | {"group.id": self.name, "enable.auto.commit": False})
        self.member.subscribe([LIGHT_TOPIC], on_revoke=self._on_revoke)

        for producer in (self.producer, self.transactional):
            producer.list_topics(LIGHT_TOPIC, TIMEOUT_SECONDS)
        self.transactional.init_transactions(TIMEOUT_SECONDS)
        wait_for("the group's assignment", self._poll_member)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        threads = [threading.Thread(target=self._produce, name="light produce", daemon=True)]
        operations = {"offset commit": self._commit_offset, "transaction": self._transact, "CreateTopics": self._create_topic}
        threads += [threading.Thread(target=self._repeat, args=item, name=item[0], daemon=True) for item in operations.items()]
        for thread in threads:
            thread.start()

        try:
            yield
        finally:
            self.stopping.set()
            deadline = time.monotonic() + TIMEOUT_SECONDS
            for thread in threads:
                thread.join(deadline - time.monotonic())

            hung = [f"{thread.name} did not complete" for thread in threads if thread.is_alive()]
            self.faults.update(hung)
            if not hung:
                self._leave_group()

    def _produce(self) -> None:
        partitions, due = itertools.cycle(range(LIGHT_PARTITIONS)), time.monotonic()
        while not self.stopping.is_set():
            self.producer.produce(LIGHT_TOPIC, bytes(100), partition=next(partitions), on_delivery=self._on_delivery)
            due += 1 / LIGHT_RECORDS_PER_S
            while (remaining := due - time.monotonic()) > 0:
                self.producer.poll(max(remaining, 0.001))

        self.producer.flush()

    def _on_delivery(self, error: KafkaError | None, record: Message) -> None:
        if error:
            self.faults[f"light produce failed with {error.name()}"] += 1
        else:
            self.light_seconds.append(record.latency() or 0)

    def _repeat(self, name: str, operation: Callable[[], None]) -> None:
        while not self.stopping.wait(OPERATION_PAUSE_SECONDS):
            began = time.monotonic()
            try:
                operation()
            except (KafkaException, TimeoutError) as error:
                self.faults[f"{name} failed with {error!r}"] += 1
                return
            self.operation_seconds.append(time.monotonic() - began)

    def _commit_offset(self) -> None:
        self._poll_member()
        [committed] = self.member.commit(offsets=[TopicPartition(LIGHT_TOPIC, 0, next(self.numbers))], asynchronous=False)
        if committed.error:
            raise KafkaException(committed.error)

    def _transact(self) -> None:
        self.transactional.begin_transaction()
        self.transactional.produce(LIGHT_TOPIC, b"transactional", partition=next(self.numbers) % LIGHT_PARTITIONS)
        self.transactional.commit_transaction(TIMEOUT_SECONDS)

    def _create_topic(self) -> None:
        self.cluster.create_topic(f"{self.name}-{next(self.numbers)}", 1)

    def _poll_member(self) -> bool:
        """Serves the rebalance callbacks, and returns whether the member has partitions."""
        self.member.consume(10_000, 0)
        return bool(self.member.assignment())

    def _on_revoke(self, _member: Consumer, _partitions: list[TopicPartition]) -> None:
        if not self.is_leaving:
            self.faults["group rebalances"] += 1

    def _leave_group(self) -> None:
        self._poll_member()
        self.is_leaving = True
        self.member.close()
