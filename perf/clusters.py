"""Brokers on CPU 0 as child processes, alone or in a cluster of three: Ringlog, or Apache Kafka as peers/kafka.toml describes it."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
import time
import tomllib
from collections.abc import Callable
from functools import partial

import rig

NODES = (1, 2, 3)
PEERS = os.path.join(rig.ROOT, "perf", "peers")
# Three virtual machines start on one CPU.
WELL_SECONDS_MAX = 300


def free_ports(count):
    """All are held until all are known, or two might be the same."""
    with contextlib.ExitStack() as held:
        ports = [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
    return ports


class Cluster:
    """Runs within `with`. A subclass gives `commands` one for each node."""

    def __init__(self, options, place):
        self.binary, self.place, self.commands, self.processes = options.binary, os.path.abspath(place), {}, {}
        ports = free_ports(3 * len(NODES))
        self.ports, self.quorum_ports, self.admin = dict(zip(NODES, ports[0::3])), dict(zip(NODES, ports[1::3])), ports[2::3]
        self.address = ",".join(map(self.address_of, NODES))
        self.voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in self.quorum_ports.items())

    def address_of(self, node):
        return f"127.0.0.1:{self.ports[node]}"

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in list(self.processes):
            self.kill(node)

    def start(self):
        """Those that do not run, together, for each waits for a majority; returns when every replica is in sync."""
        for node in set(NODES) - set(self.processes):
            with open(f"{self.place}/{node}.log", "ab") as log:
                command = ["taskset", "--cpu-list", "0", *self.commands[node]]
                self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.wait_until_well()

    def wait_until_well(self):
        deadline = time.monotonic() + WELL_SECONDS_MAX
        while time.monotonic() < deadline:
            for node, process in self.processes.items():
                if process.poll() is not None:
                    with open(f"{self.place}/{node}.log", errors="replace") as log:
                        raise RuntimeError(f"broker {node} exited {process.returncode}: {log.read()[-800:]}")
            with contextlib.suppress(RuntimeError):
                if len(self.status()["brokers"]) == len(NODES):
                    return
            time.sleep(0.2)
        raise RuntimeError(f"the cluster is not well after {WELL_SECONDS_MAX} s: {self.status()}")

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def ask(self, *arguments):
        return rig.ask(self.binary, self.address, *arguments)

    def status(self):
        return json.loads(self.ask("cluster", "status", "--format", "json"))


class Ringlog(Cluster):
    title = "Ringlog"

    def __init__(self, options, place, *overrides):
        super().__init__(options, place)
        for node, admin in zip(NODES, self.admin):
            settings = [f"node.id={node}", f"controller.quorum.voters={self.voters}", f"admin.listen={admin}"]
            settings += [f"interbroker.listen=127.0.0.1:{self.quorum_ports[node]}", *overrides]
            self.commands[node] = [self.binary, "serve", "--data", f"{place}/{node}", "--listen", self.address_of(node), "--cores", "0"]
            self.commands[node] += [word for setting in settings for word in ("--set", setting)]


def standalone(binary: str, data: str, *settings: str) -> rig.Broker:
    """A single Ringlog broker with an admin endpoint, and with all of its threads on CPU 0."""
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {0})
    try:
        # `ringlog bench` finds the endpoint through this setting, so the port cannot be 0.
        settings = (f"admin.listen={free_ports(1)[0]}", *settings)
        return rig.Broker(binary, data, "--cores", "0", *(f"--set={setting}" for setting in settings))
    finally:
        os.sched_setaffinity(0, cpus)


class KafkaPackage:
    """Kafka's jars, in the cache of `ringlog bench versus`. They are downloaded if they are missing."""

    def __init__(self, data: str) -> None:
        with open(os.path.join(PEERS, "kafka.toml"), "rb") as file:
            peer = tomllib.load(file)
        self.title, self.start = f"{peer['title']} {peer['version']}", peer["start"]
        if missing := [program for program in peer["needs"] if not shutil.which(program)]:
            rig.refuse(f"{self.title} needs {' and '.join(missing)} on the path")
        self.home = os.path.abspath(f"{data}/peers/kafka-{peer['version']}")
        if not os.path.exists(os.path.join(self.home, peer["fetch"]["proof"])):
            for step in peer["fetch"]["steps"]:
                _run(step, {"here": PEERS, "home": self.home})

    def prepare(self, run: str, port: int, quorum_port: int, clustered: Callable[[str], str] | None = None) -> list[str]:
        """Formats a node in the new directory `run` and returns its command. `clustered` adapts server.properties to a cluster."""
        words = {"here": PEERS, "home": self.home, "run": run, "data": f"{run}/data", "port": port, "port2": quorum_port}
        os.mkdir(run)
        for name, source in self.start["files"].items():
            with open(os.path.join(PEERS, source)) as template, open(os.path.join(run, name), "w") as file:
                text = _filled(template.read(), words)
                file.write(clustered(text) if clustered and name == "server.properties" else text)
        for step in self.start["prepare"]:
            _run([word for word in step if not (clustered and word == "--standalone")], words)
        return [_filled(word, words) for word in self.start["command"]]


class Kafka(Cluster):
    """Each node is broker and controller."""

    def __init__(self, options, place, *overrides):
        super().__init__(options, place)
        package = KafkaPackage(options.data)
        self.title = package.title
        for node in NODES:
            clustered = partial(self._one_of_three, node=node)
            self.commands[node] = package.prepare(f"{self.place}/{node}", self.ports[node], self.quorum_ports[node], clustered)
            self.commands[node] += [word for setting in overrides for word in ("--override", setting)]

    def _one_of_three(self, properties, node):
        dropped = ("node.id=", "controller.quorum.bootstrap.servers=")
        kept = [line for line in properties.splitlines() if not line.startswith(dropped)]
        return "\n".join([*kept, f"node.id={node}", f"controller.quorum.voters={self.voters}", ""])


def _filled(text, words):
    for name, value in words.items():
        text = text.replace(f"{{{name}}}", str(value))
    return text


def _run(step, words):
    done = subprocess.run([_filled(word, words) for word in step], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(done.args)} exited {done.returncode}: {(done.stdout + done.stderr)[-800:]}")
