"""Three `ringlog serve`, each on a machine of its own as far as it can tell, over any number of lives."""

import json
import os
import signal
import subprocess
import time

from network import Network, address

COUNT = 3
CLIENT_PORT, BROKER_PORT = 9092, 9192
# What a start or a clean stop may take here, where everything runs on few CPUs.
PATIENCE_SECONDS = 60
COMMON = (
    "interbroker.secret=what-the-three-brokers-of-one-run-know",
    "offsets.topic.num.partitions=4",
    "group.initial.rebalance.delay.ms=200",
)
# All three found the cluster.
FOUNDING = (*COMMON, "controller.quorum.voters=" + ",".join(f"{node}@{address(node)}:{BROKER_PORT}" for node in range(1, COUNT + 1)))
# All of them: a client that starts while one is away finds the others.
BOOTSTRAP = ",".join(f"{address(node)}:{CLIENT_PORT}" for node in range(1, COUNT + 1))


class Broker:
    """One of the three. `data` may only exist while its disk does."""

    def __init__(self, node, binary, data, logs):
        cpus = sorted(os.sched_getaffinity(0))
        self.node, self.binary, self.data, self.settings = node, binary, data, FOUNDING
        self.cpu = cpus[(node - 1) % len(cpus)]
        self.listeners = f"{address(node)}:{CLIENT_PORT}"
        self.log = os.path.join(logs, f"broker-{node}.log")
        self.process, self.silent_at = None, 0

    def start(self):
        """Does not wait until it is ready."""
        command = [self.binary, "--log-format", "json", "serve", "--data", self.data, "--cores", str(self.cpu)]
        command += ["--listen", self.listeners]
        own = (f"node.id={self.node}", f"interbroker.listen={address(self.node)}:{BROKER_PORT}")
        for setting in (*own, *self.settings):
            command += ["--set", setting]
        with open(self.log, "ab") as log:
            self.silent_at = log.tell()
            self.process = subprocess.Popen(
                Network.command(self.node, *command), stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def signal(self, what):
        self.process.send_signal(what)

    def kill(self):
        self.signal(signal.SIGKILL)
        self.process.wait()

    def ended(self):
        """What is wrong with how it ended after SIGTERM, or nothing."""
        try:
            code = self.process.wait(PATIENCE_SECONDS)
        except subprocess.TimeoutExpired:
            self.kill()
            return f"broker {self.node} did not stop in {PATIENCE_SECONDS} s after SIGTERM"
        # The signal may come before the program has begun to hear it.
        if code == -signal.SIGTERM and os.path.getsize(self.log) == self.silent_at:
            return None
        return f"broker {self.node} ended with {code} after SIGTERM" if code else None

    def died(self):
        return self.process.poll() is not None


def status(binary, seconds=10):
    """What an administrator sees: whether all is well, and it in detail; nothing where that takes too long."""
    asked = [binary, "cluster", "status", "--brokers", BOOTSTRAP, "--format", "json"]
    try:
        done = subprocess.run(asked, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, timeout=seconds)
        return done.returncode == 0, json.loads(done.stdout)
    except (subprocess.TimeoutExpired, json.JSONDecodeError):
        return False, None


def busiest(binary):
    """The broker that leads most partitions, if that can be known at once."""
    _, told = status(binary, seconds=1)
    return told and max(told["brokers"], key=lambda broker: broker["leads"])["id"]


def well(binary, seconds, count=COUNT):
    """Waits until every broker is there and every replica in sync: how long that took, and what was said last if it never was."""
    began = time.monotonic()
    while True:
        is_well, told = status(binary)
        took = time.monotonic() - began
        if is_well and len(told["brokers"]) == count:
            return took, None
        if took > seconds:
            return took, json.dumps(told)
        time.sleep(0.5)
