"""Ringlog brokers on CPU 0 as child processes, alone or in a cluster of three."""

import contextlib
import json
import os
import socket
import subprocess
import time

import rig

NODES = (1, 2, 3)
WELL_SECONDS_MAX = 300


def free_ports(count):
    """All are held until all are known, or two might be the same."""
    with contextlib.ExitStack() as held:
        ports = [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]
    return ports


class Cluster:
    """Runs within `with`. A subclass puts each node's command into `commands`."""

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
    def __init__(self, options, place, *overrides):
        super().__init__(options, place)
        for node, admin in zip(NODES, self.admin):
            settings = [f"node.id={node}", f"controller.quorum.voters={self.voters}", f"admin.listen={admin}"]
            settings += [f"interbroker.listen=127.0.0.1:{self.quorum_ports[node]}", *overrides]
            self.commands[node] = [self.binary, "serve", "--data", f"{place}/{node}", "--listen", self.address_of(node), "--cores", "0"]
            self.commands[node] += [word for setting in settings for word in ("--set", setting)]


def standalone(binary: str, data: str, *settings: str, admin: int | None = None) -> rig.Broker:
    """A single Ringlog broker with an admin endpoint, and with all of its threads on CPU 0."""
    cpus = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {0})
    try:
        # `ringlog bench` finds the endpoint through this setting, so the port cannot be 0.
        settings = (f"admin.listen={admin or free_ports(1)[0]}", *settings)
        return rig.Broker(binary, data, "--cores", "0", *(f"--set={setting}" for setting in settings))
    finally:
        os.sched_setaffinity(0, cpus)
