"""One round: brokers start, clients load them while faults happen, all is healed, and everything that was said is judged."""

import glob
import os
import shutil
import signal
import subprocess
import sys
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import java
import replicas
import rules
from brokers import BOOTSTRAP, COUNT, PATIENCE_SECONDS, Broker, busiest, well
from disks import Disk
from faults import Hands, plan
from history import History, Pen, now, parse

HERE = os.path.dirname(os.path.abspath(__file__))
TOPIC, PARTITIONS = "chaos", 6
# After the last fault everybody is back by then, without an operator.
HEALED_SECONDS = 30
# Where steps are planned in place of faults, the load goes on for so long between two.
STEP_SECONDS = 5
# Of each rule; the histories have the rest.
SHOWN_MAX = 4
# It shares few CPUs with three brokers.
# Its counters lie in a file that is named by its process id, which two of these networks may share: it would say so on standard output.
JAVA = ("java", "-XX:-UsePerfData", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


class Load:
    """A program of clients, told what to do by its standard input."""

    def __init__(self, name, command, scratch):
        self.name, self.history = name, os.path.join(scratch, f"{name}.history")
        self.errors = open(os.path.join(scratch, f"{name}.log"), "wb")
        self.process = subprocess.Popen(
            [*command, BOOTSTRAP, TOPIC, str(PARTITIONS), self.history],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.errors,
            text=True,
        )

    def tell(self, *words):
        print(*words, file=self.process.stdin, flush=True)

    def hear(self):
        return self.process.stdout.readline().strip()


class Round:
    def __init__(self, asked, scratch, wires, with_disks):
        self.binary, self.built, self.scratch, self.wires = asked.binary, asked.built, scratch, wires
        self.disks = [Disk(os.path.join(scratch, f"disk-{node}")) for node in range(1, COUNT + 1)] if with_disks else []
        directories = [disk.mount for disk in self.disks] or [scratch] * COUNT
        self.brokers = [
            Broker(node, self.binary, os.path.join(directory, f"data-{node}"), scratch)
            for node, directory in enumerate(directories, 1)
        ]
        self.loads, self.wrong, self.history = [], [], History()

    def play(self, seed, seconds, kinds):
        """What was wrong, a sentence each."""
        try:
            # With one the leader may acknowledge alone, once the cluster has agreed that it is.
            self.begin(COUNT, in_sync_min=1 + seed % 2)
            faults = self.suffer(plan(seed, seconds, kinds), seconds)
            self.heal()
            self.end()
            self.judge(faults)
        except Exception as error:  # what keeps a round from its end is what is wrong with it
            self.wrong.append(f"the round could not go on: {type(error).__name__}: {error}")
        return self.wrong

    def play_steps(self):
        """The same without faults, of a round that has `steps`."""
        try:
            self.steps()
            self.end()
            self.judge([])
        except Exception as error:  # what keeps it from its end is what is wrong with it
            self.wrong.append(f"it could not go on: {type(error).__name__}: {error}")
        return self.wrong

    def go_on(self, what):
        print(f"  {what}", flush=True)
        self.look_for_deaths(set())
        time.sleep(STEP_SECONDS)

    def whole(self, count):
        took, why = well(self.binary, PATIENCE_SECONDS, count)
        if why:
            raise RuntimeError(f"not all of {count} brokers and replicas are there after {took:.0f} s: {why}")

    def begin(self, count, in_sync_min=1):
        """So many brokers have the topic, each partition on all of them, and the clients are at work."""
        for broker in self.brokers[:count]:
            broker.start()
        self.whole(count)
        admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "log_level": 0})
        topic = NewTopic(TOPIC, PARTITIONS, count, config={"min.insync.replicas": str(in_sync_min)})
        admin.create_topics([topic])[TOPIC].result(PATIENCE_SECONDS)
        self.loads = [
            Load("librdkafka", [sys.executable, os.path.join(HERE, "load.py")], self.scratch),
            Load("java", [*JAVA, "-cp", java.path(self.built), "Chaos"], self.scratch),
        ]
        for load in self.loads:
            if (said := load.hear()) != "acknowledged":
                raise RuntimeError(f"{load.name} ended, or said {said!r}, before anything was acknowledged; see {load.errors.name}")

    def suffer(self, faults, seconds):
        """Carries out the plan; gives (fault, began, ended) in the clock of the histories."""
        hands = Hands(self.brokers, self.wires, self.disks, self.wrong)
        began, happened = time.monotonic(), {}
        steps = sorted(
            [(fault.begins, hands.begin, fault) for fault in faults]
            + [(fault.begins + fault.lasts, hands.end, fault) for fault in faults],
            key=lambda step: step[0],
        )
        try:
            self.follow(steps, faults, hands, happened, began)
        finally:
            hands.rest()
        time.sleep(max(0, began + seconds - time.monotonic()))
        return [(fault, *happened[id(fault)]) for fault in faults]

    def follow(self, steps, faults, hands, happened, began):
        for at, act, fault in steps:
            time.sleep(max(0, began + at - time.monotonic()))
            suffering = [other for other in faults if len(happened.get(id(other), ())) == 1]
            self.look_for_deaths(set().union(*(other.kills() for other in suffering)))
            if act == hands.begin:
                leader = busiest(self.binary) if fault.seeks_leader else None
                fault.aim(leader, {other.node for other in suffering})
                print(f"  {now() - int(began * 1000):6d} ms  {fault} for {fault.lasts:.1f} s", flush=True)
            happened.setdefault(id(fault), []).append(now())
            act(fault)

    def look_for_deaths(self, meant):
        for broker in self.brokers:
            if broker.process and broker.died() and broker.node not in meant:
                raise RuntimeError(f"broker {broker.node} died by itself with {broker.process.returncode}; see {broker.log}")

    def heal(self):
        took, why = well(self.binary, HEALED_SECONDS)
        if why:
            self.wrong.append(f"not every replica is in sync {took:.0f} s after the last fault: {why}")
        else:
            print(f"  every replica in sync {took:.1f} s after the last fault", flush=True)

    def end(self):
        """Producers first, then a new reader, then the groups, which must come as far as it; the brokers last."""
        for load in self.loads:
            load.tell("stop")
        for load in self.loads:
            load.hear()
        ends = self.read_all()
        for load in self.loads:
            load.tell("until", ",".join(map(str, ends)))
        for load in self.loads:
            try:
                load.process.wait(2 * PATIENCE_SECONDS)
            except subprocess.TimeoutExpired:
                self.wrong.append(f"{load.name} does not end: a call of the client has not returned for {2 * PATIENCE_SECONDS} s")
                load.process.kill()
        for broker in self.brokers:
            broker.signal(signal.SIGTERM)
        self.wrong += filter(None, [broker.ended() for broker in self.brokers])

    def read_all(self):
        """Every partition from its beginning to its end, by a client that knows nothing; gives the ends."""
        pen = Pen(os.path.join(self.scratch, "reader.history"))
        consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "reader", "enable.auto.commit": False, "log_level": 0})
        ends = []
        for partition in range(PARTITIONS):
            place = TopicPartition(TOPIC, partition, 0)
            end = self.end_of(consumer, place)
            consumer.assign([place])
            at, deadline = 0, time.monotonic() + PATIENCE_SECONDS
            while at < end:
                if time.monotonic() > deadline:
                    raise RuntimeError(f"partition {partition} cannot be read from offset {at} to its end {end}")
                for message in consumer.consume(min(end - at, 1_000), 1):
                    if error := message.error():
                        raise KafkaException(error)
                    pen("read", "reader", partition, message.offset(), *parse(message.value()))
                    at = message.offset() + 1
            ends.append(end)
        consumer.close()
        return ends

    @staticmethod
    def end_of(consumer, place):
        deadline = time.monotonic() + HEALED_SECONDS
        while True:
            try:
                return consumer.get_watermark_offsets(place, timeout=HEALED_SECONDS)[1]
            except KafkaException as error:
                # A new leader says that it does not know yet.
                if not error.args[0].retriable() and error.args[0].code() != KafkaError.OFFSET_NOT_AVAILABLE or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)

    def judge(self, faults):
        for path in glob.glob(os.path.join(self.scratch, "*.history")):
            with open(path) as lines:
                self.history.add(lines)
        held = {broker.node: replicas.Replica(self.binary, broker.data) for broker in self.brokers}
        self.found("replicas hold the same", replicas.differences(held))
        for broker in self.brokers:
            if complaint := replicas.verify(self.binary, broker.data):
                self.wrong.append(f"broker {broker.node}'s data: {complaint}")
        grouped = {}
        for rule, what in rules.broken(self.history):
            grouped.setdefault(rule, []).append(what)
        for rule, what in grouped.items():
            self.found(rule, what)
        elections, acknowledged = replicas.elections(held), len(self.history.acked)
        for fault, began, ended in faults:
            pause, partition = rules.longest_pause(self.history, began, ended)
            print(f"  {pause:6d} ms without an acknowledgement in partition {partition}: {fault} for {fault.lasts:.1f} s", flush=True)
        read = sum(len(event) > 1 for events in self.history.members.values() for event in events)
        print(f"  {acknowledged} records acknowledged, {read} read by groups, {elections} new leaders that were written to", flush=True)
        if not acknowledged or not elections:
            self.wrong.append("nothing was tried: no record was acknowledged, or no leader changed")

    def found(self, rule, what):
        what = list(what)
        self.wrong += [f"{rule}: {each}" for each in what[:SHOWN_MAX]]
        if len(what) > SHOWN_MAX:
            self.wrong.append(f"{rule}: {len(what) - SHOWN_MAX} more")

    def clear(self, keep, with_data):
        """Ends all that runs. What is kept are histories and logs, and the brokers' data if it is wanted too."""
        self.wires.mend_all()
        for disk in self.disks:
            disk.let_go()
        for load in self.loads:
            load.process.kill()
            load.process.wait()
        for broker in self.brokers:
            if broker.process and not broker.died():
                broker.kill()
        for disk in self.disks:
            disk.take_down()
        if not keep:
            shutil.rmtree(self.scratch)
        elif not with_data:
            for directory in glob.glob(os.path.join(self.scratch, "d*-[0-9]")):
                shutil.rmtree(directory)
