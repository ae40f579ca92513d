"""The checks, side by side, each with a broker of its own: checks.py BINARY SCRATCH BUILT [--brokers HOST:PORT] CHECK...

A check is a name of CHECKS, or a set of them: `.ci/run` uses `smoke`, `.ci/run --full` uses `change`, and `all` is everything.
"""

import os
import re
import subprocess
import sys
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, HERE)

from broker import Broker  # noqa: E402

# Clients wait for time-outs and disks more than they compute.
SIDE_BY_SIDE = 4
# These require followers to catch up under load, which a broker cannot do while other checks take most of its CPU.
ALONE = ("chaos", "chaos-smoke")
# Longer than the longest check takes beside three others.
SECONDS_MAX = 1500
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# Those that only need an address.
ONE_BROKER = ("kcat", "confluent", "kafka_python")


def cells(*arguments):
    return ["matrix/matrix.py", "{binary}", "{scratch}", "{built}", *arguments]


def secured(*checks):
    return ["security/security.py", "{binary}", "{scratch}", "{built}", *checks]


# What runs longest comes first, so that it does not run alone in the end.
CHECKS = {
    "matrix": cells(),
    "releases": ["releases/releases.py", "{binary}", "{scratch}", "{built}"],
    "copier": ["applications.py", "{binary}", "{scratch}", "{built}", "copier", "copier-three-brokers", "copier-features"],
    "streams-once": ["applications.py", "{binary}", "{scratch}", "{built}", "streams", "streams-three-brokers"],
    "security": secured(),
    "chaos": ["chaos/chaos.py", "{binary}", "{scratch}", "{built}"],
    "chaos-smoke": ["chaos/chaos.py", "{binary}", "{scratch}", "{built}", "--for", "20s"],
    "java": cells("--client", "java-newest"),
    "streams": cells("--client", "kafka-tools", "--scenario", "streams", "--scenario", "streams-changelog"),
    "streams-groups": ["group_types/failover.py", "{binary}", "{scratch}", "{built}", "streams"],
    "share-groups": ["group_types/failover.py", "{binary}", "{scratch}", "{built}", "share"],
    "group-tools": ["group_types/transcript.py", "{binary}", "{scratch}", "{built}"],
    "franz-go": cells("--client", "franz-go"),
    "librdkafka": cells("--client", "confluent-kafka"),
    "security-brief": secured("every_key", "permissions", "logins", "goodbye", "group_protocols", "request_versions", "leaders_by_version"),
    "security-smoke": secured("every_key", "request_versions"),
    "shards-standalone": ["shards.py", "{binary}", "{scratch}", "--standalone"],
    "shards": ["shards.py", "{binary}", "{scratch}"],
    "kcat": ["check_kcat.py"],
    "confluent": ["check_confluent.py"],
    "kafka_python": ["check_kafka_python.py"],
    "groups": ["groups.py", "{binary}", "{scratch}"],
    "consumer_groups": ["consumer_groups.py", "{binary}", "{scratch}"],
    "admin": ["admin.py", "{binary}", "{scratch}"],
    "crash": ["crash.py", "{binary}", "{scratch}"],
    "transactions": ["transactions.py", "{binary}", "{scratch}", "{built}"],
    "features": ["features.py", "{binary}", "{scratch}", "{built}"],
    "racks": ["racks.py", "{binary}", "{scratch}"],
    "connect": ["connect/connect.py", "{binary}", "{scratch}", "{built}"],
    "migration": ["migration.py", "{binary}", "{scratch}", "{built}"],
    "hostile": ["hostile.py", "{binary}", "{scratch}"],
    "java_3_4": ["releases/releases.py", "{binary}", "{scratch}", "{built}", "java-3.4.1"],
    "rules": ["chaos/check_rules.py"],
}
# These repeat a part of another check.
PARTS = ("chaos-smoke", "java", "java_3_4", "streams", "franz-go", "librdkafka", "security-brief", "security-smoke", "shards-standalone")
SETS = {
    "smoke": ("rules", "chaos-smoke", "java_3_4", "security-smoke"),
    "change": (
        "rules",
        "chaos",
        "java",
        "java_3_4",
        "streams",
        "share-groups",
        "group-tools",
        "franz-go",
        "librdkafka",
        "kcat",
        "confluent",
        "security-brief",
    ),
    # `shards` must run alone.
    "all": tuple(name for name in CHECKS if name not in (*PARTS, "shards")),
}


class Lane:
    """One check: what it said, and how long it took."""

    def __init__(self, name, binary, scratch, built):
        self.name, self.binary, self.built = name, binary, built
        self.scratch = os.path.join(scratch, name)
        self.lines = []

    def run(self, brokers):
        began = time.monotonic()
        os.makedirs(self.scratch, exist_ok=True)
        try:
            if self.name in ONE_BROKER and brokers is None:
                self._with_broker()
            else:
                self._program(*CHECKS[self.name], *([brokers] if brokers else []))
        except Exception as error:  # a lane that cannot even begin has failed
            self.lines.append(f"FAIL {self.name}: {type(error).__name__}: {error}")
        self.lines.append(f"     {self.name} took {time.monotonic() - began:.0f} s")

    def _with_broker(self):
        """A client against a broker that is then stopped cleanly, and its files read by Kafka's own tool."""
        data = os.path.join(self.scratch, "data")
        subprocess.run(["rm", "-rf", data], check=True)
        # kcat makes its topics by naming them: two partitions, one a core.
        broker = Broker(self.binary, data, settings=["num.partitions=2"])
        broker.start()
        try:
            self._program(*CHECKS[self.name], broker.address)
            broker.stop()
            self.lines.append(f"PASS {self.name} clean_stop")
            self._program("dump.py", data, os.path.join(self.built, "jars"))
        finally:
            if broker.alive():
                broker.kill()
            subprocess.run(["rm", "-rf", data], check=True)

    def _program(self, script, *arguments):
        places = {"{binary}": self.binary, "{scratch}": self.scratch, "{built}": self.built}
        command = [sys.executable, os.path.join(HERE, script), *(places.get(word, word) for word in arguments)]
        failures = self.failures()
        with open(os.path.join(self.scratch, "stderr"), "ab") as errors:
            done = subprocess.run(command, stdout=subprocess.PIPE, stderr=errors, timeout=SECONDS_MAX, text=True, errors="replace")
        # What a program colours is a verdict all the same.
        self.lines += COLOUR.sub("", done.stdout).splitlines()
        # A check that died without a word of its own has failed too.
        if done.returncode != 0 and self.failures() == failures:
            self.lines.append(f"FAIL {self.name}: exit code {done.returncode}: {self._complaint()}")

    def _complaint(self):
        with open(os.path.join(self.scratch, "stderr"), errors="replace") as errors:
            return " ".join(errors.read()[-300:].split())

    def failures(self):
        return self.said("FAIL")

    def said(self, word):
        return sum(line.startswith(word) for line in self.lines)


def main():
    binary, scratch, built, *names = sys.argv[1:]
    brokers = None
    if names[:1] == ["--brokers"]:
        brokers, names = names[1], names[2:]
    wanted = {name for given in names for name in SETS.get(given, (given,))}
    if unknown := wanted - set(CHECKS):
        return f"no check {', '.join(sorted(unknown))}: there are {', '.join([*SETS, *CHECKS])}"
    if brokers and (other := wanted - set(ONE_BROKER)):
        return f"{', '.join(sorted(other))} start brokers of their own"
    lanes = [Lane(name, binary, scratch, built) for name in CHECKS if name in wanted]
    talking = threading.Lock()

    def work(waiting):
        while True:
            with talking:
                lane = next(waiting, None)
            if lane is None:
                return
            lane.run(brokers)
            with talking:
                print("\n".join(lane.lines), flush=True)

    work(lane for lane in lanes if lane.name in ALONE)
    others = (lane for lane in lanes if lane.name not in ALONE)
    workers = [threading.Thread(target=work, args=(others,)) for _ in range(SIDE_BY_SIDE)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    passed, failed = (sum(lane.said(word) for lane in lanes) for word in ("PASS", "FAIL"))
    print(f"{passed} passed, {failed} failed", flush=True)
    return 0 if passed and not failed else 1


if __name__ == "__main__":
    sys.exit(main())
