"""Three brokers take five times the capacity of their disks, while leaders are killed and the bucket is down.

Java and librdkafka then read every committed record from offset 0, also from a broker that joined afterwards.
`run` installs the clients and SeaweedFS, and calls this file.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import jvm
import network
import workload
from broker import Broker, free_port
from cluster import SECRET, Cluster
from confluent_kafka.admin import AdminClient
from seaweed import SECRET_KEY, Seaweed
from verdict import check, same
from workload import PARTITIONS, TOPIC

MIB = 1 << 20
CAPACITIES = 5
NEW_NODE = 4
WAIT_SECONDS_MAX = 120
EARLIEST, LATEST, EARLIEST_LOCAL, LATEST_TIERED = "earliest", "latest", "earliest-local", "latest-tiered"


def wait_for(goal, holds):
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not holds():
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting for {goal}")
        time.sleep(0.1)


class Scenario:
    def __init__(self, options, directory, store):
        self.options, self.directory, self.store = options, directory, store
        self.disk_bytes = options.disk_mib * MIB
        # The defaults are meant for disks of many gigabytes.
        self.settings = [
            f"journal.file_bytes={self.disk_bytes // 16}",
            f"journal.first_file_bytes={self.disk_bytes // 16}",
            "journal.files=2",
            f"ringlog.disk.ballast.bytes={self.disk_bytes // 32}",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
            "remote.log.manager.task.interval.ms=100",
            "log.retention.check.interval.ms=1000",
            "tiering.delete_delay_ms=2000",
            *store.settings(),
        ]
        self.cluster = Cluster(options.upgrade_from or options.binary, str(directory), self.settings)
        for broker in self.cluster.brokers.values():
            self.give_disk(broker)

    def give_disk(self, broker):
        """Moves a broker's data directory to a small file system, which is unmounted with the mount namespace."""
        mount = Path(broker.data)
        image = mount.with_suffix(".img")
        mount.mkdir()
        with image.open("wb") as file:
            file.truncate(self.disk_bytes)
        network.run("mkfs.ext4", "-q", "-F", "-b", "4096", "-m", "0", "-N", "4096", str(image))
        network.run("mount", "-o", "loop", str(image), str(mount))
        broker.data = str(mount / "data")

    def ringlog(self, *words):
        command = [self.options.binary, *words, "--brokers", self.cluster.address]
        done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, check=False)
        if done.returncode != 0:
            raise AssertionError(f"ringlog {' '.join(words)} exited with {done.returncode}: {done.stderr[-1000:]}")

    def leaders(self):
        partitions = self.admin.list_topics(TOPIC, timeout=WAIT_SECONDS_MAX).topics[TOPIC].partitions
        return [partitions[partition].leader for partition in range(PARTITIONS)]

    def start(self):
        self.store.create_bucket()
        self.cluster.start()
        configs = {
            "remote.storage.enable": "true",
            "retention.ms": -1,
            "segment.bytes": self.disk_bytes // 64,
            "local.retention.bytes": self.disk_bytes // 64,
            "min.insync.replicas": 2,
        }
        flags = [f"--config={name}={value}" for name, value in configs.items()]
        self.ringlog("topic", "create", TOPIC, f"--partitions={PARTITIONS}", "--replication-factor=3", *flags)
        self.admin = AdminClient({"bootstrap.servers": self.cluster.address, "log_level": 0})
        self.writer = workload.Writer(self.cluster.address, self.options.seed)

    def kill_leader(self, partition):
        wait_for("a leader", lambda: self.leaders()[partition] > 0)
        broker = self.cluster.brokers[self.leaders()[partition]]
        broker.kill()
        wait_for("another leader", lambda: self.cluster.brokers.get(self.leaders()[partition], broker) is not broker)
        broker.start()

    @contextmanager
    def writing(self):
        """Writes in the background. Yields a function that waits until a multiple of a disk's capacity has been written."""
        is_finished, errors = threading.Event(), []

        def write():
            try:
                while not is_finished.is_set():
                    self.writer.transact()
            except Exception as error:  # noqa: BLE001 (the main thread raises it)
                errors.append(error)

        def wait_until_written(capacities):
            while (written := self.writer.produced_bytes) < capacities * self.disk_bytes:
                wait_for("the producer's progress", lambda: errors or self.writer.produced_bytes > written)
                if errors:
                    raise errors[0]
            wait_for("a full ISR", self.cluster.is_well)

        thread = threading.Thread(target=write, daemon=True)
        thread.start()
        yield wait_until_written
        is_finished.set()
        thread.join()
        if errors:
            raise errors[0]
        writer = self.writer
        print(f"  {writer.produced_bytes // MIB} MiB in {writer.transactions} transactions, of which {writer.aborts} were aborted")

    def write_during_faults(self):
        """Every broker has a replica of every partition, so each one receives five times its disk's capacity."""
        with self.writing() as wait_until_written:
            wait_until_written(1)
            self.kill_leader(0)
            wait_until_written(2)
            with self.store.outage():
                self.kill_leader(1)
                time.sleep(self.options.outage_seconds)
            wait_until_written(4)
            self.kill_leader(2)
            wait_until_written(CAPACITIES)

    def write_during_upgrade(self):
        """Upgrades each broker, and rolls the first one back on the way."""
        older, newer = self.options.upgrade_from, self.options.binary
        with self.writing() as wait_until_written:

            def wait_for_uploads():
                objects = len(self.store.record_objects())
                wait_until_written(self.writer.produced_bytes / self.disk_bytes + 0.25)
                wait_for("more uploads", lambda: len(self.store.record_objects()) > objects)

            wait_for_uploads()
            for node, binary in ((1, newer), (2, newer), (1, older), (3, newer), (1, newer)):
                broker = self.cluster.brokers[node]
                broker.stop()
                broker.binary = binary
                broker.start()
                wait_for("a full ISR", self.cluster.is_well)
                self.ringlog("partition", "elect", TOPIC)
                wait_for_uploads()

    def write_some(self):
        while self.writer.produced_bytes < self.disk_bytes // 4:
            self.writer.transact()

    def read_all(self):
        with ThreadPoolExecutor() as pool:
            java = pool.submit(workload.read_with_java, self.cluster.address, self.options.built)
            workload.compare("librdkafka", workload.read_with_librdkafka(self.cluster.address), self.writer.committed)
            workload.compare("Java", java.result(), self.writer.committed)

    def read_from_new_broker(self):
        first = self.cluster.brokers[1]
        peer = next(setting for setting in first.settings if setting.startswith("interbroker.listen=")).split("=")[1]
        own = [f"node.id={NEW_NODE}", f"interbroker.listen=127.0.0.1:{free_port()}", f"interbroker.secret={SECRET}"]
        own.append(f"controller.quorum.bootstrap.servers={peer}")
        broker = Broker(self.options.binary, str(self.directory / f"broker-{NEW_NODE}"), "1", own + self.settings)
        self.give_disk(broker)
        self.cluster.brokers[NEW_NODE] = broker
        broker.start()
        wait_for("the new broker", lambda: NEW_NODE in self.admin.list_topics(timeout=WAIT_SECONDS_MAX).brokers)
        moves = [f"--partition={partition}:{NEW_NODE},2,3" for partition in range(PARTITIONS)]
        self.ringlog("partition", "move", TOPIC, "--throttle=0", *moves)
        self.ringlog("partition", "elect", TOPIC)
        wait_for("the new broker to lead", lambda: self.leaders() == [NEW_NODE] * PARTITIONS)
        self.read_all()
        same("the leaders after the reads", self.leaders(), [NEW_NODE] * PARTITIONS)

    def get_offsets(self, position):
        """Each partition's offset according to kafka-get-offsets, or None if it prints none."""
        output = jvm.tool(self.options.built, "GetOffsetShell", self.cluster.address, "--topic", TOPIC, "--time", position)
        rows = (line.split(":") for line in output.splitlines() if line.startswith(f"{TOPIC}:"))
        offsets = {int(partition): int(offset) for _, partition, offset in rows}
        return [offsets.get(partition) for partition in range(PARTITIONS)]

    def check_boundaries(self):
        """Moves every record to the bucket, and then adds a transaction that stays in the active segments."""
        self.ringlog("topic", "alter", TOPIC, "--config=local.retention.ms=1")
        boundary = self.get_offsets(LATEST)
        wait_for("the upload of all records", lambda: self.get_offsets(EARLIEST_LOCAL) == boundary)
        self.ringlog("topic", "alter", TOPIC, "--config=local.retention.ms=-1")
        self.writer.transact(commit=True)
        with ThreadPoolExecutor() as pool:
            offsets = list(pool.map(self.get_offsets, (EARLIEST, LATEST_TIERED, EARLIEST_LOCAL)))
        same("the tier boundaries", offsets, [[0] * PARTITIONS, [offset - 1 for offset in boundary], boundary])

    def check_doctor(self):
        config = self.directory / "doctor.properties"
        for secret_key, passes in ((SECRET_KEY, True), (f"wrong-{SECRET_KEY}", False)):
            config.write_text("\n".join([f"log.dirs={self.directory / 'doctor'}", *self.store.settings(secret_key)]))
            command = [self.options.binary, "doctor", "--config", str(config), "--format", "json"]
            done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, check=False)
            # A store that ignored checksums would add a finding.
            findings = [finding for finding in json.loads(done.stdout)["findings"] if "bucket" in finding["condition"]]
            same(f"the verdict in {findings}", [finding["passed"] for finding in findings], [passes])
            same("the secret key in the output", SECRET_KEY in done.stdout + done.stderr, False)

    def delete_and_stop(self):
        same("the bucket has records", bool(self.store.record_objects()), True)
        self.ringlog("topic", "delete", TOPIC, "--yes")
        wait_for("the deletion of the objects", lambda: not self.store.record_objects())
        with self.store.outage():
            self.cluster.stop()
        for broker in self.cluster.brokers.values():
            same(f"the secret key in {broker.log.name}", SECRET_KEY.encode() in Path(broker.log.name).read_bytes(), False)

    def steps(self):
        if self.options.smoke:
            return [
                ("start", self.start),
                ("write a quarter of the disks' capacity", self.write_some),
                ("move every record to the bucket", self.check_boundaries),
                ("read every committed record", self.read_all),
                ("stop", self.cluster.stop),
            ]
        return [
            ("start", self.start),
            ("write during a rolling upgrade", self.write_during_upgrade)
            if self.options.upgrade_from
            else ("write five times the disks' capacity during faults", self.write_during_faults),
            ("read every committed record", self.read_all),
            ("read every committed record from a new broker", self.read_from_new_broker),
            ("kafka-get-offsets reports the tier boundaries", self.check_boundaries),
            ("doctor checks the bucket", self.check_doctor),
            ("delete the topic's objects, and stop while the bucket is down", self.delete_and_stop),
        ]


def main():
    parser = argparse.ArgumentParser(prog="run", description=__doc__.splitlines()[0])
    for name in ("binary", "scratch", "built"):
        parser.add_argument(name, help=argparse.SUPPRESS)
    parser.add_argument("--disk-mib", type=int, default=64, help="the size of each broker's disk; at least 64")
    parser.add_argument("--outage-seconds", type=int, default=3, help="how long the bucket stays down after a leader's restart")
    parser.add_argument("--seed", type=int, default=int(os.environ.get("CLIENTS_SEED", "0")), help="the seed of the record values")
    parser.add_argument("--smoke", action="store_true", help="write few records and inject no faults")
    parser.add_argument("--upgrade-from", metavar="BINARY", help="start with this older binary, and upgrade instead of injecting faults")
    options = parser.parse_args()
    if os.geteuid() != 0:
        return "the test needs root to mount its disks"
    network.enter()
    # The first process of a PID namespace ignores the signals that it has no handler for.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    network.ip("link", "set", "lo", "up")
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            del os.environ[name]

    directory = Path(options.scratch) / "tiering"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    store = Seaweed(directory / "seaweedfs")
    try:
        scenario = Scenario(options, directory, store)
        passed = all(check(name, step) for name, step in scenario.steps())
    finally:
        store.kill()
    if not passed:
        return f"the logs, the disk images and the bucket are in {directory}"
    for image in directory.glob("*.img"):
        network.run("umount", str(image.with_suffix("")))
    shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
