"""The processes of the monitoring test. All of them listen on loopback only."""

import http.client
import json
import os
import socket
import subprocess
import time
from pathlib import Path
from urllib.parse import urlencode

MONITORING = Path(__file__).resolve().parents[3] / "packaging/monitoring"
NODES = (1, 2, 3)
TIMEOUT = 90


def eventually(check):
    """Repeats a check until its assertions hold, and returns its result."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def expect(measure, expected):
    def check():
        actual = measure()
        assert actual == expected, f"{actual} instead of {expected}"

    eventually(check)


def get(address, path):
    connection = http.client.HTTPConnection(address, timeout=TIMEOUT)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def reserve_address(stack):
    """Keeps the port bound without listening, so that no other test is given it."""
    held = stack.enter_context(socket.socket())
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{held.getsockname()[1]}"


def spawn(stack, log, command, **options):
    with log.open("a") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, **options)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


class Cluster:
    def __init__(self, stack, directory):
        self.stack, self.directory, self.processes = stack, directory, {}
        self.binary = os.environ["MONITORING_BINARY"]
        self.clients, self.peers, self.admins = ({node: reserve_address(stack) for node in NODES} for _ in range(3))

    def start(self, node, has_admin=True):
        voters = ",".join(f"{voter}@{address}" for voter, address in self.peers.items())
        settings = [f"node.id={node}", f"controller.quorum.voters={voters}", f"interbroker.listen={self.peers[node]}"]
        # Unequal shard counts make lag queries cross cores.
        settings += [f"server.shards={1 + node % 2}", "offsets.topic.num.partitions=3"]
        # The temporary directory may be on tmpfs.
        settings += ["disk.allow_volatile=true"]
        settings += [f"admin.listen={self.admins[node]}"] if has_admin else []
        command = [self.binary, "serve", "--data", self.directory / f"data{node}", "--listen", self.clients[node]]
        command += [f"--set={setting}" for setting in settings]
        self.processes[node] = spawn(self.stack, self.directory / f"broker{node}.log", command)

    def kill(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    def command(self, *arguments):
        return [self.binary, *arguments, "-b", ",".join(self.clients[node] for node in self.processes)]

    def cli(self, *arguments, stdin=""):
        command = self.command(*arguments)
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


class Prometheus:
    def __init__(self, stack, directory, targets):
        self.address = reserve_address(stack)
        self.panels = {p["title"]: p for p in json.loads((MONITORING / "grafana.json").read_text())["panels"]}
        config = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "2s"},
            "rule_files": [str(MONITORING / "alerts.yml")],
            "scrape_configs": [{"job_name": "ringlog", "static_configs": [{"targets": list(targets)}]}],
        }
        (directory / "prometheus.yml").write_text(json.dumps(config))
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb"]
        spawn(stack, directory / "prometheus.log", [*command, f"--web.listen-address={self.address}"], cwd=directory)

    def query(self, expression, at=None):
        status, body = get(self.address, "/api/v1/query?" + urlencode({"query": expression, "time": at or time.time()}))
        assert status == 200, f"{expression}: {body}"
        return [(series["metric"], float(series["value"][1])) for series in json.loads(body)["data"]["result"]]

    def target(self, target, seconds=600, at=None):
        """Evaluates one query of a panel as Grafana would, and returns its values by legend."""
        expression = target["expr"].replace("$job", "ringlog").replace("$instance", ".*")
        legend = target["legendFormat"].replace("{{", "{").replace("}}", "}")
        series = self.query(expression.replace("$__rate_interval", f"{seconds}s"), at)
        return {legend.format(**labels): value for labels, value in series}

    def panel(self, title, **window):
        targets = self.panels[title]["targets"]
        return {legend: value for target in targets for legend, value in self.target(target, **window).items()}

    def alerts(self):
        """The names of the pending and firing alerts."""
        return {labels["alertname"] for labels, _ in self.query("ALERTS")}
