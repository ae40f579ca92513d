"""Three brokers of one cluster as child processes of one machine, used like a single one."""

import json
import os
import struct
import subprocess
import time

import raw
from broker import Broker, free_port

COUNT = 3
FIND_COORDINATOR = 10
SECRET = "what-the-three-brokers-of-one-run-know"


class Cluster:
    """`ringlog serve` three times, each with a data directory and ports of its own, over any number of lives."""

    def __init__(self, binary, data, settings=()):
        os.makedirs(data, exist_ok=True)
        ports = {node: free_port() for node in range(1, COUNT + 1)}
        voters = ",".join(f"{node}@127.0.0.1:{port}" for node, port in ports.items())
        common = [f"interbroker.secret={SECRET}", f"controller.quorum.voters={voters}", *settings]
        self.binary = binary
        self.brokers = {
            node: Broker(
                binary,
                os.path.join(data, f"broker-{node}"),
                cores=str((node - 1) % 2),
                settings=[f"node.id={node}", f"interbroker.listen=127.0.0.1:{port}", *common],
            )
            for node, port in ports.items()
        }
        self.address = ",".join(broker.address for broker in self.brokers.values())

    def start(self):
        """Those that do not run; waits until every replica is in sync."""
        began = time.monotonic()
        down = [broker for broker in self.brokers.values() if not broker.process or not broker.alive()]
        for broker in down:
            broker.spawn()
        for broker in down:
            broker.wait_ready()
        while not self.is_well():
            if time.monotonic() - began > 60:
                raise RuntimeError(f"the cluster is not well after 60 s; see {down[0].log.name}")
            time.sleep(0.2)

    def is_well(self):
        status = [self.binary, "cluster", "status", "--brokers", self.address, "--format", "json"]
        done = subprocess.run(status, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        return done.returncode == 0 and len(json.loads(done.stdout)["brokers"]) == COUNT

    def coordinator_of(self, transactional_id):
        """The broker that coordinates an id that begins so (Kafka Streams adds to its name), or none that says so."""
        listed = [self.binary, "txn", "list", "--brokers", self.address, "--format", "json"]
        done = subprocess.run(listed, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        found = json.loads(done.stdout)["transactions"] if done.returncode == 0 else []
        return next((one["coordinator"] for one in found if one["transactional_id"].startswith(transactional_id)), None)

    def group_coordinator(self, group):
        """The node ID from a FindCoordinator v0 response."""
        with raw.connect(self.brokers[1].address, timeout=60) as peer:
            peer.sendall(raw.request(FIND_COORDINATOR, 0, raw.string(group)))
            _, error, node = struct.unpack_from(">ihi", raw.answer(peer))
        assert error == 0, f"FindCoordinator failed with error {error}"
        return node

    def kill(self, *nodes):
        """SIGKILL for these, or for all."""
        for node in nodes or self.brokers:
            if self.brokers[node].alive():
                self.brokers[node].kill()

    def stop(self):
        for broker in self.brokers.values():
            broker.stop()

    def alive(self):
        return any(broker.process and broker.alive() for broker in self.brokers.values())
