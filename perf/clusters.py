"""Three brokers that are one cluster and share CPU 0, as child processes: ours, or Apache Kafka's as peers/kafka.toml describes it."""

import contextlib
import json
import os
import shutil
import socket
import subprocess
import time
import tomllib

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

    def __init__(self, options, place):
        super().__init__(options, place)
        for node, admin in zip(NODES, self.admin):
            settings = [f"node.id={node}", f"controller.quorum.voters={self.voters}", f"admin.listen={admin}"]
            settings += [f"interbroker.listen=127.0.0.1:{self.quorum_ports[node]}"]
            self.commands[node] = [self.binary, "serve", "--data", f"{place}/{node}", "--listen", self.address_of(node), "--cores", "0"]
            self.commands[node] += [word for setting in settings for word in ("--set", setting)]


class Kafka(Cluster):
    """Each node is broker and controller. The packages lie where `ringlog bench versus` keeps them."""

    def __init__(self, options, place):
        super().__init__(options, place)
        with open(os.path.join(PEERS, "kafka.toml"), "rb") as file:
            peer = tomllib.load(file)
        self.title = f"{peer['title']} {peer['version']}"
        if missing := [program for program in peer["needs"] if not shutil.which(program)]:
            rig.refuse(f"{self.title} needs {' and '.join(missing)} on the path")
        words = {"here": PEERS, "home": os.path.abspath(f"{options.data}/peers/kafka-{peer['version']}")}
        if not os.path.exists(os.path.join(words["home"], peer["fetch"]["proof"])):
            for step in peer["fetch"]["steps"]:
                _run(step, words)
        for node in NODES:
            run = f"{self.place}/{node}"
            words |= {"run": run, "data": f"{run}/data", "port": self.ports[node], "port2": self.quorum_ports[node]}
            os.mkdir(run)
            for name, source in peer["start"]["files"].items():
                with open(os.path.join(PEERS, source)) as template, open(os.path.join(run, name), "w") as file:
                    text = _filled(template.read(), words)
                    file.write(self._one_of_three(text, node) if name == "server.properties" else text)
            for step in peer["start"]["prepare"]:
                _run([word for word in step if word != "--standalone"], words)
            self.commands[node] = [_filled(word, words) for word in peer["start"]["command"]]

    def _one_of_three(self, properties, node):
        # The session's length decides how long a failover takes, so it is Kafka's default again.
        dropped = ("node.id=", "controller.quorum.bootstrap.servers=", "broker.session.timeout.ms=")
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
