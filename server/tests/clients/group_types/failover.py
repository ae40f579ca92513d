"""Share consumers and Kafka Streams on three brokers that are killed under load: failover.py BINARY SCRATCH BUILT CASE...

A share worker releases every tenth number on its first delivery and accepts the rest. It prints `released N` or `accepted N`,
and `confirmed N` once the broker has confirmed the acceptance.
"""

import collections
import contextlib
import functools
import os
import shutil
import subprocess
import sys
import threading
import time

from confluent_kafka import Producer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
)

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(1, os.path.dirname(HERE))

import jvm
from copying import PARTITIONS, RECORDS, Reader, Three, create, fill, judge
from verdict import check, same

TIMEOUT_SECONDS = 180
SETTINGS = [
    "default.replication.factor=3",
    "group.share.delivery.count.limit=10",
    "group.streams.num.standby.replicas=1",
    *(f"group.{kind}.{bound}heartbeat.interval.ms=500" for kind in ("share", "streams") for bound in ("", "min.")),
    *(f"group.streams.{bound}session.timeout.ms=10000" for bound in ("", "min.")),
]


class Worker(contextlib.AbstractContextManager):
    """A client process, and the numbers that it has printed for each event."""

    def __init__(self, folder, name, command):
        self.name, self.log = name, os.path.join(folder, f"{name}.log")
        self.events = collections.defaultdict(list)
        # A killed JVM leaves RocksDB's unpacked library behind.
        os.makedirs(libraries := os.path.join(folder, name))
        environment = os.environ | {"ROCKSDB_SHAREDLIB_DIR": libraries}
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=environment)
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for event, number in map(str.split, self.process.stdout):
            self.events[event].append(int(number))

    def wait(self, what, condition):
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            assert self.process.poll() is None, f"{self.name} exited {self.process.returncode}; see {self.log}"
            assert time.monotonic() < deadline, f"{self.name} timed out waiting for {what}; see {self.log}"
            time.sleep(0.05)

    def wait_for_all(self, event, count):
        self.wait(f"{count} times `{event}`", lambda: set(self.events[event]) >= set(range(count)))

    def kill(self):
        self.process.kill()
        self.process.wait()

    def __exit__(self, *_):
        self.kill()


class Load(threading.Thread):
    """Produces consecutive numbers until it is stopped."""

    def __init__(self, address, topic):
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0})
        self.topic, self.count, self.stopping = topic, 0, threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(0.1):
            for number in range(self.count, self.count + 30):
                self.producer.produce(self.topic, str(number), partition=number % PARTITIONS)
                self.count += 1

    def stop(self):
        self.stopping.set()
        self.join()
        same("unsent records", self.producer.flush(TIMEOUT_SECONDS), 0)


def share_workers(cluster, folder, built, stack):
    franz = os.path.join(built, "franz-share")
    subprocess.run(["go", "build", "-o", franz, "./share"], cwd=os.path.join(HERE, "../matrix/go"), check=True)
    commands = {
        "java": jvm.command(built, os.path.join(HERE, "ShareWorker.java")),
        "confluent-kafka": [sys.executable, os.path.join(HERE, "share_worker.py")],
        "franz-go": [franz],
    }
    admin = AdminClient({"bootstrap.servers": cluster.address})
    earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for group, command in commands.items():
        resource = ConfigResource("group", group, incremental_configs=[earliest])
        admin.incremental_alter_configs([resource])[resource].result(30)
        yield stack.enter_context(Worker(folder, group, [*command, cluster.address, group, "jobs"]))


def share(cluster, folder, built, stack):
    """Every record is accepted, and none that was confirmed before a kill is delivered after it."""
    create(cluster, ["jobs"])
    workers = list(share_workers(cluster, folder, built, stack))
    load = Load(cluster.address, "jobs")
    for worker in workers:
        worker.wait_for_all("accepted", 300)
    # Killing each broker in turn hits every leader and every coordinator.
    for node in cluster.brokers:
        confirmed = [set(worker.events["confirmed"]) for worker in workers]
        accepted = [len(worker.events["accepted"]) for worker in workers]
        cluster.kill(node)
        goal = load.count + 300
        for worker, before, position in zip(workers, confirmed, accepted):
            worker.wait_for_all("accepted", goal)
            assert before and worker.events["released"], f"{worker.name} confirmed or released nothing"
            same(
                f"confirmed records redelivered to {worker.name}",
                before.intersection(worker.events["accepted"][position:]),
                set(),
            )
        cluster.start()
    load.stop()
    for worker in workers:
        worker.wait_for_all("accepted", load.count)
        print(
            f"     {worker.name} accepted {load.count} records, with {len(worker.events['accepted']) - load.count} repeats"
        )


def streams(cluster, folder, built, stack):
    """The output is exact after a broker and then one of two instances are killed."""

    def start(name):
        arguments = (cluster.address, os.path.join(folder, name), str(PARTITIONS), name)
        return stack.enter_context(
            Worker(folder, name, jvm.command(built, os.path.join(HERE, "JoiningCopy.java"), *arguments))
        )

    def feed(third):
        """Returns when the first results of this input appear, so that the next kill interrupts processing."""
        numbers = range(third * RECORDS // 3, (third + 1) * RECORDS // 3)
        for topic in ("left", "right"):
            fill(cluster, topic, numbers)
        survivor.wait(f"result {numbers.start}", lambda: output.count() > numbers.start)

    create(cluster, ["left", "right", "out"])
    survivor, victim = start("survivor"), start("victim")
    output = Reader("first", cluster.address, "out")
    for instance in (survivor, victim):
        instance.wait_for_all("standby", PARTITIONS)
    feed(0)
    cluster.kill(cluster.group_coordinator("join"))
    feed(1)
    same("the exit code of the second instance", victim.process.poll(), None)
    victim.kill()
    cluster.start()
    feed(2)
    survivor.wait("all results", lambda: output.count() >= RECORDS)
    judge(output)


def run(case, binary, scratch, built):
    folder = os.path.join(scratch, f"failover-{case.__name__}")
    shutil.rmtree(folder, ignore_errors=True)
    cluster = Three(binary, folder, SETTINGS)
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.kill)
        cluster.start()
        case(cluster, folder, built, stack)
    shutil.rmtree(folder)


def main():
    paths, cases = [os.path.abspath(path) for path in sys.argv[1:4]], {"share": share, "streams": streams}
    passed = [check(f"failover_{name}", functools.partial(run, cases[name], *paths)) for name in sys.argv[4:] or cases]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
